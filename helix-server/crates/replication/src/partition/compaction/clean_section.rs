//! The clean section of a compacted partition: the records that survive from before the start of its Raft
//! log. Pure.
//!
//! Each replica has its own. Between two clean sections a record may be missing, but never different.

use serde::{Deserialize, Serialize};

/// The ids of partitions end here.
const FIRST_SEGMENT_ID: u64 = 1 << 62;
/// A tombstone may stay this share of `delete.retention.ms` longer, so that few passes have to be remembered.
const RETENTION_PARTS: i64 = 16;

/// As the first tombstone, it has always expired and makes a pass due. A clean section with a batch that
/// stays whole has it, so that a node finds the batch again after a start, and removes tombstones once the
/// batch is deleted.
pub(crate) const LOOK_AGAIN: Option<i64> = Some(-1);

/// Names the WAL group of a cleaned segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CleanedSegmentId(u64);

impl CleanedSegmentId {
    /// Random ids need no counter that outlives the process. The WAL refuses one that is in use.
    pub const fn random(bits: u64) -> Self {
        Self(FIRST_SEGMENT_ID | bits >> 2)
    }

    /// The cleaned segment that a WAL group is, if it is one.
    pub fn of(group: helix_wal::GroupId) -> Option<Self> {
        (group.0 >= FIRST_SEGMENT_ID).then_some(Self(group.0))
    }

    pub const fn group(self) -> helix_wal::GroupId {
        helix_wal::GroupId(self.0)
    }
}

/// A part of a clean section. It has the surviving records from the end of the cleaned segment before it up
/// to its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanedSegment {
    pub id: CleanedSegmentId,
    pub(crate) end: i64,
    /// Its size in the WAL. A cleaned segment with another size has lost pages.
    pub bytes: u64,
}

impl CleanedSegment {
    /// Stands for records that this replica lacks.
    pub(crate) const fn lost(end: i64) -> Self {
        Self { id: CleanedSegmentId(FIRST_SEGMENT_ID), end, bytes: 0 }
    }
}

/// Since this time, each key occurs only once below this offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Cleaned {
    end: i64,
    at_ms: i64,
}

/// What passes have done to a clean section, here or on the replicas that it was copied from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Tombstones below this offset may have been removed.
    pub(crate) gone: i64,
    /// Records up to this offset may have superseded records of the clean section.
    pub(crate) through: i64,
    /// A random number that changes whenever tombstones may go.
    pub stamp: u64,
    /// No tombstone is before this offset, as of the last complete pass. It may be [`LOOK_AGAIN`].
    pub(crate) first_tombstone: Option<i64>,
    /// The ends of complete passes, oldest first.
    cleaned: Vec<Cleaned>,
}

impl Progress {
    /// Below this offset each key occurs only once.
    pub(crate) fn clean_end(&self) -> i64 {
        self.cleaned.last().map_or(0, |cleaned| cleaned.end)
    }

    /// When a pass last moved that offset.
    pub(crate) fn cleaned_ms(&self) -> Option<i64> {
        self.cleaned.last().map(|cleaned| cleaned.at_ms)
    }

    fn expired(&self, now_ms: i64, retention_ms: i64) -> &[Cleaned] {
        let is_expired = |cleaned: &&Cleaned| cleaned.at_ms.saturating_add(retention_ms) <= now_ms;
        &self.cleaned[..self.cleaned.iter().take_while(is_expired).count()]
    }

    /// Tombstones below this offset may go: nobody has read an older value of their keys for `retention_ms`.
    pub(crate) fn expired_end(&self, now_ms: i64, retention_ms: i64) -> i64 {
        self.expired(now_ms, retention_ms).last().map_or(0, |cleaned| cleaned.end)
    }

    /// A pass up to `end` is complete, and readers see its result.
    pub(crate) fn note_cleaned(&mut self, end: i64, now_ms: i64, retention_ms: i64) {
        // A time that was stored in doubt may be years ahead, and would keep all later tombstones.
        self.cleaned.iter_mut().for_each(|earlier| earlier.at_ms = earlier.at_ms.min(now_ms));
        if end <= self.clean_end() {
            return;
        }
        self.cleaned.drain(..self.expired(now_ms, retention_ms).len().saturating_sub(1));
        if let [.., before, _] = self.cleaned[..]
            && now_ms.saturating_sub(before.at_ms) < retention_ms / RETENTION_PARTS
        {
            self.cleaned.pop();
        }
        self.cleaned.push(Cleaned { end, at_ms: now_ms });
    }

    /// What still holds if the records from `offset` on are replaced by those of another replica.
    pub(crate) fn below(&self, offset: i64) -> Self {
        if offset == 0 {
            return Self::default();
        }
        let cleaned = self.cleaned.iter().copied().filter(|cleaned| cleaned.end <= offset).collect();
        Self { cleaned, ..self.clone() }
    }
}

