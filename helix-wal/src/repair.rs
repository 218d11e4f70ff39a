//! Finds damaged entries and replaces them by those of another replica.
//!
//! A repair is a segment of copies whose records supersede nothing. They have the LSNs of the damaged records
//! or, if these are lost, LSNs between those of the neighbours. A repair counts only where exactly the
//! damaged record is live, so other changes to the log do not affect it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::copies::{CopyWriter, found_no_space};
use crate::damage;
use crate::entry_index::{GroupLog, Hole, Location};
use crate::error::{AppendError, ReadError, ReclaimError, RepairError};
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::meta::EntryMeta;
use crate::paging::lookup::first_range;
use crate::paging::page::Wanted;
use crate::paging::{Pages, page_at};
use crate::payload::Payload;
use crate::range::Range;
use crate::reader;
use crate::record::{Bounds, Record, RecordKind, StoredRecord};
use crate::recovered::DamagedRange;
use crate::segment_reader::read_bytes;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, Offset, Term};

/// The content of a group's log at one index.
#[derive(Clone, Copy, Debug)]
enum Found {
    /// An entry in this range. `None` if its index entry is damaged too.
    Entry(Range, Option<EntryMeta>),
    /// A hole, and the range after it.
    Hole(Hole, Range),
}

/// What takes the place of damaged entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The same entries, from another replica.
    Original,
    /// Entries with the same terms and offsets, but other payloads.
    Substitute,
}

/// The damaged entries from `from` on, up to the end of a hole or of the group's entries in one segment.
/// Reads all of these.
pub(crate) fn find(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    counting: damage::Counting,
) -> Result<Vec<DamagedRange>, ReadError> {
    let (from, found) = {
        let index = shared.index.read();
        let log = index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        let from = from.max(log.start.index.next());
        (from, log.location_of(from))
    };
    let found = without_pages(shared, found, from)?;
    let damaged = match found {
        None => Vec::new(),
        Some(Location::Hole(hole, _)) => vec![hole],
        Some(Location::Entry(range)) => damage::damaged_in(shared, &range, from, counting)?,
    };
    Ok(damaged.into_iter().map(|Hole { first, last }| DamagedRange { group, first, last }).collect())
}

fn without_pages(
    shared: &WalShared,
    found: Option<Location>,
    index: LogIndex,
) -> Result<Option<Location>, ReadError> {
    match found {
        Some(Location::Entry(part)) if part.is_paged() => {
            let range = first_range(shared, part.run.group, index, Wanted::ALL)?;
            Ok(range.filter(|range| range.first <= index).map(Location::Entry))
        }
        other => Ok(other),
    }
}

fn look(shared: &WalShared, group: GroupId, index: LogIndex) -> Result<Found, RepairError> {
    let place = {
        let all = shared.index.read();
        let log = all.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?;
        log.location_of(index)
    };
    let place =
        without_pages(shared, place, index)?.ok_or(RepairError::Mismatch("the index is outside the log"))?;
    Ok(match place {
        Location::Hole(hole, following) => Found::Hole(hole, following),
        Location::Entry(range) => match reader::meta_in(shared, &range, index) {
            Ok(meta) => Found::Entry(range, Some(meta)),
            Err(error) if damage::Counting::Unreadable.includes(&error) => Found::Entry(range, None),
            Err(error) => return Err(error.into()),
        },
    })
}

/// The index entry of an entry, unless that is damaged too.
fn meta_at(shared: &WalShared, group: GroupId, index: LogIndex) -> Result<Option<EntryMeta>, RepairError> {
    Ok(match look(shared, group, index)? {
        Found::Entry(_, meta) => meta,
        Found::Hole(..) => None,
    })
}

/// What is known of damaged entries, with their damaged payloads. Of consecutive entries whose offsets are
/// unknown, the last one gets all offsets.
pub(crate) fn outline(
    shared: &WalShared,
    log: Bounds,
    range: DamagedRange,
) -> Result<Vec<Record>, RepairError> {
    let group = range.group;
    let (first, mut prev_term, mut base_offset) = start_of_outline(shared, log, range)?;
    let mut records = Vec::new();
    for index in (first.0..=range.last.0).map(LogIndex) {
        let meta = meta_at(shared, group, index)?;
        let end = match meta {
            Some(meta) => meta.next_offset(),
            None if index == log.last_index => log.next_offset,
            None => meta_at(shared, group, index.next())?.map_or(base_offset, |next| next.base_offset),
        };
        let term = match reader::term_at(shared, group, index) {
            Err(ReadError::Damaged { .. }) => prev_term,
            term => term?.unwrap_or(prev_term),
        };
        let offset_count = end.0.checked_sub(base_offset.0).and_then(|count| u32::try_from(count).ok());
        records.push(Record {
            group,
            kind: RecordKind::Entry { tag: 0 },
            index,
            term,
            prev_term,
            base_offset,
            offset_count: offset_count.ok_or(RepairError::Mismatch("their offsets fit into no entry"))?,
            max_timestamp_ms: meta.map_or(-1, |meta| meta.max_timestamp_ms),
            payload: remains(shared, group, index)?,
        });
        (prev_term, base_offset) = (term, end);
    }
    Ok(records)
}

