//! Reads entries by index, and finds indexes by offset and timestamp.
//!
//! Lookups in the index hold its lock briefly; files are read without a lock. A segment retired meanwhile
//! stays readable for those who already hold it.

use std::cmp::Reverse;
use std::ops::Deref;
use std::sync::Arc;

use crate::entry_index::{Hole, Located, Location};
use crate::error::ReadError;
use crate::format::footer::load_entries;
use crate::format::frame::FrameHeader;
use crate::format::meta::{EntryMeta, RunSummary};
use crate::format::segment::Segment;
use crate::format::segment_index::SegmentIndex;
use crate::paging::lookup::{first_range, in_memory, in_page, ranges_within};
use crate::paging::page::Wanted;
use crate::range::Range;
use crate::record::{StoredRecord, written_ms};
use crate::recovery::scan::scan;
use crate::segment_reader::{MAX_CALL_BYTES, ReadMode, read_entries, read_frame};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, Offset, SegmentId, Term};

/// Limits of a read. At least one record is read, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimit {
    /// Bytes of payloads.
    pub max_bytes: u64,
    /// Number of records.
    pub max_records: usize,
}

/// Index entries searched at a time. Those of the active segment are copied for it.
const MAX_LOOKED_AT: usize = 16 << 10;
/// How much of other groups' frames [`read_some`] reads in addition. A caller that reads many groups needs
/// the same part of the log for each, and finds it in the chunk cache.
pub(crate) const MAX_FOREIGN_BYTES: u64 = 2 << 20;

/// A range and its segment, which stays readable while this is held.
struct Place {
    segment: Arc<Segment>,
    range: Range,
    /// The entries from the requested one on, if they are in memory.
    dense: Option<Vec<EntryMeta>>,
}

/// Consecutive entries of a range.
enum Entries<'a> {
    Dense(&'a [EntryMeta]),
    /// Part of a run in a footer.
    Stored(Arc<[EntryMeta]>, std::ops::Range<usize>),
}

impl Deref for Entries<'_> {
    type Target = [EntryMeta];

    fn deref(&self) -> &[EntryMeta] {
        match self {
            Self::Dense(entries) => entries,
            Self::Stored(run, part) => &run[part.clone()],
        }
    }
}

/// The range with the entry at `from`. `None` after the last entry; an error in a hole.
fn place_of(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    max_count: usize,
) -> Result<Option<Place>, ReadError> {
    // A paged range, and what its page has at `from`.
    let mut looked_up: Option<(Range, Range)> = None;
    loop {
        let index = shared.index.read();
        let log = index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        if from <= log.start.index {
            return Err(ReadError::BelowStart { group, requested: from, start_index: log.start.index });
        }
        if from > log.last_index {
            return Ok(None);
        }
        let damaged = ReadError::Damaged { group, index: from };
        let Some(&part) = log.range_at(from).filter(|range| range.first <= from) else { return Err(damaged) };
        let range = looked_up
            .filter(|(paged, _)| *paged == part)
            .and_then(|(_, row)| row.within(&part))
            .unwrap_or(part);
        if range.is_paged() {
            drop(index);
            looked_up = in_page(shared, &part, |page, file| Ok((part, page.range_at(file, from)?)))?;
            continue;
        }
        let Some(entry) = index.segments.get(&range.segment) else { return Err(damaged) };
        let dense = match index.locate(&range, from, max_count as u64) {
            Located::Dense(entries) => Some(entries),
            Located::Stored => None,
        };
        return Ok(Some(Place { segment: Arc::clone(&entry.segment), range, dense }));
    }
}

/// All index entries of the stored run that contains `range`.
pub(crate) fn stored_run(
    shared: &WalShared,
    segment: &Segment,
    range: &Range,
) -> Result<Arc<[EntryMeta]>, ReadError> {
    let run = &range.run;
    let key = (segment.id, run.group, run.first);
    if let Some(entries) = shared.footers.get(&key) {
        return Ok(entries);
    }
    let entries = match load_entries(&*segment.file, run.entries_position, run.count, run.entries_crc)? {
        Some(entries) => entries,
        None => {
            rebuild_run(segment, run)?.ok_or(ReadError::Damaged { group: run.group, index: range.first })?
        }
    };
    let entries: Arc<[EntryMeta]> = entries.into();
    shared.footers.put(key, &entries);
    Ok(entries)
}

