//! The entries with which a partition continues after history that only the store has. Pure.
//!
//! Each takes the offsets of its segments, so no crash or snapshot leaves offsets that seem to have no
//! records.

use helix_platform::entry::{Command, EntryTag};
use helix_platform::versioned;
use helix_wal::{Offset, Payload};
use serde::{Deserialize, Serialize};

use super::segments::Segment;

/// Their version byte, beside that of single segments.
pub(crate) const ATTACHED: u8 = 3;
const SEGMENTS_PER_ENTRY: usize = 1000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub log_start: i64,
    pub segments: Vec<Segment>,
}

impl History {
    pub fn end(&self) -> i64 {
        self.segments.last().map_or(0, |it| it.end).max(self.log_start)
    }

    /// Whether the segments are in order, and leave no offset out.
    pub(crate) fn is_whole(&self) -> bool {
        let next = |reached: i64, it: &Segment| (it.start..it.end).contains(&reached).then_some(it.end);
        self.segments.iter().try_fold(self.log_start, next).is_some()
    }

    /// The entries for a log that ends at `from`.
    pub(crate) fn commands(&self, mut from: i64) -> Vec<Command> {
        let (mut rest, mut commands) = (&self.segments[..], Vec::new());
        while from < self.end() {
            let limit = from + i64::from(u32::MAX);
            let count = |end| rest.partition_point(|it| it.end <= end);
            let (part, later) = rest.split_at(count(limit).min(count(from) + SEGMENTS_PER_ENTRY));
            let part = Self { log_start: self.log_start, segments: part.to_vec() };
            let to = Some(part.end()).filter(|end| *end > from).map_or(limit, |end| end.min(limit));
            commands.push(Command {
                tag: EntryTag::Extended,
                base_offset: Offset(from as u64),
                offset_count: (to - from) as u32,
                // Retention goes by the segments.
                max_timestamp_ms: 0,
                payload: Payload::from_chunks(vec![versioned::encode_as(ATTACHED, &part).into()]),
            });
            (from, rest) = (to, later);
        }
        commands
    }
}

#[test]
fn entries_cover_any_range_of_offsets_from_any_point() {
    let log_start = (1 << 32) + 4;
    let segments =
        (0..2500).map(|it| Segment { start: log_start + it, end: log_start + it + 1, ..Segment::default() });
    let history = History { log_start, segments: segments.collect() };
    let counts = |from| Vec::from_iter(history.commands(from).iter().map(|it| it.offset_count));
    assert_eq!(
        [counts(0), counts(log_start + 2000), counts(history.end())],
        [&[u32::MAX, 1005, 1000, 500][..], &[500], &[]]
    );
    assert!(history.is_whole() && !History { log_start: 0, ..history }.is_whole());
}
