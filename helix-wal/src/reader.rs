//! Reads entries by index.
//!
//! Lookups in the index hold its lock briefly; files are read without a lock. A segment retired meanwhile
//! stays readable for those who already hold it.

use std::ops::Deref;
use std::sync::Arc;

use crate::entry_index::{Located, Location};
use crate::error::ReadError;
use crate::format::footer::load_entries;
use crate::format::frame::FrameHeader;
use crate::format::meta::{EntryMeta, RunSummary};
use crate::format::segment::Segment;
use crate::format::segment_index::SegmentIndex;
use crate::paging::lookup::{first_range, in_page};
use crate::paging::page::Wanted;
use crate::range::Range;
use crate::record::StoredRecord;
use crate::recovered::RecoveredGroup;
use crate::recovery::scan::scan;
use crate::segment_reader::{Loaded, ReadMode, read_entries, read_state};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, Offset, Term};

/// Limits of a read. At least one record is read, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimit {
    /// Bytes of payloads.
    pub max_bytes: u64,
    /// Number of records.
    pub max_records: usize,
}

/// Index entries searched at a time. Those of the active segment are copied for it.
pub(crate) const MAX_LOOKED_AT: usize = 16 << 10;
/// How much of other groups' frames [`read_some`] reads in addition. A caller that reads many groups needs
/// the same part of the log for each, and finds it in the chunk cache.
pub(crate) const MAX_FOREIGN_BYTES: u64 = 2 << 20;

/// A range and its segment, which stays readable while this is held.
pub(crate) struct Place {
    pub(crate) segment: Arc<Segment>,
    pub(crate) range: Range,
    /// The entries from the requested one on, if they are in memory.
    dense: Option<Vec<EntryMeta>>,
}

/// Consecutive entries of a range.
pub(crate) enum Entries<'a> {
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
pub(crate) fn place_of(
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
    pub(crate) fn entries(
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

pub(crate) fn read_group(shared: &WalShared, group: GroupId) -> Result<RecoveredGroup, ReadError> {
    let (bounds, states) = {
        let all = shared.index.read();
        let log = all.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        let states = [log.snapshot, log.checkpoint]
            .map(|state| Some((Arc::clone(&all.segments.get(&state?.segment)?.segment), state?.meta)));
        (log.bounds(), states)
    };
    let [snapshot, checkpoint] =
        states.map(|state| state.map_or(Ok(None), |(segment, meta)| read_state(&segment, &meta)));
    let snapshot = snapshot?;
    Ok(RecoveredGroup { bounds, checkpoint: checkpoint?.or_else(|| snapshot.clone()), snapshot })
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
        ReadMode { chunks: Some(&shared.chunks), max_foreign_bytes: u64::MAX, loaded: None },
    )
}

/// Reads less if the entries of the group lie far apart among those of others.
pub(crate) fn read_some(
    shared: &WalShared,
    loaded: Option<&Loaded>,
    group: GroupId,
    from: LogIndex,
    limit: ReadLimit,
) -> Result<Vec<StoredRecord>, ReadError> {
    read_along(
        shared,
        group,
        from,
        limit,
        ReadMode { chunks: Some(&shared.chunks), max_foreign_bytes: MAX_FOREIGN_BYTES, loaded },
    )
}

/// Reads without the caches.
pub(crate) fn scan_entries(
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
        ReadMode { chunks: None, max_foreign_bytes: MAX_FOREIGN_BYTES, loaded: None },
    )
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
        records.reserve(wanted.len());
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
