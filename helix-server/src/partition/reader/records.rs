//! Reads record batches from the WAL.

use helix_raft::{GroupId, planted};
use helix_wal::{ComingRead, Offset, ReadError, ReadLimit, RecordKind, Wal};

use crate::entry::{EntryTag, ToWal};
use crate::partition::slices::{self, Slice};

/// The most entries read from the WAL at a time. The byte limit ends most reads earlier.
const MAX_RECORDS_PER_READ: usize = 4096;

/// Batches of one partition, from the one that contains `offset`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    pub(crate) group: GroupId,
    pub(crate) offset: i64,
    /// Nothing from this offset on is read.
    pub(crate) end: i64,
    pub(crate) max_bytes: usize,
}

impl Wanted {
    fn limit(&self) -> ReadLimit {
        ReadLimit { max_bytes: self.max_bytes as u64, max_records: MAX_RECORDS_PER_READ }
    }
}

/// What the log has at an offset.
#[derive(Debug)]
pub(crate) enum Stored {
    Records(Slice),
    /// The log now begins after the offset.
    Removed,
}

/// Has the disk begin these reads together. They get `max_bytes` in all, in this order.
pub(crate) fn will_read(wal: &Wal, wanted: impl Iterator<Item = Wanted>, max_bytes: usize) {
    let coming = |one: Wanted| ComingRead {
        group: one.group.to_wal(),
        offset: Offset(one.offset as u64),
        limit: one.limit(),
    };
    wal.will_read(&wanted.map(coming).collect::<Vec<_>>(), max_bytes as u64);
}

/// With `at_least_one`, the first batch is read whatever its size.
pub(crate) fn read(wal: &Wal, wanted: Wanted, at_least_one: bool) -> Result<Stored, ReadError> {
    let Wanted { offset, end, max_bytes, .. } = wanted;
    let group = wanted.group.to_wal();
    let mut out = Slice::default();
    let Some(first) = wal.index_at_offset(group, Offset(offset as u64))? else {
        return Ok(Stored::Records(out));
    };
    let entries = match wal.read_some(group, first, wanted.limit()) {
        Err(ReadError::BelowStart { .. }) => return Ok(Stored::Removed),
        read => read?,
    };
    let mut reached = 0;
    for record in entries.into_iter().map(|stored| stored.record) {
        if record.next_offset().0 > end as u64 {
            return Ok(Stored::Records(out));
        }
        let data = matches!(record.kind, RecordKind::Entry { tag } if tag == EntryTag::Data as u8);
        let is_later = data && out.bytes == 0 && record.base_offset.0 > offset as u64;
        if is_later && !planted("later-records-returned") {
            return Ok(Stored::Removed);
        }
        if data && !slices::take_batches(&record.payload, offset, max_bytes, at_least_one, &mut out) {
            return Ok(Stored::Records(out));
        }
        reached = record.next_offset().0;
    }
    // The WAL's limit counts whole entries, and the first may begin far before `offset`. So there may be more
    // to read.
    out.cut = reached < end as u64;
    Ok(Stored::Records(out))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use helix_raft::{Body, Entry, Index, Term};
    use helix_wal::disk::FaultyDisk;
    use helix_wal::{Durability, Payload, Record, WalOptions};

    use super::*;
    use crate::entry::{self, Command};
    use crate::partition::batch::testing::BatchBuilder;

    /// A follower's log is replaced on disk before its readers learn the new log start.
    #[test]
    fn a_read_that_the_log_start_has_overtaken_returns_no_later_records() {
        let options = WalOptions { segment_bytes: 1 << 16, ..WalOptions::default() };
        let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
        let append = |record| {
            wal.append(vec![record], Durability::PageCache, Result::unwrap);
            wal.step_until_idle();
        };
        let record = |offset: u64| {
            let payload =
                Payload::from_chunks(vec![BatchBuilder::new().base_offset(offset as i64).records(1).build()]);
            let command = Command {
                offset_count: 1,
                ..Command::without_offsets(EntryTag::Data, Offset(offset), payload)
            };
            let entry = Entry {
                index: Index(offset + 1),
                term: Term(1),
                prev_term: Term(offset.min(1)),
                body: Body::Data(command),
            };
            entry::to_record(GroupId(1), &entry, Offset(offset))
        };
        let bytes_at = |offset| {
            let wanted = Wanted { group: GroupId(1), offset, end: 2, max_bytes: 1 << 20 };
            match read(&wal, wanted, true).unwrap() {
                Stored::Records(slice) => Some(slice.bytes),
                Stored::Removed => None,
            }
        };
        append(record(0));
        append(record(1));
        assert!(bytes_at(0) > bytes_at(1));
        append(Record { kind: RecordKind::Snapshot, base_offset: Offset(1), offset_count: 0, ..record(0) });
        assert!(bytes_at(1) > Some(0));
        assert_eq!(bytes_at(0), None);
    }
}
