//! Record batches. Validation allocates almost nothing, accepted batches can be stored and read back, and a
//! search by timestamp works with every compression without allocating out of proportion.

use bytes::Bytes;
use helix_kafka::batch::stored::for_each_record;
use helix_kafka::batch::{
    Allowance, BatchError, BatchHeader, Compression, Marker, NO_TIMESTAMP, ProduceRules, Producer,
    StoredCompression, TimestampRule, ValidBatch, first_at_or_after, newest_record, thin, validate_produce,
};

use super::batches::{self, NOW_MS};
use super::cost::at_most;
use crate::support::records::expanding;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "record_batches", run, seeds };

const CORRECT_CHECKSUM: u8 = 1;
const LOG_APPEND_TIME: u8 = 2;
const OLD_PRODUCE: u8 = 4;
/// Set if the topic has its own compression: LZ4, or none if the other flag is set too.
const COMPRESS: u8 = 8;
const DECOMPRESS: u8 = 16;

const KAFKA_DEFAULT: TimestampRule =
    TimestampRule::CreateTime { before_max_ms: i64::MAX, after_max_ms: 3_600_000 };
const BASE_OFFSET: i64 = 1_000_000;
const LEADER_EPOCH: i32 = 7;
/// Bytes of the decompressors' buffers, and of the largest LZ4 blocks.
const DECOMPRESSOR_BYTES: usize = 20 << 20;
/// The time for unpacking a batch up to its limit, and for compressing it.
const UNPACKING_MS: u64 = 5000;

fn run(input: &[u8]) {
    let Some((flags, batch)) = input.split_first() else { return };
    let mut batch = batch.to_vec();
    if flags & CORRECT_CHECKSUM != 0 {
        batches::correct(&mut batch);
    }
    let timestamps = if flags & LOG_APPEND_TIME != 0 { TimestampRule::LogAppendTime } else { KAFKA_DEFAULT };
    let version = if flags & OLD_PRODUCE != 0 { 3 } else { 13 };
    let compression = match flags & (COMPRESS | DECOMPRESS) {
        0 => StoredCompression::AsProduced,
        COMPRESS => StoredCompression::Lz4,
        _ => StoredCompression::Uncompressed,
    };
    let batch = Bytes::from(batch);
    // Stored batches were validated, but perhaps by an earlier version.
    search(&batch);
    if let Some(marker) = Marker::decode(&batch) {
        assert_eq!(Marker::decode(&marker.batch(NOW_MS).chunks(0, 0).concat().into()), Some(marker));
    }
    with_rules(&batch, timestamps, version, compression);
}

/// Validates a batch with the default settings of a topic.
pub(crate) fn validate(batch: &Bytes, produce_version: i16) {
    with_rules(batch, KAFKA_DEFAULT, produce_version, StoredCompression::AsProduced);
}

fn with_rules(
    batch: &Bytes,
    timestamps: TimestampRule,
    produce_version: i16,
    compression: StoredCompression,
) {
    let rules = ProduceRules {
        max_batch_bytes: 1 << 20,
        segment_bytes: 1 << 20,
        timestamps,
        now_ms: NOW_MS,
        produce_version,
        compression,
        keyed: false,
    };
    for rules in [rules, ProduceRules { keyed: true, ..rules }] {
        // When a batch is compressed again, only the result is in memory as a whole.
        let produced = BatchHeader::parse(batch).and_then(|header| header.compression());
        let is_plain = produced.is_err()
            || produced == Ok(Compression::None)
                && Compression::None.stored_as(compression) == Compression::None;
        // For uncompressed records, only the invalid ones are remembered.
        let (bytes, cpu_ms) = if is_plain { (2 << 20, 100) } else { (DECOMPRESSOR_BYTES, UNPACKING_MS) };
        match at_most(bytes, cpu_ms, || validate_produce(batch, &rules)) {
            Ok(valid) => store(batch, &valid),
            Err(error) => assert_ne!(error.code(), 0),
        }
    }
}

