//! Finds aborted transactions, also the old ones that only their markers in the log tell of.

use std::collections::BTreeMap;
use std::ops::Range;

use helix_kafka::batch::{BatchHeader, Marker};
use helix_platform::entry::ToWal;
use helix_wal::{LogIndex, Offset, ReadError, ReadLimit, Record, Wal};

use super::records::{self, Wanted};
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::slices::{self, Slice};
use crate::partition::transactions::marker_windows::Window;
use crate::partition::transactions::{Aborted, SHORT_OFFSETS};
use crate::partition::view::PartitionView;

const STEP_BYTES: usize = 1 << 20;

/// The aborted transactions that may have records at these stable offsets, by first offset. `None` if the
/// records have left the log. `last_offsets` has the last record there of each producer that matters.
pub(crate) fn within(
    wal: &Wal,
    view: &PartitionView,
    offsets: Range<i64>,
    last_offsets: &BTreeMap<i64, i64>,
) -> Result<Option<Vec<Aborted>>, ReadError> {
    let (listed, unlisted_below) = {
        let transactions = view.transactions();
        (transactions.listed_in(offsets.clone()), transactions.table().unlisted_below)
    };
    let Some(mut found) = listed else { return Ok(None) };
    if offsets.start >= unlisted_below {
        return Ok(Some(found));
    }
    let end = unlisted_below.min(offsets.end + SHORT_OFFSETS);
    let _turn = view.marker_search.lock();
    let mut window = view.marker_windows().take(offsets.start);
    let mut is_complete = extend(wal, view, &mut window, |it| {
        it.offsets.end >= end || last_offsets.iter().all(|(id, at)| it.decides(*id, *at))
    });
    let unlisted = window.aborted.iter().take_while(|it| it.marker_offset < end);
    found.extend(unlisted.filter(|it| it.first_offset < offsets.end));
    if let Err(ReadError::Damaged { .. }) = is_complete {
        let mut open = last_offsets.clone();
        open.retain(|id, at| !window.decides(*id, *at));
        if let Some(later) = past_damage(wal, view, window.offsets.end..offsets.end + SHORT_OFFSETS, open)? {
            found.extend(later.into_iter().filter(|it| it.is_short() && it.marker_offset < unlisted_below));
            is_complete = Ok(true);
        }
    }
    found.sort_unstable_by_key(|it| it.first_offset);
    view.marker_windows().put(window);
    Ok(is_complete?.then_some(found))
}

/// Returns false if the log begins later by now.
fn extend(
    wal: &Wal,
    view: &PartitionView,
    window: &mut Window,
    is_enough: impl Fn(&Window) -> bool,
) -> Result<bool, ReadError> {
    while !is_enough(window) {
        let offset = window.offsets.end;
        let wanted = Wanted { group: view.group, offset, end: view.high_watermark(), max_bytes: STEP_BYTES };
        // A clean section has no markers, so only the log counts.
        let scanned = records::scan(wal, view, &CleanSection::default(), wanted)?;
        let Some((entries, next)) = scanned.filter(|(_, next)| *next > offset) else { return Ok(false) };
        entries.iter().flat_map(markers).for_each(|(marker, at)| window.note(&marker, at));
        window.offsets.end = next;
    }
    Ok(true)
}

/// The aborted ones of the `open` transactions. A marker names the first offset of its transaction, so damage
/// before it doesn't matter. `None` if a marker may be among the damaged entries.
fn past_damage(
    wal: &Wal,
    view: &PartitionView,
    offsets: Range<i64>,
    mut open: BTreeMap<i64, i64>,
) -> Result<Option<Vec<Aborted>>, ReadError> {
    let (group, mut found) = (view.group.to_wal(), Vec::new());
    let Some(first) = wal.index_at_offset(group, Offset(offsets.start as u64))? else { return Ok(None) };
    for index in (first.0..=view.applied_index()).map(LogIndex) {
        let entry = match wal.scan(group, index, ReadLimit { max_bytes: 1, max_records: 1 }) {
            // Only damage after the records can be skipped.
            Err(ReadError::Damaged { .. }) if open.values().all(|last| *last < offsets.start) => continue,
            entries => entries?.pop().map(|it| it.record),
        };
        let Some(entry) = entry.filter(|it| (it.base_offset.0 as i64) < offsets.end) else { break };
        for (marker, at) in Some(&entry).filter(|it| records::has_records(it)).into_iter().flat_map(markers) {
            let Some(last) = open.remove(&marker.producer.id) else { continue };
            if marker.first_offset.is_none_or(|first| !(first..at).contains(&last)) {
                return Ok(None);
            }
            found.extend(Aborted::by(&marker, at));
        }
        if open.is_empty() {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The offsets of the batches of transactions, from `from` on.
pub fn offsets_of(slice: &Slice, from: i64) -> Option<Range<i64>> {
    let batches = slice.headers().filter(BatchHeader::needs_marker);
    batches.map(|it| it.base_offset.max(from)..it.next_offset()).reduce(|first, last| first.start..last.end)
}

/// Like [`within`], for batches that were read. If damage hides the end of a transaction, only earlier ones stay.
pub fn among(
    wal: &Wal,
    view: &PartitionView,
    mut slice: Slice,
    from: i64,
) -> Result<Option<(Slice, Vec<Aborted>)>, ReadError> {
    while let Some(offsets) = offsets_of(&slice, from) {
        let mut last_offsets = BTreeMap::new();
        last_offsets.extend(
            slice.headers().filter(BatchHeader::needs_marker).map(|it| (it.producer_id, it.last_offset())),
        );
        let middle = slice.headers().skip(1).nth(slice.headers().count().saturating_sub(2) / 2);
        match (within(wal, view, offsets, &last_offsets), middle) {
            (Err(ReadError::Damaged { .. }), Some(middle)) => {
                slice = Slice { cut: true, ..slice.before(middle.base_offset) }
            }
            (found, _) => return Ok(found?.map(|found| (slice, found))),
        }
    }
    Ok(Some((slice, Vec::new())))
}

/// Like [`within`], for one batch.
pub(crate) fn is_aborted(
    wal: &Wal,
    view: &PartitionView,
    header: &BatchHeader,
) -> Result<Option<bool>, ReadError> {
    if !header.needs_marker() {
        return Ok(Some(false));
    }
    let found = within(
        wal,
        view,
        header.last_offset()..header.next_offset(),
        &[(header.producer_id, header.last_offset())].into(),
    )?;
    Ok(found.map(|found| found.iter().any(|it| it.producer_id == header.producer_id)))
}

fn markers(entry: &Record) -> impl Iterator<Item = (Marker, i64)> {
    slices::control_batches(&entry.payload)
        .filter_map(|batch| Some((Marker::decode(&batch)?, BatchHeader::parse(&batch).ok()?.base_offset)))
}