/// Rebuilds the index entries of a run from its frames, if those in the footer are damaged. `None` if frames
/// are damaged too.
fn rebuild_run(segment: &Segment, run: &RunSummary) -> Result<Option<Vec<EntryMeta>>, ReadError> {
    tracing::warn!(segment = %segment.id, group = %run.group, "index entries are damaged, reading the segment");
    let scan = scan(segment)?;
    let mut index = SegmentIndex::default();
    let of_run = |header: &FrameHeader| {
        header.group == run.group && (run.first_lsn..=run.last_lsn).contains(&header.lsn)
    };
    for frame in scan.frames().filter(|frame| of_run(&frame.header)) {
        index.add(&frame.header, frame.position);
    }
    let rebuilt = index.run_of(run.group, run.first).filter(|rebuilt| {
        let lsns = (rebuilt.entries.first().map(|e| e.lsn), rebuilt.entries.last().map(|e| e.lsn));
        rebuilt.first == run.first && lsns == (Some(run.first_lsn), Some(run.last_lsn))
    });
    Ok(rebuilt
        .filter(|rebuilt| rebuilt.entries.len() as u64 == run.count)
        .map(|rebuilt| rebuilt.entries.clone()))
}

impl Place {
    /// The live entries of this range from `from` on, at most `max_count`.
    fn entries(
        &self,
        shared: &WalShared,
        from: LogIndex,
        max_count: usize,
    ) -> Result<Entries<'_>, ReadError> {
        if let Some(dense) = &self.dense {
            return Ok(Entries::Dense(dense));
        }
        let run = stored_run(shared, &self.segment, &self.range)?;
        let at = |index: LogIndex| usize::try_from(index.0 - self.range.run.first.0).unwrap_or(usize::MAX);
        let end = (at(self.range.last) + 1).min(at(from).saturating_add(max_count));
        let live = at(from)..end.min(run.len());
        if run.get(live.clone()).is_none() {
            return Err(ReadError::Damaged { group: self.range.run.group, index: from });
        }
        Ok(Entries::Stored(run, live))
    }
}

/// Passes the live entries of a range that end above `offset` to `look`, at most `max_count`.
pub(crate) fn entries_above<T>(
    shared: &WalShared,
    range: &Range,
    offset: Offset,
    max_count: usize,
    look: impl FnOnce(&Arc<Segment>, &[EntryMeta]) -> T,
) -> Result<Option<T>, ReadError> {
    let group = range.run.group;
    let from = if range.run.base_offset < offset { index_at_offset(shared, group, offset)? } else { None };
    let from = from.unwrap_or(range.first).max(range.first);
    let Some(place) = place_of(shared, group, from, max_count)? else { return Ok(None) };
    Ok(Some(look(&place.segment, &place.entries(shared, from, max_count)?)))
}

/// One index entry of a range, from memory or from the footer.
pub(crate) fn meta_in(shared: &WalShared, range: &Range, index: LogIndex) -> Result<EntryMeta, ReadError> {
    let damaged = ReadError::Damaged { group: range.run.group, index };
    if range.is_paged() {
        let Some(place) = place_of(shared, range.run.group, index, 1)? else { return Err(damaged) };
        return place.entries(shared, index, 1)?.first().copied().ok_or(damaged);
    }
    let (segment, located) = {
        let all = shared.index.read();
        let entry = all.segments.get(&range.segment);
        (entry.map(|entry| Arc::clone(&entry.segment)), all.locate(range, index, 1))
    };
    let Some(segment) = segment else { return Err(damaged) };
    let dense = match located {
        Located::Dense(entries) => Some(entries),
        Located::Stored => None,
    };
    let place = Place { segment, range: *range, dense };
    place.entries(shared, index, 1)?.first().copied().ok_or(damaged)
}

