//! Tells which entries of a range can no longer be read.

use std::sync::Arc;

use crate::entry_index::Hole;
use crate::error::ReadError;
use crate::format::meta::EntryMeta;
use crate::range::Range;
use crate::reader::{MAX_LOOKED_AT, Place, place_of, within};
use crate::segment_reader::{MAX_CALL_BYTES, ReadMode, read_entries, read_frame};
use crate::shared::WalShared;
use crate::types::{LogIndex, SegmentId};

/// Which entries count as damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counting {
    /// Those with a wrong checksum. A failed read is an error.
    Damaged,
    /// Also those whose read fails.
    Unreadable,
}

impl Counting {
    pub(crate) fn includes(self, error: &ReadError) -> bool {
        matches!(error, ReadError::Damaged { .. }) || (self == Self::Unreadable && error.is_unreadable())
    }
}

/// Whether the frame of an entry is readable.
pub(crate) fn is_whole(shared: &WalShared, segment: SegmentId, meta: &EntryMeta) -> Result<bool, ReadError> {
    let segment = shared.index.read().segments.get(&segment).map(|entry| Arc::clone(&entry.segment));
    let Some(segment) = segment else { return Ok(false) };
    let frame = match read_frame(&segment, meta.position, meta.payload_len) {
        Err(error) if error.is_unreadable() => None,
        read => read?,
    };
    Ok(frame.is_some_and(|(header, _)| header.lsn == meta.lsn))
}

/// The damaged entries of a range from `from` on. Reads all of it.
pub(crate) fn damaged_in(
    shared: &WalShared,
    range: &Range,
    from: LogIndex,
    counting: Counting,
) -> Result<Vec<Hole>, ReadError> {
    let mut damaged: Vec<Hole> = Vec::new();
    let mut next = from;
    while next <= range.last {
        let place = match place_of(shared, range.run.group, next, MAX_LOOKED_AT) {
            Err(ReadError::BelowStart { start_index, .. }) => {
                next = start_index.next();
                continue;
            }
            place => place?,
        };
        let Some(place) = place else { break };
        let last = match check_some(shared, &place, next, counting)? {
            Checked::Whole(last) => last,
            Checked::Damaged(last) => {
                match damaged.last_mut() {
                    Some(hole) if hole.last.next() == next => hole.last = last,
                    _ => damaged.push(Hole { first: next, last }),
                }
                last
            }
        };
        next = last.next();
    }
    Ok(damaged)
}

/// The state of some consecutive entries, up to and including the given index.
enum Checked {
    Whole(LogIndex),
    Damaged(LogIndex),
}

/// Reads some entries of a range from `from` on.
fn check_some(
    shared: &WalShared,
    place: &Place,
    from: LogIndex,
    counting: Counting,
) -> Result<Checked, ReadError> {
    let entries = match place.entries(shared, from, MAX_LOOKED_AT) {
        // Without index entries none of the entries can be found.
        Err(error) if counting.includes(&error) => return Ok(Checked::Damaged(place.range.last)),
        other => other?,
    };
    let mut bytes_left = MAX_CALL_BYTES;
    let some = within(&entries, &mut bytes_left, true);
    let group = place.range.run.group;
    match read_entries(&place.segment, group, from, some, ReadMode::UNCACHED, &mut Vec::new()) {
        Ok(()) if some.is_empty() => Ok(Checked::Damaged(place.range.last)),
        Ok(()) => Ok(Checked::Whole(LogIndex(from.0 + some.len() as u64 - 1))),
        Err(ReadError::Damaged { index, .. }) if index > from => Ok(Checked::Whole(index.previous())),
        Err(error) if counting.includes(&error) => one_damaged(place, from, some, counting),
        Err(error) => Err(error),
    }
}

/// Neighbours are read with one call, so one damaged entry may fail the call for all of them.
fn one_damaged(
    place: &Place,
    from: LogIndex,
    some: &[EntryMeta],
    counting: Counting,
) -> Result<Checked, ReadError> {
    let first = &some[..1];
    match read_entries(
        &place.segment,
        place.range.run.group,
        from,
        first,
        ReadMode::UNCACHED,
        &mut Vec::new(),
    ) {
        Ok(()) => Ok(Checked::Whole(from)),
        Err(error) if counting.includes(&error) => Ok(Checked::Damaged(from)),
        Err(error) => Err(error),
    }
}