/// The bytes at the place of an entry's payload, unchecked. Empty if that place is unknown.
fn remains(shared: &WalShared, group: GroupId, index: LogIndex) -> Result<Payload, RepairError> {
    let Found::Entry(range, Some(meta)) = look(shared, group, index)? else { return Ok(Payload::empty()) };
    let segment = shared.index.read().segments.get(&range.segment).map(|entry| Arc::clone(&entry.segment));
    let Some(segment) = segment else { return Ok(Payload::empty()) };
    let bytes = read_bytes(&segment, meta.position + FRAME_HEADER_BYTES as u64, meta.payload_len.into())?;
    Ok(Payload::from_chunks(bytes.into_iter().collect()))
}

/// The first entry of the range, or an earlier one whose index entry is lost too. Also returns the term and the
/// offset that it follows.
fn start_of_outline(
    shared: &WalShared,
    log: Bounds,
    range: DamagedRange,
) -> Result<(LogIndex, Term, Offset), RepairError> {
    for index in (log.start_index.0 + 1..range.first.0).rev().map(LogIndex) {
        if let Some(meta) = meta_at(shared, range.group, index)? {
            return Ok((index.next(), meta.term, meta.next_offset()));
        }
    }
    Ok((log.start_index.next(), log.start_term, log.start_offset))
}

/// Writes those of these consecutive entries that are damaged here. Returns their number.
///
/// Terms prove that they are the original entries: two logs with the same term at an index agree on that
/// entry and all before it. So the term of the last entry must be known, from its remains or from its
/// successor.
pub(crate) fn repair(
    shared: &WalShared,
    records: &[Record],
    content: Content,
    sync: &dyn Fn() -> Result<(), AppendError>,
) -> Result<u64, RepairError> {
    let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(0) };
    let group = first.group;
    check_chain(records)?;
    let mut planned = Vec::new();
    for record in records {
        let found = look(shared, group, record.index)?;
        if let Some(lsn) = lsn_for(shared, record, content, &found)? {
            planned.push(PlannedEntry { record, found, lsn });
        }
    }
    if planned.is_empty() {
        return Ok(0);
    }
    check_front(shared, first)?;
    check_end(shared, last)?;
    // The footer of the copies will state that everything up to their LSNs is durable.
    sync()?;
    let mut copying = CopyWriter::begin(shared)?.ok_or(RepairError::DiskFull)?;
    let added = planned.iter().try_for_each(|PlannedEntry { record, lsn, .. }| {
        let header = FrameHeader::of(record, *lsn, Lsn(0), Lsn(0));
        copying.add(&header, &StoredRecord { record: (*record).clone(), lsn: *lsn })
    });
    let copy = match added.and_then(|()| copying.finish(shared, true)) {
        Err(error) if found_no_space(&error) => {
            copying.abandon(shared)?;
            return Err(RepairError::DiskFull);
        }
        other => other?,
    };
    let mut index = shared.index.write();
    let (segment, directory) = copy.enter(&mut index);
    let pages = index.paging.pages.get(&group).cloned().unwrap_or_default();
    let Some(log) = index.groups.get_mut(&group) else { return Ok(0) };
    for run in &directory.runs {
        install(log, &Range::new(segment, *run), &planned, &pages);
    }
    shared.repaired.store(true, Ordering::Release);
    Ok(planned.len() as u64)
}

/// An entry to write, the current content at its index, and its LSN.
struct PlannedEntry<'a> {
    record: &'a Record,
    found: Found,
    lsn: Lsn,
}

