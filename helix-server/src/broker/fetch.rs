//! Reads committed records: from the memory tail first, else from the WAL, and never past the high watermark.

use std::sync::Arc;

use helix_raft::planted;
use helix_wal::{ReadError, ReadLimit, RecordKind, Wal};
use thiserror::Error;

use super::Broker;
use crate::entry::EntryTag;
use crate::entry::ToWal;
use crate::partition::slices::{self, Slice};
use crate::partition::view::PartitionView;

/// The most entries read from the WAL at a time. The byte limit ends most reads earlier.
const MAX_RECORDS_PER_READ: usize = 4096;

/// Why stored records could not be read.
#[derive(Debug, Error)]
pub enum FetchError {
    /// The WAL could not read them.
    #[error("stored records of group {group} cannot be read: {source}")]
    Wal {
        /// The partition's group.
        group: helix_raft::GroupId,
        /// The WAL's error.
        source: ReadError,
    },
    /// The node is stopping.
    #[error("the read was cancelled because the node is stopping")]
    Stopping,
}

/// Reads committed batches, starting with the one that contains `offset`, up to `max_bytes`. With
/// `at_least_one`, the result has at least one whole batch, if there is one below the high watermark.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn read(
    broker: &Broker,
    view: &Arc<PartitionView>,
    offset: i64,
    max_bytes: usize,
    at_least_one: bool,
) -> Result<Slice, FetchError> {
    let high_watermark = view.high_watermark();
    let nothing_fits = max_bytes == 0 && !at_least_one;
    if offset >= high_watermark || nothing_fits {
        return Ok(Slice { cut: offset < high_watermark, ..Slice::default() });
    }
    if let Some(slice) = view.read_tail(offset, max_bytes, at_least_one) {
        return Ok(slice.gathered());
    }
    let (wal, group) = (broker.wal().clone(), view.group);
    let read = broker
        .env()
        .spawn_blocking(move || {
            read_wal(&wal, group, offset, high_watermark, max_bytes, at_least_one).map(Slice::gathered)
        })
        .await
        .map_err(|_| FetchError::Stopping)?;
    if let Err(FetchError::Wal { source, .. }) = &read {
        broker.repairs().report_failed_read(source);
    }
    read
}

/// The same from memory alone, and never more than `max_bytes`.
pub(crate) fn read_tail(view: &PartitionView, offset: i64, max_bytes: usize) -> Slice {
    let is_behind = offset < view.high_watermark();
    let found = is_behind.then(|| view.read_tail(offset, max_bytes, false)).flatten();
    found.map_or_else(|| Slice { cut: is_behind, ..Slice::default() }, Slice::gathered)
}

fn read_wal(
    wal: &Wal,
    group: helix_raft::GroupId,
    offset: i64,
    high_watermark: i64,
    max_bytes: usize,
    at_least_one: bool,
) -> Result<Slice, FetchError> {
    let failed = |source| FetchError::Wal { group, source };
    let wal_group = group.to_wal();
    let mut out = Slice::default();
    let Some(first) = wal.index_at_offset(wal_group, helix_wal::Offset(offset as u64)).map_err(failed)?
    else {
        return Ok(out);
    };
    let limit = ReadLimit { max_bytes: max_bytes as u64, max_records: MAX_RECORDS_PER_READ };
    let mut reached = 0;
    let read = match wal.read_some(wal_group, first, limit) {
        // The log now begins after this entry. The next fetch gets the error.
        Err(ReadError::BelowStart { .. }) => return Ok(out),
        read => read.map_err(failed)?,
    };
    for stored in read {
        let record = stored.record;
        let end = record.next_offset().0;
        if end > high_watermark as u64 {
            return Ok(out);
        }
        let data = matches!(record.kind, RecordKind::Entry { tag } if tag == EntryTag::Data as u8);
        // The log now begins after `offset`. Later records must not be returned as if they were the requested
        // ones.
        if data
            && out.bytes == 0
            && record.base_offset.0 > offset as u64
            && !planted("later-records-returned")
        {
            return Ok(out);
        }
        if data && !slices::take_batches(&record.payload, offset, max_bytes, at_least_one, &mut out) {
            return Ok(out);
        }
        reached = end;
    }
    // The WAL's limit counts whole entries, and the first may begin far before `offset`. So there may be more
    // to read.
    out.cut = reached < high_watermark as u64;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use helix_raft::{Body, Entry, GroupId, Index, Term};
    use helix_wal::disk::FaultyDisk;
    use helix_wal::{Durability, Offset, Payload, Record, WalOptions};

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
        let bytes_at = |offset| read_wal(&wal, GroupId(1), offset, 2, 1 << 20, true).unwrap().bytes;
        append(record(0));
        append(record(1));
        assert!(bytes_at(0) > bytes_at(1));
        append(Record { kind: RecordKind::Snapshot, base_offset: Offset(1), offset_count: 0, ..record(0) });
        assert!(bytes_at(1) > 0);
        assert_eq!(bytes_at(0), 0);
    }
}
