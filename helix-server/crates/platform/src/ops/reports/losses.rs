//! What recoveries have lost, as the metadata keeps it and as commands get it. Pure.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::mirror_fields::Tags;
use crate::ids::NodeId;

/// The field of ListPartitionReassignments for a [`RecoveryReport`], and of Metadata for a partition's
/// [`Extent`]. The whole response to Metadata has it during a hold. A mirror or an attached topic gets the
/// [`Extents`] of its source in it.
pub const RECOVERIES_TAG: i32 = 0x4872;
/// The field for the [`Gaps`] of a topic that is attached or promoted.
pub const GAPS_TAG: i32 = 0x4873;

/// The [`Lost::gap`] of each partition of a topic.
pub type Gaps = Vec<Range<i64>>;

/// By the numbers of their partitions.
pub type Extents = Vec<(u32, Extent)>;

/// What is known of a partition's offsets besides its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// An offset that readers may have reached, here or in the partition's source.
    pub end: i64,
    pub losses: Vec<Lost>,
}

impl Extent {
    /// From the fields of a partition in a response to Metadata.
    pub fn named_in(fields: &Tags) -> Option<Self> {
        serde_json::from_slice(fields.get(&RECOVERIES_TAG)?).ok()
    }
}

/// A loss of records in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    /// From the first offset that may be lost to the one at which the partition continues. They have no
    /// records. The range is empty if the partition uses its lost offsets again.
    pub gap: Range<i64>,
    /// When the operator accepted the loss.
    pub at_ms: i64,
}

/// What recoveries have left behind.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RecoveryReport {
    /// The topics whose retention and compaction wait for the operator; `None` if nothing is held.
    pub held: Option<Vec<String>>,
    /// The nodes that run with a disk which has not registered.
    pub with_new_disks: Vec<NodeId>,
}

/// The losses that have left a gap.
pub fn with_gaps(losses: &[Lost]) -> Vec<Lost> {
    losses.iter().filter(|it| !it.gap.is_empty()).cloned().collect()
}

/// The losses as far as they concern a copy with this end.
pub fn up_to(losses: &[Lost], end: i64) -> Vec<Lost> {
    let reached = losses.iter().filter(|it| it.gap.start < end || it.gap.is_empty());
    reached.map(|it| Lost { gap: it.gap.start..it.gap.end.min(end.max(it.gap.start)), ..*it }).collect()
}

/// How many of these offsets lie in no gap.
pub fn outside_gaps(losses: &[Lost], offsets: Range<i64>) -> i64 {
    offsets.end.saturating_sub(offsets.start).saturating_sub(in_gaps(losses, &offsets)).max(0)
}

/// How many of these offsets lie in gaps. The gaps of a partition are in order, and don't overlap.
pub fn in_gaps(losses: &[Lost], offsets: &Range<i64>) -> i64 {
    let overlap = |gap: &Range<i64>| gap.end.min(offsets.end).saturating_sub(gap.start.max(offsets.start));
    losses.iter().map(|it| overlap(&it.gap).max(0)).sum()
}

/// The offset that so many others follow up to `end`, without those in gaps.
pub fn before_end(losses: &[Lost], end: i64, count: i64) -> i64 {
    let gaps = losses.iter().rev().map(|it| &it.gap).filter(|gap| gap.end <= end);
    gaps.fold(end.saturating_sub(count), |offset, gap| match offset < gap.end {
        true => offset.saturating_sub(gap.end - gap.start),
        false => offset,
    })
}

/// The offset that lies so many others after this one, or before it, without those in gaps.
pub fn shifted(losses: &[Lost], offset: i64, count: i64) -> i64 {
    let gaps = || losses.iter().map(|it| &it.gap);
    let from = gaps().rfold(offset, |from, gap| if gap.contains(&from) { gap.start } else { from });
    if count < 0 {
        return before_end(losses, from, count.saturating_neg());
    }
    gaps().filter(|gap| gap.start >= from).fold(from.saturating_add(count), |to, gap| match to > gap.start {
        true => to.saturating_add(gap.end - gap.start),
        false => to,
    })
}

/// Retention must not take a gap before the record after it. A reader within the gap would be reset, and
/// might then skip to the end.
pub fn start_before_gap(losses: &[Lost], log_start: i64) -> i64 {
    let gaps = losses.iter().rev().map(|it| &it.gap);
    gaps.fold(log_start, |start, gap| if start <= gap.end { start.min(gap.start) } else { start })
}

/// Adds a loss. It swallows the earlier ones that it reaches, because their gaps are lost too.
pub fn with_loss(earlier: &[Lost], loss: &Lost) -> Vec<Lost> {
    let (apart, reached): (Vec<&Lost>, _) = earlier.iter().partition(|it| {
        (it.gap.end <= loss.gap.start && it.gap.start < loss.gap.start) || loss.gap.end < it.gap.start
    });
    // The copy that continues may have records where an earlier gap began.
    let gap = loss.gap.start..reached.iter().map(|it| it.gap.end).fold(loss.gap.end, i64::max);
    let mut all = Vec::from_iter(apart.into_iter().cloned().chain([Lost { gap, at_ms: loss.at_ms }]));
    all.sort_by_key(|it| it.gap.start);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(gaps: &[Range<i64>]) -> Vec<Lost> {
        gaps.iter().map(|gap| Lost { gap: gap.clone(), at_ms: 0 }).collect()
    }

    #[test]
    fn counts_leave_the_gaps_out() {
        let losses = lost(&[10..100, 105..1000]);
        assert_eq!([0..10, 0..2000, 50..103, 50..50].map(|it| in_gaps(&losses, &it)), [0, 985, 50, 0]);
        assert_eq!([0, 3, 4, 8, 9].map(|count| before_end(&losses, 1003, count)), [1003, 1000, 104, 100, 9]);
        assert_eq!(
            [(8, 4), (50, 1), (50, -1), (100, -3)].map(|it| shifted(&losses, it.0, it.1)),
            [102, 101, 9, 7]
        );
        assert_eq!(before_end(&losses, 103, 4), 9, "the second gap is not in the log yet");
    }

    #[test]
    fn a_copy_has_only_the_gaps_that_it_has_reached() {
        let losses = lost(&[10..100, 200..300, 400..400]);
        assert_eq!(up_to(&losses, 200), lost(&[10..100, 400..400]));
        assert_eq!(up_to(&losses, 250), lost(&[10..100, 200..250, 400..400]));
    }

    #[test]
    fn retention_takes_a_gap_only_with_the_record_after_it() {
        let losses = lost(&[10..100, 100..500]);
        assert_eq!(
            [5, 10, 100, 500, 501].map(|start| start_before_gap(&losses, start)),
            [5, 10, 10, 10, 501]
        );
    }

    #[test]
    fn a_loss_swallows_the_gaps_that_it_has_lost() {
        let add = |gap| with_loss(&lost(&[10..100, 200..300]), &Lost { gap, at_ms: 0 });
        assert_eq!(add(300..400), lost(&[10..100, 200..300, 300..400]));
        assert_eq!(add(200..900), lost(&[10..100, 200..900]));
        assert_eq!(add(250..900), lost(&[10..100, 250..900]), "a disk with more records has returned");
        assert_eq!(add(2..4), lost(&[2..4, 10..100, 200..300]));
        assert_eq!(add(0..900).into_iter().map(|it| (it.gap.start, it.gap.end)).next(), Some((0, 900)));
    }
}
