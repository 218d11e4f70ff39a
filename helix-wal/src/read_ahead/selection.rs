//! Selects the entries that each of several reads gets.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::pieces::{Piece, joined};
use crate::format::meta::{ENTRY_BYTES, EntryMeta};
use crate::format::segment::Segment;
use crate::range::Range;
use crate::reader::{MAX_FOREIGN_BYTES, ReadLimit};
use crate::search::{entries_above, range_above};
use crate::segment_reader::spans;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Offset, SegmentId};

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

/// Parts of segments.
#[derive(Default)]
pub(super) struct Parts(pub(super) BTreeMap<SegmentId, (Arc<Segment>, Vec<Piece>)>);

impl Parts {
    fn of(&mut self, segment: &Arc<Segment>) -> &mut Vec<Piece> {
        &mut self.0.entry(segment.id).or_insert_with(|| (Arc::clone(segment), Vec::new())).1
    }

    pub(super) fn announce(self) {
        for (segment, pieces) in self.0.into_values() {
            announce(&segment, &joined(pieces));
        }
    }
}

/// The disk works on all of them at the same time, and later reads find them in the page cache.
pub(super) fn announce(segment: &Segment, pieces: &[Piece]) {
    for (position, end) in pieces {
        if let Err(error) = segment.file.will_read_parts(*position, end - position) {
            tracing::debug!(%error, segment = %segment.id, "reading ahead");
        }
    }
}

/// What a read gets.
#[derive(Clone, Copy, Default)]
pub(super) struct Selected {
    pub(super) payload_bytes: u64,
    count: usize,
    /// `None` if it gets nothing, as after an error.
    pub(super) last: Option<EntryMeta>,
}

impl Selected {
    fn take(&mut self, entry: &EntryMeta, max_bytes: u64, share_bytes: u64) -> bool {
        let bytes = self.payload_bytes + u64::from(entry.payload_len);
        let follows = |last: EntryMeta| last.position + last.frame_bytes() == entry.position;
        let fits = self.last.is_none_or(|last| bytes <= max_bytes && (bytes <= share_bytes || follows(last)));
        if fits {
            *self = Self { payload_bytes: bytes, count: self.count + 1, last: Some(*entry) };
        }
        fits
    }
}

/// Returns what the first reads get until they have `max_bytes`, and its frames. A read gets more than
/// `share_bytes` only while its entries follow each other in the file. Errors are left to the reads.
pub(super) fn select(
    shared: &WalShared,
    reads: &[ComingRead],
    max_bytes: u64,
    share_bytes: u64,
) -> (Vec<Selected>, Parts) {
    let (mut footers, mut frames, mut bytes_left) = (Parts::default(), Parts::default(), max_bytes);
    let mut all_ranges = Vec::new();
    while let Some(read) = reads.get(all_ranges.len()).filter(|_| bytes_left > 0) {
        let wanted_bytes = read.limit.max_bytes.min(share_bytes);
        let ranges = ranges_of(shared, read, wanted_bytes, &mut footers);
        let bytes: u64 = ranges.iter().map(|range| bytes_above(range, read.offset)).sum();
        bytes_left = bytes_left.saturating_sub(bytes.min(wanted_bytes));
        all_ranges.push(ranges);
    }
    footers.announce();
    let mut bytes_left = max_bytes;
    let selected = reads.iter().zip(all_ranges).map_while(|(read, ranges)| {
        let limit = ReadLimit { max_bytes: read.limit.max_bytes.min(bytes_left), ..read.limit };
        let selected = (bytes_left > 0)
            .then(|| add_frames(shared, &ComingRead { limit, ..*read }, share_bytes, &ranges, &mut frames))?;
        bytes_left -= selected.payload_bytes.min(limit.max_bytes);
        Some(selected)
    });
    (selected.collect(), frames)
}

/// An estimate, which takes all offsets of a range for equally large.
fn bytes_above(range: &Range, offset: Offset) -> u64 {
    let (from, to) = (range.run.base_offset.0, range.run.next_offset.0);
    let share = to.saturating_sub(offset.0.max(from)) as f64 / to.saturating_sub(from).max(1) as f64;
    (range.run.bytes as f64 * share) as u64
}

/// The ranges with the next `wanted_bytes`. Adds the index entries that they need from the disk.
fn ranges_of(shared: &WalShared, read: &ComingRead, wanted_bytes: u64, footers: &mut Parts) -> Vec<Range> {
    let mut from = LogIndex(0);
    let (mut ranges, mut bytes, mut later_records) = (Vec::new(), 0, 0);
    while let Ok(Some(range)) = &range_above(shared, read.group, from, read.offset) {
        from = range.last.next();
        let index = shared.index.read();
        let (run, Some(entry)) = (&range.run, index.segments.get(&range.segment)) else { break };
        if entry.dense().is_none() && shared.footers.get(&(range.segment, run.group, run.first)).is_none() {
            let end = run.entries_position + run.count * ENTRY_BYTES as u64;
            footers.of(&entry.segment).push((run.entries_position, end));
        }
        bytes += bytes_above(range, read.offset);
        later_records += if ranges.is_empty() { 0 } else { range.count() };
        ranges.push(*range);
        if bytes >= wanted_bytes || later_records >= read.limit.max_records as u64 {
            break;
        }
    }
    ranges
}

fn add_frames(
    shared: &WalShared,
    read: &ComingRead,
    share_bytes: u64,
    ranges: &[Range],
    frames: &mut Parts,
) -> Selected {
    let (mut selected, ReadLimit { max_bytes, max_records }) = (Selected::default(), read.limit);
    for range in ranges {
        let is_complete =
            entries_above(shared, range, read.offset, max_records - selected.count, |segment, entries| {
                let mut trial = selected;
                let fitting = entries.iter().take_while(|it| trial.take(it, max_bytes, share_bytes)).count();
                let count =
                    spans(&entries[..fitting], false, MAX_FOREIGN_BYTES).iter().map(|it| it.count).sum();
                let taken = entries[..count].iter().filter(|it| selected.take(it, max_bytes, share_bytes));
                // A first entry above the limit is read alone, so that the limits bound the memory of a plan.
                let taken = taken.filter(|it| u64::from(it.payload_len) <= max_bytes);
                frames.of(segment).extend(taken.map(|it| (it.position, it.position + it.frame_bytes())));
                count == entries.len()
            });
        if !matches!(is_complete, Ok(Some(true))) || selected.count >= max_records {
            break;
        }
    }
    selected
}
