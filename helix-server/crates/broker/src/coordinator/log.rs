//! Encodes a coordinator's log as record batches in Kafka's format, so that tools for Kafka's internal topics
//! can read it.

use bytes::{Bytes, BytesMut};
use helix_kafka::batch::codec::{FetchedBatch, committed_batches};
use helix_kafka::batch::stored::{Visited, for_each_within};
use helix_kafka::batch::{
    BatchError, ProduceRules, StoredCompression, TimestampRule, ValidBatch, validate_produce,
};
use helix_replication::partition::append::request::{AppendError, Role};
use helix_replication::partition::reader::slices::Slice;
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

use super::machine::{LogRecord, ReplayError, WriteError};

/// Largest batch. An entry gathers batches up to `helix.batch.max.bytes`; a larger batch gets an entry of its
/// own.
pub(super) const MAX_BATCH_BYTES: usize = 16 << 20;
/// A Produce version with today's rules for batches.
const PRODUCE_VERSION: i16 = 13;
/// The key of a marker that commits: version 0, type 1.
const COMMIT_KEY: &[u8] = &[0, 0, 0, 1];

/// What a log holds at one offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Logged {
    Record(LogRecord),
    /// A record in the transaction of this producer.
    Pending(i64, LogRecord),
    Marker {
        producer_id: i64,
        is_commit: bool,
    },
}

impl Logged {
    /// What a write has added to the log.
    pub(super) fn of_write(records: Vec<LogRecord>, role: Role) -> Vec<Self> {
        match role {
            Role::Plain | Role::Ending => records.into_iter().map(Self::Record).collect(),
            Role::Permitted(it) => {
                records.into_iter().map(|record| Self::Pending(it.producer.id, record)).collect()
            }
            Role::Marker(it) => vec![Self::Marker { producer_id: it.producer.id, is_commit: it.is_commit }],
        }
    }
}

/// Encodes a write as one batch.
///
/// # Errors
/// If the batch would be too large.
pub(super) fn batch_of_write(
    records: &[LogRecord],
    role: Role,
    now_ms: i64,
) -> Result<ValidBatch, WriteError> {
    match role {
        Role::Plain | Role::Ending => to_batch(records, now_ms),
        Role::Permitted(permission) => Ok(to_batch(records, now_ms)?.in_transaction(permission.producer)),
        Role::Marker(marker) => Ok(marker.batch(now_ms)),
    }
}

/// Encodes records as one batch.
///
/// # Errors
/// If the batch would be too large.
pub(super) fn to_batch(records: &[LogRecord], now_ms: i64) -> Result<ValidBatch, WriteError> {
    let records: Vec<Record> =
        (0..).zip(records).map(|(offset, record)| to_record(offset, record, now_ms)).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let encoded = RecordBatchEncoder::encode(&mut bytes, &records, &options);
    if encoded.is_err() || bytes.len() > MAX_BATCH_BYTES {
        return Err(WriteError::TooLarge { bytes: bytes.len(), limit: MAX_BATCH_BYTES });
    }
    let rules = ProduceRules {
        max_batch_bytes: MAX_BATCH_BYTES,
        segment_bytes: MAX_BATCH_BYTES,
        timestamps: TimestampRule::CreateTime { before_max_ms: i64::MAX, after_max_ms: i64::MAX },
        now_ms,
        produce_version: PRODUCE_VERSION,
        compression: StoredCompression::AsProduced,
        keyed: false,
    };
    validate_produce(&bytes.freeze(), &rules).map_err(|error| AppendError::Batch(error).into())
}

fn to_record(offset: i64, record: &LogRecord, now_ms: i64) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset,
        // The encoder batches only records with consecutive sequences. Only the first is written, and it is
        // `NO_SEQUENCE`.
        sequence: NO_SEQUENCE.wrapping_add(offset as i32),
        timestamp: now_ms,
        key: Some(record.key.clone()),
        value: record.value.clone(),
        headers: kafka_protocol::indexmap::IndexMap::new(),
    }
}

/// Decodes whole batches into records with their offsets.
///
/// # Errors
/// If the bytes are not batches that [`batch_of_write`] could have written.
fn from_batches(mut bytes: Bytes, at: i64) -> Result<Vec<(i64, Logged)>, ReplayError> {
    let unreadable = |reason: String| ReplayError { offset: at, reason };
    let sets = RecordBatchDecoder::decode_all(&mut bytes).map_err(|error| unreadable(error.to_string()))?;
    let records = sets.into_iter().flat_map(|set| set.records);
    let decoded = records.map(|record| {
        let key = record.key.ok_or_else(|| unreadable("the record has no key".to_owned()))?;
        let (producer_id, value) = (record.producer_id, record.value);
        let logged = match (record.control, record.transactional) {
            (true, _) => Logged::Marker { producer_id, is_commit: key == COMMIT_KEY },
            (false, true) => Logged::Pending(producer_id, LogRecord { key, value }),
            (false, false) => Logged::Record(LogRecord { key, value }),
        };
        Ok((record.offset, logged))
    });
    decoded.collect()
}