/// The clean section of a replica. Only its snapshot names it. The default is none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanSection {
    pub segments: Vec<CleanedSegment>,
    /// The offset at which the log begins.
    pub end: i64,
    pub progress: Progress,
    /// Counts the changes since the replica was opened, except those of retention.
    #[serde(skip)]
    pub(crate) version: u64,
}

/// New cleaned segments in place of the records from `from` up to `to`. Both are ends of segments or of log
/// entries.
#[derive(Debug)]
pub(crate) struct SectionChange {
    /// The version of the clean section on which it builds.
    pub(crate) version: u64,
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) segments: Vec<CleanedSegment>,
    pub(crate) progress: Progress,
}

impl CleanSection {
    /// A clean section up to `end` whose snapshot is unreadable. It reads like one that is damaged
    /// throughout.
    pub(crate) fn lost(end: i64) -> Self {
        Self { segments: vec![CleanedSegment::lost(end)], end, ..Self::default() }
    }

    pub const fn exists(&self) -> bool {
        self.end > 0
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The number of the first cleaned segment that ends above `offset`.
    pub(crate) fn segment_at(&self, offset: i64) -> usize {
        self.segments.partition_point(|segment| segment.end <= offset)
    }

    pub(crate) fn segments_from(&self, offset: i64) -> &[CleanedSegment] {
        &self.segments[self.segment_at(offset)..]
    }

    /// Without the cleaned segments that clients can no longer read.
    pub(crate) fn starting_at(&self, log_start: i64) -> Self {
        if self.end <= log_start {
            return Self { version: self.version, ..Self::default() };
        }
        Self { segments: self.segments_from(log_start).to_vec(), progress: self.progress.clone(), ..*self }
    }

    /// No clean section, in place of this one.
    pub(crate) fn discarded(&self) -> Self {
        Self { version: self.version + 1, ..Self::default() }
    }

    /// The clean section after a change; `None` if another change has come first.
    pub(crate) fn after(&self, change: &SectionChange) -> Option<Self> {
        let segments =
            [&self.segments[..self.segment_at(change.from)], &change.segments, self.segments_from(change.to)];
        (change.version == self.version).then(|| Self {
            segments: segments.concat(),
            end: self.end.max(change.to),
            progress: change.progress.clone(),
            version: self.version + 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(ends: &[i64]) -> Vec<CleanedSegment> {
        ends.iter()
            .map(|&end| CleanedSegment { id: CleanedSegmentId::random(end as u64 * 4), end, bytes: 1 })
            .collect()
    }

    #[test]
    fn a_change_replaces_its_range_whatever_retention_has_done_meanwhile() {
        let section =
            CleanSection { segments: segments(&[10, 20, 30, 40]), end: 45, ..CleanSection::default() };
        let change = |from, to, ends: &[i64]| SectionChange {
            version: 0,
            from,
            to,
            segments: segments(ends),
            progress: Progress::default(),
        };
        let after = |section: &CleanSection, change| {
            section.after(&change).map(|section| (section.segments, section.end))
        };
        assert_eq!(after(&section, change(10, 30, &[25])), Some((segments(&[10, 25, 40]), 45)));
        assert_eq!(after(&section, change(30, 60, &[])), Some((segments(&[10, 20, 30]), 60)));
        assert_eq!(after(&section.starting_at(20), change(10, 30, &[25])), Some((segments(&[25, 40]), 45)));
        assert_eq!(after(&section.discarded(), change(10, 30, &[25])), None);
        assert!(section.starting_at(44).exists() && !section.starting_at(45).exists());
    }

    #[test]
    fn tombstones_keep_their_age_through_any_number_of_passes() {
        const RETENTION_MS: i64 = 1600;
        let mut progress = Progress::default();
        // One pass every millisecond, up to the offset with the same number.
        for now_ms in 1..10_000 {
            progress.note_cleaned(now_ms, now_ms, RETENTION_MS);
            let age_ms = now_ms - progress.expired_end(now_ms, RETENTION_MS);
            assert!(
                (RETENTION_MS.min(now_ms)..=RETENTION_MS + 100).contains(&age_ms),
                "{age_ms} at {now_ms}"
            );
            assert!(progress.cleaned.len() < 40);
        }
    }

    #[test]
    fn records_from_another_replica_count_as_not_cleaned() {
        let mut progress = Progress { gone: 5, through: 30, ..Progress::default() };
        progress.note_cleaned(10, 0, 0);
        progress.note_cleaned(30, 1, 0);
        let kept = progress.below(20);
        assert_eq!((kept.clean_end(), kept.expired_end(9, 0), kept.gone, kept.through), (10, 10, 5, 30));
        assert_eq!(progress.below(0), Progress::default());
    }
}