/// Stores a valid batch and reads it as consumers do.
fn store(sent: &Bytes, valid: &ValidBatch) {
    let stored = Bytes::from(valid.chunks(BASE_OFFSET, LEADER_EPOCH).concat());
    assert_eq!(valid.total_bytes(), stored.len());
    let header = BatchHeader::parse(&stored).expect("a stored batch has a header");
    assert_eq!(header.total_bytes(), stored.len());
    let produced = BatchHeader::parse(sent).expect("a valid batch has a header");
    if produced.compression() == header.compression() {
        assert_eq!(stored.len(), sent.len());
    }
    assert_eq!(
        header,
        BatchHeader { base_offset: BASE_OFFSET, leader_epoch: LEADER_EPOCH, ..*valid.header() }
    );
    assert_eq!(header.checksum, crc32c::crc32c(&stored[21..]));
    assert_eq!(header.next_offset() - BASE_OFFSET, i64::from(header.record_count));
    search(&stored);
    let read = for_each_record::<BatchError>(&stored, |_| Ok(()));
    if !matches!(read, Err(BatchError::DecompressedTooLarge { .. })) {
        read.expect("a valid batch has sound records");
        readable(&stored, &header);
    }
}

/// Reads the records of a valid batch.
fn readable(stored: &Bytes, header: &BatchHeader) {
    let newest = newest_record(stored, &Allowance::full()).expect("valid records can be read");
    let newest = newest.filter(|newest| newest.timestamp_ms > NO_TIMESTAMP);
    // As in Kafka, the maximum is -1 if no record has a timestamp or if all are older than that. A search
    // then finds none of them.
    assert_eq!(newest.is_none(), header.max_timestamp_ms == NO_TIMESTAMP);
    if let Some(newest) = newest {
        assert!((BASE_OFFSET..header.next_offset()).contains(&newest.offset));
        assert_eq!(newest.timestamp_ms, header.max_timestamp_ms);
        let found = first_at_or_after(stored, header.max_timestamp_ms, 0, &Allowance::full())
            .expect("valid records can be read");
        assert_eq!(found.map(|found| found.timestamp_ms), Some(header.max_timestamp_ms));
    }
}

fn search(batch: &Bytes) {
    at_most(DECOMPRESSOR_BYTES, UNPACKING_MS, || {
        let _ = newest_record(batch, &Allowance::full());
        let _ = first_at_or_after(batch, NOW_MS + 1, 0, &Allowance::full());
    });
    compact(batch);
}

/// If the records of a batch can be read, so can every second one after the others are removed.
fn compact(batch: &Bytes) {
    let offsets = |batch: &[u8]| {
        let mut offsets = Vec::new();
        let read = for_each_record::<BatchError>(batch, |record| {
            offsets.push(record.offset);
            Ok(())
        });
        read.map(|()| offsets)
    };
    let kept: Vec<i64> = offsets(batch).unwrap_or_default().into_iter().step_by(2).collect();
    if let Ok(filtered) = at_most(DECOMPRESSOR_BYTES, UNPACKING_MS, || {
        thin::thin(batch, kept.iter().copied(), &Allowance::full())
    }) {
        assert_eq!(offsets(&filtered), Ok(kept));
    }
}

/// Every example in every mode. All of them are valid.
fn seeds() -> Vec<Vec<u8>> {
    let batches = batches::examples();
    let rules = ProduceRules {
        segment_bytes: 1 << 30,
        max_batch_bytes: 1 << 20,
        timestamps: KAFKA_DEFAULT,
        now_ms: NOW_MS,
        produce_version: 13,
        compression: StoredCompression::AsProduced,
        keyed: false,
    };
    batches.iter().for_each(|batch| drop(validate_produce(batch, &rules).expect("a valid example")));
    let producer = Producer { id: 7, epoch: 1 };
    let marker = Marker { producer, coordinator_epoch: 2, is_commit: true, number: 3, first_offset: Some(4) };
    let marker = [&[0][..], &marker.batch(NOW_MS).chunks(0, 0).concat()].concat();
    (0..32)
        .flat_map(|flags| batches.iter().map(move |batch| [&[flags][..], batch].concat()))
        .chain([marker, [&[0][..], &expanding(&["larger than the limit"], NOW_MS, 24, 0)].concat()])
        .collect()
}
