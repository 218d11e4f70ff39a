//! Plans the reads of many groups together, and has the disk begin them.
//!
//! What one group needs may lie in many small pieces, between those that other groups need. Sorted by position
//! and joined across small gaps they make a few large requests, which the disk works on at the same time. The
//! reads that follow find their pages in the cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::format::meta::ENTRY_BYTES;
use crate::format::segment::Segment;
use crate::range::Range;
use crate::reader::{MAX_FOREIGN_BYTES, ReadLimit, within};
use crate::search::{entries_above, range_above};
use crate::segment_reader::spans;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Offset, SegmentId};

/// The plan covers this many reads of each group: the one that follows, and the next.
const READS: u64 = 2;
/// On a cloud volume, a request costs about as much as this many bytes.
const MAX_GAP_BYTES: u64 = 32 << 10;
/// A piece of this size is a request of its own, and may be read past the page cache.
const LARGE_BYTES: u64 = 64 << 10;

/// A read that is about to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ComingRead {
    /// The group.
    pub group: GroupId,
    /// It begins with the entry that holds this offset.
    pub offset: Offset,
    /// Its limits.
    pub limit: ReadLimit,
}

/// A position in a file, and an end.
type Piece = (u64, u64);

/// Small parts of segments.
#[derive(Default)]
struct Pieces(BTreeMap<SegmentId, (Arc<Segment>, Vec<Piece>)>);

impl Pieces {
    fn add(&mut self, segment: &Arc<Segment>, position: u64, end: u64) {
        self.0.entry(segment.id).or_insert_with(|| (Arc::clone(segment), Vec::new())).1.push((position, end));
    }

    fn announce(self) {
        for (segment, pieces) in self.0.into_values() {
            for (position, end) in joined(pieces) {
                log_failure(&segment, segment.file.will_read_parts(position, end - position));
            }
        }
    }
}

fn log_failure(segment: &Segment, announced: std::io::Result<()>) {
    if let Err(error) = announced {
        tracing::debug!(%error, segment = %segment.id, "reading ahead");
    }
}

fn joined(mut pieces: Vec<Piece>) -> Vec<Piece> {
    pieces.sort_unstable();
    pieces.dedup_by(|next, (_, end)| {
        let is_close = next.0 <= *end + MAX_GAP_BYTES;
        if is_close {
            *end = next.1.max(*end);
        }
        is_close
    });
    pieces
}

/// Announces these reads, which get `max_bytes` together, in this order. Errors are left to the reads.
pub(crate) fn will_read(shared: &WalShared, reads: &[ComingRead], max_bytes: u64) {
    let (mut footers, mut bytes_left) = (Pieces::default(), max_bytes);
    let mut planned = Vec::new();
    for read in reads {
        if bytes_left == 0 {
            break;
        }
        let limit = ReadLimit { max_bytes: read.limit.max_bytes.min(bytes_left), ..read.limit };
        let read = ComingRead { limit, ..*read };
        let ranges = ranges_of(shared, &read, &mut footers);
        let bytes: u64 = ranges.iter().map(|range| bytes_above(range, read.offset)).sum();
        bytes_left -= bytes.min(limit.max_bytes);
        planned.push((read, ranges));
    }
    footers.announce();
    let mut frames = Pieces::default();
    for (read, ranges) in &planned {
        add_frames(shared, read, ranges, &mut frames);
    }
    frames.announce();
}

/// An estimate, which takes all offsets of a range for equally large.
fn bytes_above(range: &Range, offset: Offset) -> u64 {
    let (from, to) = (range.run.base_offset.0, range.run.next_offset.0);
    let share = to.saturating_sub(offset.0.max(from)) as f64 / to.saturating_sub(from).max(1) as f64;
    (range.run.bytes as f64 * share) as u64
}

/// The ranges that the plan covers. Adds the index entries that they need from the disk.
fn ranges_of(shared: &WalShared, read: &ComingRead, footers: &mut Pieces) -> Vec<Range> {
    let mut from = LogIndex(0);
    let (mut ranges, mut bytes, mut later_records) = (Vec::new(), 0, 0);
    while let Ok(Some(range)) = &range_above(shared, read.group, from, read.offset) {
        from = range.last.next();
        let index = shared.index.read();
        let (run, Some(entry)) = (&range.run, index.segments.get(&range.segment)) else { break };
        if entry.dense().is_none() && shared.footers.get(&(range.segment, run.group, run.first)).is_none() {
            let end = run.entries_position + run.count * ENTRY_BYTES as u64;
            footers.add(&entry.segment, run.entries_position, end);
        }
        bytes += bytes_above(range, read.offset);
        later_records += if ranges.is_empty() { 0 } else { range.count() };
        ranges.push(*range);
        if bytes / READS >= read.limit.max_bytes || later_records / READS >= read.limit.max_records as u64 {
            break;
        }
    }
    ranges
}

fn add_frames(shared: &WalShared, read: &ComingRead, ranges: &[Range], small: &mut Pieces) {
    let mut bytes_left = read.limit.max_bytes.saturating_mul(READS);
    let mut records_left = read.limit.max_records.saturating_mul(READS as usize);
    for range in ranges {
        let is_complete = entries_above(shared, range, read.offset, records_left, |segment, entries| {
            let mut count = 0;
            for span in spans(within(entries, &mut bytes_left, false), false, READS * MAX_FOREIGN_BYTES) {
                let len = span.end - span.position;
                if span.wanted_bytes >= LARGE_BYTES.max(len / 2) {
                    log_failure(segment, segment.file.will_read(span.position, len));
                } else {
                    small.add(segment, span.position, span.end);
                }
                count += span.count;
            }
            records_left -= count;
            count == entries.len()
        });
        if !matches!(is_complete, Ok(Some(true))) || records_left == 0 {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_sorted_and_joined_across_small_gaps() {
        let far = 100 + MAX_GAP_BYTES;
        let pieces = vec![(far, far + 5), (0, 100), (10, 20), (2 * far, 2 * far + 1)];
        assert_eq!(joined(pieces), [(0, far + 5), (2 * far, 2 * far + 1)]);
    }
}
