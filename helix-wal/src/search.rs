//! Finds the entries of a log by offset, timestamp and size.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::error::ReadError;
use crate::format::meta::EntryMeta;
use crate::format::segment::Segment;
use crate::paging::lookup::{first_range, in_memory, in_page, ranges_within};
use crate::paging::page::Wanted;
use crate::range::Range;
use crate::reader::{MAX_LOOKED_AT, place_of, stored_run};
use crate::record::written_ms;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Offset};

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
#[path = "search_tests.rs"]
mod tests;
