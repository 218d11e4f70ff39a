//! The list of a tiered partition's segments, which are objects in the store. Pure.

use std::collections::VecDeque;

use helix_platform::entry::{Command, EntryTag};
use helix_platform::versioned;
use helix_raft::planted;
use helix_wal::{Offset, Payload};
use serde::{Deserialize, Serialize};

/// The version byte of an entry that adds a segment. Those of mirrors have the same tag, and version 1.
pub(crate) const TIERED: u8 = 2;
/// The time of the upload for a segment whose records this log has never had.
const ATTACHED_MS: i64 = -1;

/// Consecutive settled batches. It ends with an entry of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// Random, so that no upload overwrites other records.
    pub id: u64,
    pub start: i64,
    pub end: i64,
    /// The offset after its last record; 0 if it has only markers.
    pub records_end: i64,
    /// Of its batches.
    pub bytes: u64,
    pub max_timestamp_ms: i64,
    /// For retention: a record without a timestamp counts with the time of its append.
    pub written_ms: i64,
    pub(crate) uploaded_ms: i64,
}

impl Segment {
    pub(crate) const fn is_attached(&self) -> bool {
        self.uploaded_ms == ATTACHED_MS
    }

    pub(crate) fn command(&self, next_offset: Offset) -> Command {
        let payload = Payload::from_chunks(vec![versioned::encode_as(TIERED, self).into()]);
        Command::without_offsets(EntryTag::Extended, next_offset, payload)
    }
}

/// The segments that end above the log start, by their ends. They may overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segments(VecDeque<Segment>);

impl Segments {
    pub fn last(&self) -> Option<Segment> {
        self.0.back().copied()
    }

    /// 0 if there are none.
    pub fn end(&self) -> i64 {
        self.last().map_or(0, |it| it.end)
    }

    pub(crate) fn add(&mut self, segment: Segment, log_start: i64) {
        if segment.end > self.end().max(log_start) {
            self.0.push_back(segment);
        }
    }

    pub(crate) fn attach(&mut self, segments: Vec<Segment>, log_start: i64) {
        segments.into_iter().for_each(|it| self.add(it, log_start));
        self.0.iter_mut().for_each(|it| it.uploaded_ms = ATTACHED_MS);
    }

    /// The attached segments come first. It is 0 without any.
    pub(crate) fn attached_end(&self) -> i64 {
        self.0.partition_point(Segment::is_attached).checked_sub(1).map_or(0, |last| self.0[last].end)
    }

    fn count_up_to(&self, offset: i64) -> usize {
        self.0.partition_point(|it| it.end <= offset)
    }

    pub(crate) fn forget_below(&mut self, log_start: i64) {
        self.0.drain(..self.count_up_to(log_start));
    }

    /// Those that end at or below this offset.
    pub fn up_to(&self, offset: i64) -> impl DoubleEndedIterator<Item = Segment> {
        self.0.range(..self.count_up_to(offset)).copied()
    }

    /// The others.
    pub fn after(&self, offset: i64) -> impl Iterator<Item = Segment> {
        self.0.range(self.count_up_to(offset)..).copied()
    }

    pub fn at(&self, offset: i64) -> Option<Segment> {
        self.after(offset).next().filter(|it| it.start <= offset)
    }

    pub fn bytes_up_to(&self, offset: i64) -> u64 {
        self.up_to(offset).map(|it| it.bytes).sum()
    }

    /// The list for a log that begins at this offset. The entries of that log add the other segments.
    pub(crate) fn as_of(&self, next_offset: i64) -> Self {
        Self(self.up_to(next_offset).filter(|_| !planted("snapshot-without-segments")).collect())
    }

    /// Whether a log that begins at `local_start` leaves no record from `log_start` on without a segment.
    pub(crate) fn bridges(&self, log_start: i64, local_start: i64) -> bool {
        let next = |reached: i64, it: Segment| (it.start <= reached).then_some(it.end.max(reached));
        self.up_to(local_start).try_fold(log_start, next).is_some_and(|reached| reached >= local_start)
    }

    /// Where the segments begin that hold the newest `bytes` before `end`; 0 if all of them are needed.
    pub(crate) fn first_of_newest(&self, mut end: i64, mut bytes: u64) -> i64 {
        for segment in self.up_to(end).rev() {
            // No byte may count twice, so one that overlaps doesn't count.
            if segment.end <= end {
                (end, bytes) = (segment.start, bytes.saturating_sub(segment.bytes));
            }
            if bytes == 0 {
                return end;
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(ranges: &[(i64, i64)]) -> Segments {
        let mut list = Segments::default();
        for &(start, end) in ranges {
            list.add(Segment { start, end, bytes: (end - start) as u64, ..Segment::default() }, 0);
        }
        list
    }

    #[test]
    fn a_log_begins_only_at_the_end_of_a_segment_with_no_hole_before_it() {
        let mut list = list(&[(0, 10), (0, 7), (5, 20), (25, 30)]);
        assert_eq!(Vec::from_iter((0..40).filter(|it| list.bridges(0, *it))), [0, 10, 20]);
        assert_eq!([6, 10, 22].map(|offset| list.at(offset).map(|it| it.end)), [Some(10), Some(20), None]);
        assert_eq!(list.as_of(29).end(), 20);
        list.forget_below(25);
        assert!(list.bridges(25, 30));
    }

    #[test]
    fn retention_counts_no_byte_twice() {
        let list = list(&[(0, 10), (10, 20), (20, 30), (20, 40), (40, 50)]);
        assert_eq!(
            [1, 20, 21, 30, 31, 99].map(|bytes| list.first_of_newest(40, bytes)),
            [20, 20, 10, 10, 0, 0]
        );
    }
}