pub(crate) fn term_at(
    shared: &WalShared,
    group: GroupId,
    index: LogIndex,
) -> Result<Option<Term>, ReadError> {
    {
        let all = shared.index.read();
        let log = all.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        if index == log.last_index {
            return Ok(Some(log.last_term));
        }
        if index == log.start.index {
            return Ok(Some(log.start.term));
        }
        if index < log.start.index {
            return Ok(None);
        }
        let known = log.range_at(index).filter(|range| range.first <= index).and_then(|range| {
            match range.is_paged() {
                true => all.paging.page_at(group, index)?.term_at(index),
                false => Some(range.run.last_term).filter(|term| *term == range.run.prev_term),
            }
        });
        if known.is_some() {
            return Ok(known);
        }
    }
    let place = match place_of(shared, group, index, 1) {
        Ok(Some(place)) => place,
        Ok(None) => return Ok(None),
        Err(damaged) => return term_in_hole(shared, group, index)?.map(Some).ok_or(damaged),
    };
    if place.range.last == index && place.range.last == place.range.run.last() {
        return Ok(Some(place.range.run.last_term));
    }
    Ok(place.entries(shared, index, 1)?.first().map(|meta| meta.term))
}

pub(crate) fn base_offset_at(
    shared: &WalShared,
    group: GroupId,
    index: LogIndex,
) -> Result<Option<Offset>, ReadError> {
    let place = match place_of(shared, group, index, 1) {
        Ok(Some(place)) => place,
        Ok(None) | Err(ReadError::BelowStart { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    Ok(place.entries(shared, index, 1)?.first().map(|meta| meta.base_offset))
}

pub(crate) fn first_offset_after(
    shared: &WalShared,
    group: GroupId,
    lsn: Lsn,
) -> Result<Option<Offset>, ReadError> {
    let Some(range) =
        first_range(shared, group, LogIndex(0), Wanted::From(&|range| range.run.last_lsn > lsn))?
    else {
        return Ok(None);
    };
    let (mut low, mut high) = (range.first.0, range.last.0 + 1);
    while low < high {
        let middle = LogIndex(low.midpoint(high));
        let is_later = match place_of(shared, group, middle, 1) {
            Ok(Some(place)) => place.entries(shared, middle, 1)?.first().is_none_or(|meta| meta.lsn > lsn),
            Ok(None) => true,
            Err(ReadError::BelowStart { .. }) => false,
            Err(error) => return Err(error),
        };
        (low, high) = if is_later { (low, middle.0) } else { (middle.0 + 1, high) };
    }
    // If the log has changed meanwhile, all of it counts as later.
    Ok(Some(base_offset_at(shared, group, LogIndex(low))?.unwrap_or_default()))
}

/// The term at an index in a hole, if the neighbouring entries determine it.
fn term_in_hole(shared: &WalShared, group: GroupId, index: LogIndex) -> Result<Option<Term>, ReadError> {
    let (hole, following, in_front) = {
        let all = shared.index.read();
        let log = all.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        let Some(Location::Hole(hole, following)) = log.location_of(index) else { return Ok(None) };
        let in_front = log.ranges.iter().rfind(|range| range.last < hole.first).copied();
        (hole, following, in_front.ok_or(log.start.term))
    };
    let after = (following.first == following.run.first).then_some(following.run.prev_term);
    if index == hole.last {
        return Ok(after);
    }
    let before = match in_front {
        Ok(range) if range.last == range.run.last() => range.run.last_term,
        Ok(range) => meta_in(shared, &range, range.last)?.term,
        Err(start_term) => start_term,
    };
    // Terms never decrease along a log.
    Ok(after.filter(|after| *after == before))
}

/// Reads as much as the limit allows.
pub(crate) fn read(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    limit: ReadLimit,
) -> Result<Vec<StoredRecord>, ReadError> {
    read_along(
        shared,
        group,
        from,
        limit,
        ReadMode { chunks: Some(&shared.chunks), max_foreign_bytes: u64::MAX },
    )
}

/// Reads less if the entries of the group lie far apart among those of others.
pub(crate) fn read_some(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    limit: ReadLimit,
) -> Result<Vec<StoredRecord>, ReadError> {
    read_along(
        shared,
        group,
        from,
        limit,
        ReadMode { chunks: Some(&shared.chunks), max_foreign_bytes: MAX_FOREIGN_BYTES },
    )
}

/// Reads without the caches.
pub(crate) fn scan_entries(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    limit: ReadLimit,
) -> Result<Vec<StoredRecord>, ReadError> {
    read_along(shared, group, from, limit, ReadMode { chunks: None, max_foreign_bytes: MAX_FOREIGN_BYTES })
}

fn read_along(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    limit: ReadLimit,
    mode: ReadMode<'_>,
) -> Result<Vec<StoredRecord>, ReadError> {
    let mut records: Vec<StoredRecord> = Vec::new();
    let mut bytes_left = limit.max_bytes;
    let mut next = from;
    let max_records = limit.max_records.max(1);
    while records.len() < max_records {
        let place = match place_of(shared, group, next, max_records - records.len()) {
            Ok(Some(place)) => place,
            Ok(None) => break,
            // Return the entries read so far; the next read begins at the damage.
            Err(_) if !records.is_empty() => break,
            Err(error) => return Err(error),
        };
        let entries = match place.entries(shared, next, max_records - records.len()) {
            Ok(entries) => entries,
            Err(_) if !records.is_empty() => break,
            Err(error) => return Err(error),
        };
        let wanted = within(&entries, &mut bytes_left, records.is_empty());
        let complete = records.len() + entries.len();
        // A lookup of one entry is no sign of a reader that will need the following segments.
        if max_records > 1 && mode.chunks.is_some() {
            shared.page_cache.read(&place.segment)?;
        }
        let outcome = read_entries(&place.segment, group, next, wanted, mode, &mut records);
        if let Err(error) = outcome {
            return if records.is_empty() { Err(error) } else { Ok(records) };
        }
        if records.len() < complete || wanted.is_empty() {
            break;
        }
        next = LogIndex(from.0 + records.len() as u64);
        // The records of an uncached read hold the memory of all that lies between them, in each segment.
        if !is_chain(&records) || mode.chunks.is_none() {
            break;
        }
    }
    Ok(keep_chain(records))
}

/// The first entries that fit, at least one if `need_one`.
pub(crate) fn within<'a>(entries: &'a [EntryMeta], bytes_left: &mut u64, need_one: bool) -> &'a [EntryMeta] {
    let mut count = 0;
    for entry in entries {
        let bytes = u64::from(entry.payload_len);
        if bytes > *bytes_left && !(need_one && count == 0) {
            break;
        }
        *bytes_left = bytes_left.saturating_sub(bytes);
        count += 1;
    }
    &entries[..count]
}

fn is_chain(records: &[StoredRecord]) -> bool {
    records.windows(2).all(|pair| pair[1].record.prev_term == pair[0].record.term)
}

/// Removes the entries of a suffix that was replaced between two lookups: they do not follow the earlier
/// ones.
fn keep_chain(mut records: Vec<StoredRecord>) -> Vec<StoredRecord> {
    let fits = records.windows(2).take_while(|pair| pair[1].record.prev_term == pair[0].record.term).count();
    records.truncate(fits + 1);
    records
}

/// Whether the frame of an entry is readable.
pub(crate) fn is_whole(shared: &WalShared, segment: SegmentId, meta: &EntryMeta) -> Result<bool, ReadError> {
    let segment = shared.index.read().segments.get(&segment).map(|entry| Arc::clone(&entry.segment));
    let Some(segment) = segment else { return Ok(false) };
    let frame = read_frame(&segment, meta.position, meta.payload_len)?;
    Ok(frame.is_some_and(|(header, _)| header.lsn == meta.lsn))
}

/// The damaged entries of a range from `from` on. Reads all of it.
pub(crate) fn damaged_in(shared: &WalShared, range: &Range, from: LogIndex) -> Result<Vec<Hole>, ReadError> {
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
        let last = match check_some(shared, &place, next)? {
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
fn check_some(shared: &WalShared, place: &Place, from: LogIndex) -> Result<Checked, ReadError> {
    let entries = match place.entries(shared, from, MAX_LOOKED_AT) {
        // Without index entries none of the entries can be found.
        Err(ReadError::Damaged { .. }) => return Ok(Checked::Damaged(place.range.last)),
        other => other?,
    };
    let mut bytes_left = MAX_CALL_BYTES;
    let some = within(&entries, &mut bytes_left, true);
    let group = place.range.run.group;
    match read_entries(&place.segment, group, from, some, ReadMode::UNCACHED, &mut Vec::new()) {
        Ok(()) if some.is_empty() => Ok(Checked::Damaged(place.range.last)),
        Ok(()) => Ok(Checked::Whole(LogIndex(from.0 + some.len() as u64 - 1))),
        Err(ReadError::Damaged { index, .. }) if index > from => Ok(Checked::Whole(index.previous())),
        Err(ReadError::Damaged { .. }) => one_damaged(place, from, some),
        Err(error) => Err(error),
    }
}

/// Neighbours are read with one call, so one damaged entry may fail the call for all of them.
fn one_damaged(place: &Place, from: LogIndex, some: &[EntryMeta]) -> Result<Checked, ReadError> {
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
        Err(ReadError::Damaged { .. }) => Ok(Checked::Damaged(from)),
        Err(error) => Err(error),
    }
}

/// Searches the ranges of a group in order for the first entry that `find_in` finds. Skips ranges that are
/// not `possible`. If that entry follows a hole, `in_hole` tells whether the wanted one may have been in the
/// hole.
fn find(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    possible: Wanted<'_>,
    find_in: impl Fn(&[EntryMeta]) -> Option<usize>,
    in_hole: impl Fn(&EntryMeta) -> bool,
) -> Result<Option<LogIndex>, ReadError> {
    until_not_cut(|| {
        let (holes, mut from) = {
            let index = shared.index.read();
            let log = index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
            (log.holes(), from.max(log.start.index.next()))
        };
        while let Some(range) = first_range(shared, group, from, possible)? {
            let found = look_into(shared, &range, from, |first, entries| {
                let at = find_in(entries)?;
                let index = LogIndex(first.0 + at as u64);
                Some(match holes.iter().find(|hole| hole.last.next() == index) {
                    Some(hole) if in_hole(&entries[at]) => {
                        Err(ReadError::Damaged { group, index: hole.first })
                    }
                    _ => Ok(index),
                })
            })?;
            if let Some(found) = found {
                return found.map(Some);
            }
            from = range.last.next();
        }
        Ok(None)
    })
}

/// Passes the entries of a range from `from` on to `look` until it finds something. Does so in pieces if
/// there are many, or if a repair has split the range since it was copied.
fn look_into<T>(
    shared: &WalShared,
    range: &Range,
    from: LogIndex,
    mut look: impl FnMut(LogIndex, &[EntryMeta]) -> Option<T>,
) -> Result<Option<T>, ReadError> {
    let mut next = range.first.max(from);
    while next <= range.last {
        let Some(place) = place_of(shared, range.run.group, next, MAX_LOOKED_AT)? else { break };
        let entries = place.entries(shared, next, MAX_LOOKED_AT)?;
        if let Some(found) = look(next, &entries) {
            return Ok(Some(found));
        }
        let is_cut = entries.len() == MAX_LOOKED_AT;
        next = if is_cut { LogIndex(next.0 + entries.len() as u64) } else { place.range.last.next() };
    }
    Ok(None)
}

/// Repeats a search if the log is trimmed during it. What is left of a trimmed range must be searched,
/// because a caller that is told that nothing was found may delete all of it. Each attempt begins after the
/// current start of the log, so the loop ends even if a damaged disk reports impossible entries.
fn until_not_cut<T>(look: impl Fn() -> Result<T, ReadError>) -> Result<T, ReadError> {
    loop {
        match look() {
            Err(ReadError::BelowStart { .. }) => {}
            found => return found,
        }
    }
}

/// Finds the entry that holds `offset` without copying any index, so that the cost does not grow with the log.
/// `None` means unknown.
fn index_holding(shared: &WalShared, group: GroupId, offset: Offset) -> Option<LogIndex> {
    let find_in = |range: &Range, first: LogIndex, entries: &[EntryMeta]| {
        let at = entries.partition_point(|entry| entry.next_offset() <= offset);
        let found = LogIndex(first.0 + at as u64);
        let is_live = (range.first..=range.last).contains(&found);
        entries.get(at).filter(|entry| is_live && entry.base_offset <= offset).map(|_| found)
    };
    let range = &range_above(shared, group, LogIndex(0), offset).ok()??;
    let segment = {
        let index = shared.index.read();
        let entry = index.segments.get(&range.segment)?;
        if let Some(dense) = entry.dense() {
            let run = dense.run_of(group, range.first)?;
            return find_in(range, run.first, &run.entries);
        }
        Arc::clone(&entry.segment)
    };
    // It may have been sealed since the range was found.
    if range.run.entries_position == 0 {
        return None;
    }
    find_in(range, range.run.first, &stored_run(shared, &segment, range).ok()?)
}

/// The first range from `from` on that may have an entry that ends above `offset`.
pub(crate) fn range_above(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    offset: Offset,
) -> Result<Option<Range>, ReadError> {
    first_range(shared, group, from, Wanted::From(&|range| range.run.next_offset > offset))
}

pub(crate) fn index_at_offset(
    shared: &WalShared,
    group: GroupId,
    offset: Offset,
) -> Result<Option<LogIndex>, ReadError> {
    first_above(shared, group, offset, |entry| entry.base_offset > offset)
}

fn first_above(
    shared: &WalShared,
    group: GroupId,
    offset: Offset,
    in_hole: impl Fn(&EntryMeta) -> bool,
) -> Result<Option<LogIndex>, ReadError> {
    if let Some(found) = index_holding(shared, group, offset) {
        return Ok(Some(found));
    }
    find(
        shared,
        group,
        LogIndex(0),
        Wanted::From(&|range| range.run.next_offset > offset),
        |entries| {
            let at = entries.partition_point(|entry| entry.next_offset() <= offset);
            (at < entries.len()).then_some(at)
        },
        in_hole,
    )
}

/// When the first entry that ends above `offset` was written. If damage has taken it, the next one counts.
pub(crate) fn written_at(
    shared: &WalShared,
    group: GroupId,
    offset: Offset,
) -> Result<Option<i64>, ReadError> {
    until_not_cut(|| {
        let Some(index) = first_above(shared, group, offset, |_| false)? else { return Ok(None) };
        let Some(place) = place_of(shared, group, index, 1)? else { return Ok(None) };
        Ok(place.entries(shared, index, 1)?.first().map(|entry| written_ms(entry.max_timestamp_ms)))
    })
}

pub(crate) fn index_at_timestamp(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    timestamp_ms: i64,
) -> Result<Option<LogIndex>, ReadError> {
    find(
        shared,
        group,
        from,
        Wanted::Any(&|range| range.run.max_timestamp_ms >= timestamp_ms),
        |entries| {
            entries.iter().position(|entry| entry.offset_count > 0 && entry.max_timestamp_ms >= timestamp_ms)
        },
        // A missing entry counts as older than the one after it.
        |_| true,
    )
}

pub(crate) fn index_written_since(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    oldest_ms: i64,
) -> Result<Option<LogIndex>, ReadError> {
    find(
        shared,
        group,
        from,
        // The largest timestamp of a range does not cover entries without timestamps, so no range can be
        // skipped. Few are too old, since retention removes them.
        Wanted::ALL,
        |entries| {
            entries
                .iter()
                .position(|entry| entry.offset_count > 0 && written_ms(entry.max_timestamp_ms) >= oldest_ms)
        },
        |_| true,
    )
}

/// The oldest entry needed to keep at least `bytes`. `None` if the log has fewer.
pub(crate) fn index_keeping(
    shared: &WalShared,
    group: GroupId,
    bytes: u64,
) -> Result<Option<LogIndex>, ReadError> {
    until_not_cut(|| {
        let (mut kept, mut end) = (0, LogIndex(u64::MAX));
        while let Some(mut range) = range_keeping(shared, group, &mut end, &mut kept, bytes)? {
            if range.is_paged() {
                let found =
                    in_page(shared, &range, |page, file| page.range_keeping(file, &range, bytes - kept))?;
                let Some((row, after_bytes)) = found else { continue };
                (range, kept) = (row, kept + after_bytes);
            }
            end = range.first;
            let mut sizes = Vec::new();
            look_into(shared, &range, range.first, |first, entries| {
                let size = |entry: &EntryMeta| crate::format::frame::frame_bytes(entry.payload_len);
                sizes.extend((first.0..=range.last.0).zip(entries.iter().map(size)));
                None::<()>
            })?;
            for (index, size) in sizes.into_iter().rev() {
                kept += size;
                if kept >= bytes {
                    return Ok(Some(LogIndex(index)));
                }
            }
        }
        Ok(None)
    })
}

pub(crate) fn log_bytes(shared: &WalShared, group: GroupId) -> Result<u64, ReadError> {
    let (mut bytes, mut from) = (0, LogIndex(0));
    while let Some(range) = in_memory(shared, group, from, Wanted::ALL)? {
        let mut range = Range { first: range.first.max(from), ..range };
        if range.is_paged() && range.count() < range.run.count {
            let Some(page) = in_page(shared, &range, |page, file| page.narrowed(file, &range))? else {
                continue;
            };
            range = page.range;
        }
        (bytes, from) = (bytes + range.live_bytes(), range.last.next());
    }
    Ok(bytes)
}

/// Goes back from `end`, past the ranges with which `kept` stays below `bytes`. The size of a run is an upper
/// bound, so their entries need not be read.
fn range_keeping(
    shared: &WalShared,
    group: GroupId,
    end: &mut LogIndex,
    kept: &mut u64,
    bytes: u64,
) -> Result<Option<Range>, ReadError> {
    let index = shared.index.read();
    let log = index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
    for range in log.ranges.iter().rev() {
        let Some(range) =
            range.within(&Range { first: log.start.index.next(), last: end.previous(), ..*range })
        else {
            continue;
        };
        // The size of a page that was cut is only a guess.
        if *kept + range.run.bytes >= bytes || range.is_paged() && range.count() < range.run.count {
            return Ok(Some(range));
        }
        (*kept, *end) = (*kept + range.live_bytes(), range.first);
    }
    Ok(None)
}

pub(crate) fn index_of_max_timestamp(
    shared: &WalShared,
    group: GroupId,
    end: Offset,
) -> Result<Option<LogIndex>, ReadError> {
    until_not_cut(|| {
        let (mut ranges, from): (Vec<Range>, LogIndex) = {
            let index = shared.index.read();
            let log = index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
            if let Some(hole) = log.holes().first() {
                return Err(ReadError::Damaged { group, index: hole.first });
            }
            (log.ranges.iter().copied().collect(), log.start.index.next())
        };
        // The timestamps of ranges are upper bounds, so begin with the highest.
        let rank = |range: &Range| (range.run.max_timestamp_ms, Reverse(range.first));
        ranges.sort_by_key(rank);
        let mut best: Option<(i64, Reverse<LogIndex>)> = None;
        while let Some(range) = ranges.pop().filter(|range| Some(rank(range)) > best) {
            if range.is_paged() {
                ranges.extend(ranges_within(shared, &range)?);
                ranges.sort_by_key(rank);
                continue;
            }
            look_into(shared, &range, from, |first, entries| {
                let counts = |entry: &EntryMeta| entry.offset_count > 0 && entry.next_offset() <= end;
                let counting = entries.iter().zip(first.0..).filter(|(entry, _)| counts(entry));
                // Of several entries with this timestamp, take the first.
                best = best
                    .max(counting.map(|(entry, at)| (entry.max_timestamp_ms, Reverse(LogIndex(at)))).max());
                None::<()>
            })?;
        }
        Ok(best.map(|(_, Reverse(index))| index))
    })
}

#[cfg(test)]
#[path = "reader_tests.rs"]
mod tests;