/// One read of the log.
pub(super) struct Read {
    pub(super) records: Vec<(i64, Logged)>,
    /// The offset at which to go on.
    pub(super) next: i64,
}

/// Decodes what was read at an offset; `None` if that is nothing.
pub(super) fn from_slice(slice: Slice, at: i64) -> Result<Option<Read>, ReplayError> {
    // Compaction may have removed the last records of a batch. A read at their offsets would return it again.
    let Some(next) = slice.headers().last().map(|batch| batch.next_offset()) else { return Ok(None) };
    Ok(Some(Read { records: from_batches(slice.into_bytes(), at)?, next }))
}

/// Visits records that any producer may have written, while `visit` returns true. Those of transactions, and
/// what can't be read, come with an empty key. Returns the offset at which to go on.
pub(super) fn visit_foreign(slice: Slice, at: i64, mut visit: impl FnMut(&LogRecord) -> bool) -> i64 {
    let next = slice.headers().last().map_or(at.saturating_add(1), |batch| batch.next_offset());
    let mut goes_on = true;
    let mut pass = |key: &[u8], value: Option<&[u8]>| {
        goes_on = goes_on
            && visit(&LogRecord {
                key: Bytes::copy_from_slice(key),
                value: value.map(Bytes::copy_from_slice),
            });
    };
    for batch in committed_batches(slice.into_bytes(), Vec::new()).flatten().filter(FetchedBatch::has_records)
    {
        let read = for_each_within::<BatchError>(&batch.bytes, MAX_BATCH_BYTES, |visited| {
            match visited {
                Visited::Whole(record) if record.offset < at => {}
                Visited::Whole(record) if !batch.header.is_transactional() => {
                    pass(record.key.unwrap_or_default(), record.value);
                }
                _ => pass(b"", Some(b"")),
            }
            Ok(())
        });
        if read.is_err() {
            pass(b"", Some(b""));
        }
    }
    next
}
#[cfg(test)]
mod tests {
    use helix_kafka::batch::{Allowance, Marker, Producer, thin};
    use helix_replication::partition::transactions::Permission;

    use super::*;

    fn record(key: &'static str, value: Option<&'static str>) -> LogRecord {
        let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
        LogRecord { key: bytes(key), value: value.map(bytes) }
    }

    #[test]
    fn records_are_decoded_at_their_offsets() {
        let records = vec![record("a", Some("1")), record("b", None)];
        let producer = Producer { id: 9, epoch: 1 };
        let permitted = Role::Permitted(Permission { producer, number: 1, starts_at_zero: false });
        let marker = |is_commit| {
            Role::Marker(Marker { producer, coordinator_epoch: 0, is_commit, number: 1, first_offset: None })
        };
        for role in [Role::Plain, permitted, marker(true), marker(false)] {
            let batch = batch_of_write(&records, role, 1_700_000_000_000).expect("small");
            let read = from_batches(batch.chunks(40, 3).concat().into(), 40).expect("just written");
            assert_eq!(read, (40..).zip(Logged::of_write(records.clone(), role)).collect::<Vec<_>>());
        }
    }

    #[test]
    fn reading_goes_on_after_a_batch_that_has_lost_its_last_records() {
        let batch =
            to_batch(&[record("a", Some("1")), record("b", None), record("c", None)], 0).expect("small");
        let filtered = thin::thin(&batch.chunks(40, 3).concat(), [40].into_iter(), &Allowance::full())
            .expect("just written");
        let slice = Slice { bytes: filtered.len(), chunks: vec![filtered], cut: true };
        let read = from_slice(slice, 40).expect("valid").expect("a batch");
        assert_eq!((read.records, read.next), (vec![(40, Logged::Record(record("a", Some("1"))))], 43));
    }

    #[test]
    fn undecodable_bytes_give_an_error_with_the_offset() {
        let error = from_batches(Bytes::from_static(b"not a batch at all, but long enough for one"), 7);
        assert_eq!(error.expect_err("refused").offset, 7);
    }

    #[test]
    fn a_write_that_is_too_large_is_refused() {
        let large = LogRecord { key: Bytes::from_static(b"k"), value: Some(vec![0; MAX_BATCH_BYTES].into()) };
        assert!(matches!(to_batch(&[large], 0), Err(WriteError::TooLarge { .. })));
    }
}