/// Points the log to the copies, where it has not changed since.
fn install(log: &mut GroupLog, patch: &Range, planned: &[PlannedEntry<'_>], pages: &Pages) {
    let was = |index: LogIndex| planned.iter().find(|planned| planned.record.index == index);
    let term_at = |index| page_at(pages, index)?.term_at(index);
    let is_same = |range: &Range, first: LogIndex, last: LogIndex| {
        [first, last].into_iter().all(|index| {
            was(index).is_some_and(|planned| {
                matches!(&planned.found, Found::Entry(before, _) if before.segment == range.segment)
                    || range.is_paged()
                        && range.run.first_lsn <= planned.lsn
                        && term_at(index).is_none_or(|term| term == planned.record.term)
            })
        })
    };
    let fits_hole = |hole: Hole| {
        [hole.first, hole.last]
            .into_iter()
            .all(|index| was(index).is_some_and(|planned| matches!(planned.found, Found::Hole(..))))
    };
    log.patch(patch, &fits_hole, &is_same);
}

fn check_chain(records: &[Record]) -> Result<(), RepairError> {
    let are_entries = records.iter().all(|record| matches!(record.kind, RecordKind::Entry { .. }));
    let follow = |pair: &[Record]| {
        pair[0].group == pair[1].group
            && pair[0].index.next() == pair[1].index
            && pair[0].term == pair[1].prev_term
    };
    if are_entries && records.windows(2).all(follow) {
        Ok(())
    } else {
        Err(RepairError::Mismatch("they are not consecutive"))
    }
}

/// The LSN of the damaged entry that `record` replaces. `None` if that entry is intact.
fn lsn_for(
    shared: &WalShared,
    record: &Record,
    content: Content,
    found: &Found,
) -> Result<Option<Lsn>, RepairError> {
    match found {
        Found::Entry(range, Some(meta)) => {
            if damage::is_whole(shared, range.segment, meta)? {
                return Ok(None);
            }
            let has_same_content = meta.max_timestamp_ms == record.max_timestamp_ms
                && u64::from(meta.payload_len) == record.payload.len() as u64;
            let same = meta.term == record.term
                && meta.base_offset == record.base_offset
                && meta.offset_count == record.offset_count
                && (has_same_content || content == Content::Substitute);
            if same {
                Ok(Some(meta.lsn))
            } else {
                Err(RepairError::Mismatch("the entry differs from the damaged one"))
            }
        }
        // Each entry has its own LSN, in ascending order, so counting from the first one stays within the
        // run.
        Found::Entry(range, None) => {
            Ok(Some(Lsn(range.run.first_lsn.0 + (record.index.0 - range.run.first.0))))
        }
        Found::Hole(hole, following) => {
            let newest = match reader::meta_in(shared, following, following.first) {
                Ok(meta) => meta.lsn,
                Err(ReadError::Damaged { .. }) => following.run.first_lsn,
                Err(error) => return Err(error.into()),
            };
            let distance = hole.last.0 - record.index.0 + 1;
            let lsn = newest.0.checked_sub(distance).filter(|lsn| *lsn > 0);
            lsn.map(|lsn| Some(Lsn(lsn)))
                .ok_or(RepairError::Mismatch("there are more entries than LSNs in the gap"))
        }
    }
}

/// The first entry must follow the one before it, if that one's term is known.
fn check_front(shared: &WalShared, first: &Record) -> Result<(), RepairError> {
    match reader::term_at(shared, first.group, first.index.previous()) {
        Ok(Some(term)) if term != first.prev_term => {
            Err(RepairError::Mismatch("the first one does not follow the entry before it"))
        }
        Ok(_) | Err(ReadError::Damaged { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The last entry must have the term known for its index.
fn check_end(shared: &WalShared, last: &Record) -> Result<(), RepairError> {
    match reader::term_at(shared, last.group, last.index) {
        Ok(Some(term)) if term == last.term => Ok(()),
        Ok(Some(_)) => Err(RepairError::Mismatch("the next entry follows a different one")),
        Ok(None) | Err(ReadError::Damaged { .. }) => Err(RepairError::Unproven),
        Err(error) => Err(error.into()),
    }
}

impl From<ReclaimError> for RepairError {
    fn from(error: ReclaimError) -> Self {
        match error {
            ReclaimError::Io { operation, source } => Self::Io { operation, source },
            ReclaimError::Read(error) => Self::Read(error),
            ReclaimError::NotSynced(error) => Self::NotSynced(error),
            ReclaimError::AlreadyRunning => {
                Self::Io { operation: "repairing".to_owned(), source: io::ErrorKind::WouldBlock.into() }
            }
        }
    }
}
