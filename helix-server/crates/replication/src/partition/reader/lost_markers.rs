//! Finds the markers of transactions that the substitutes of corrupt entries must have.

use helix_kafka::batch::remains::Remains;
use helix_wal::{GroupId, LogIndex, Offset, ReadError, ReadLimit, Record, Wal};

use super::records::has_records;
use crate::partition::reader::slices;
use crate::partition::substitute::offsets_of;
use crate::partition::transactions::TransactionTable;
use crate::partition::transactions::lost_markers::{MarkerSearch, Markers};

const PART: ReadLimit = ReadLimit { max_bytes: 1 << 20, max_records: 4096 };

/// `outlines` are consecutive entries. The table has the batches below `table_end`.
pub(crate) fn find(
    wal: &Wal,
    outlines: &[Record],
    (table, table_end): (TransactionTable, i64),
) -> Result<Markers, ReadError> {
    let (mut remains, mut has_all) = (Remains::default(), true);
    for entry in outlines.iter().filter(|it| it.offset_count > 0) {
        has_all &= remains.add(&entry.payload.to_bytes(), offsets_of(std::slice::from_ref(entry))).is_some();
    }
    if !has_all {
        remains.unreadable.clear();
    } else if remains.unreadable.is_empty() {
        return Ok(Markers { by_offset: remains.markers, ..Markers::default() });
    }
    let mut search = MarkerSearch::new(offsets_of(outlines), table, table_end);
    scan(wal, outlines[0].group, &mut search)?;
    Ok(search.finish(remains))
}

/// The first offsets of the transactions that are open at the `end` of a log.
pub(crate) fn open_at(
    wal: &Wal,
    group: GroupId,
    end: i64,
    (table, table_end): (TransactionTable, i64),
) -> Result<Vec<i64>, ReadError> {
    let mut search = MarkerSearch::new(end..end, table, table_end);
    if search.start() < end {
        scan(wal, group, &mut search)?;
    }
    Ok(search.finish(Remains::default()).in_doubt)
}

fn scan(wal: &Wal, group: GroupId, search: &mut MarkerSearch) -> Result<(), ReadError> {
    let mut next = match wal.index_at_offset(group, Offset(search.start() as u64)) {
        Err(ReadError::Damaged { index, .. }) => index,
        found => found?.unwrap_or(LogIndex(1)),
    };
    loop {
        match wal.scan(group, next, PART) {
            Ok(entries) => {
                let with_records = entries.iter().filter(|it| has_records(&it.record));
                let needs_more = with_records
                    .flat_map(|it| slices::batches(&it.record.payload))
                    .all(|batch| search.note(&batch));
                let Some(last) = entries.last().filter(|_| needs_more) else { return Ok(()) };
                next = last.record.index.next();
            }
            Err(ReadError::BelowStart { start_index, .. }) => next = start_index.next(),
            Err(ReadError::Damaged { index, .. }) => next = next.max(index).next(),
            Err(error) => return Err(error),
        }
    }
}
