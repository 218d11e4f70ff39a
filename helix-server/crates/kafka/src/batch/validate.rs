//! Validates produced batches as Kafka does.

use std::sync::Arc;

use bytes::Bytes;

use super::inspect::check_records;
use super::recompress::recompress;
use super::schema_ids::SchemaIds;
use super::{
    Allowance, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader, CHECKSUM_FROM, Compression,
    Effort, LENGTH_OVERHEAD_BYTES, LOG_APPEND_TIME_BIT, Producer, TRANSACTIONAL_BIT, patch_prefix,
};
use crate::batch::reference::Downloaded;
use crate::batch::{ProduceRules, TimestampRule};

/// A batch that may be appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidBatch {
    header: BatchHeader,
    /// The bytes after those that [`ValidBatch::chunks`] rewrites. They are a slice of the request unless the
    /// records were recompressed.
    tail: Bytes,
    /// Whether the whole header has to be rewritten, not only the prefix.
    rewritten: bool,
    /// The CRC-32 of a long tail, which the log needs. The shard would take too long to compute it.
    tail_crc32: Option<u32>,
    /// Set if other nodes have the tail already.
    downloaded: Option<Arc<Downloaded>>,
}

/// Shorter tails are hashed together with the others of their entry.
const OWN_CRC_BYTES: usize = 64 << 10;

impl ValidBatch {
    fn new(header: BatchHeader, tail: Bytes, rewritten: bool) -> Self {
        let tail_crc32 = (tail.len() >= OWN_CRC_BYTES).then(|| crc32fast::hash(&tail));
        Self { header, tail, rewritten, tail_crc32, downloaded: None }
    }

    /// Joins the [chunks](Self::chunks) of a batch that another node has validated. `None` if they don't fit.
    pub fn from_chunks(head: &[u8], tail: Bytes) -> Option<Self> {
        let rewritten = match head.len() {
            BATCH_HEADER_BYTES => true,
            BATCH_PREFIX_BYTES => false,
            _ => return None,
        };
        let header =
            BatchHeader::parse(&[head, tail.get(..BATCH_HEADER_BYTES - head.len())?].concat()).ok()?;
        (header.total_bytes() == head.len() + tail.len()).then(|| Self::new(header, tail, rewritten))
    }

    /// The second of the [chunks](Self::chunks), which doesn't depend on the batch's offset.
    pub const fn tail(&self) -> &Bytes {
        &self.tail
    }

    pub const fn downloaded(&self) -> Option<&Arc<Downloaded>> {
        self.downloaded.as_ref()
    }

    pub fn set_downloaded(&mut self, downloaded: Downloaded) {
        debug_assert_eq!(downloaded.reference.length as usize, self.tail.len());
        self.downloaded = Some(Arc::new(downloaded));
    }

    /// A batch that the broker has made or changed. Computes its checksum.
    pub(super) fn of_broker(header: BatchHeader, records: Bytes) -> Self {
        Self::new(BatchHeader { checksum: header.compute_checksum(&records), ..header }, records, true)
    }

    /// The same records as part of a producer's transaction.
    pub fn in_transaction(self, producer: Producer) -> Self {
        let header = BatchHeader {
            attributes: self.header.attributes | TRANSACTIONAL_BIT,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence: -1,
            ..self.header
        };
        let rest_of_header = if self.rewritten { 0 } else { BATCH_HEADER_BYTES - BATCH_PREFIX_BYTES };
        Self::of_broker(header, self.tail.slice(rest_of_header..))
    }

    /// The header as it will be stored, except for base offset and leader epoch.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The size of the whole batch.
    pub fn total_bytes(&self) -> usize {
        self.header.total_bytes()
    }

    /// Adds the bytes of [`ValidBatch::chunks`] to a checksum.
    pub fn hash(&self, chunks: &[Bytes; 2], hasher: &mut crc32fast::Hasher) {
        hasher.update(&chunks[0]);
        match self.tail_crc32 {
            Some(crc32) => {
                let tail = crc32fast::Hasher::new_with_initial_len(crc32, self.tail.len() as u64);
                hasher.combine(&tail);
            }
            None => hasher.update(&chunks[1]),
        }
    }

    /// The batch with its final offset and leader epoch, as it is stored and sent. The second chunk, nearly
    /// all of the batch, is a slice of the request unless the records were recompressed.
    pub fn chunks(&self, base_offset: i64, leader_epoch: i32) -> [Bytes; 2] {
        let head = if self.rewritten {
            Bytes::copy_from_slice(&BatchHeader { base_offset, leader_epoch, ..self.header }.encode())
        } else {
            Bytes::copy_from_slice(&patch_prefix(base_offset, self.header.length, leader_epoch))
        };
        [head, self.tail.clone()]
    }
}

/// Compressed batches up to this size are validated on the calling thread, if [`Effort::Quick`] suffices.
const QUICK_COMPRESSED_BYTES: usize = 32 << 10;

/// Validates the records of one partition of a Produce request, in the same order as Kafka. This can take
/// long if the records are compressed or have to be recompressed.
pub fn validate_produce(records: &Bytes, rules: &ProduceRules) -> Result<ValidBatch, BatchError> {
    validate_fully(records, rules, [false; 2]).map(|(batch, _)| batch)
}

/// A batch with the schema ids of its keys and values, for those `sides` that need one.
pub type Checked = (ValidBatch, SchemaIds);

pub fn validate_fully(
    records: &Bytes,
    rules: &ProduceRules,
    sides: [bool; 2],
) -> Result<Checked, BatchError> {
    let is_unpacked_again = rules.keyed || is_recompressed(records, rules);
    validate(records, rules, sides, if is_unpacked_again { Effort::Full } else { Effort::Check })
}

/// Like [`validate_fully`], for threads that must not block. Returns `None` if validation would take long.
pub fn validate_quickly(
    records: &Bytes,
    rules: &ProduceRules,
    sides: [bool; 2],
) -> Option<Result<Checked, BatchError>> {
    let is_large = compression_of(records) != Compression::None && records.len() > QUICK_COMPRESSED_BYTES;
    if is_large || is_recompressed(records, rules) {
        None
    } else {
        validate_with(records, rules, sides, Effort::Quick)
    }
}

/// Like [`validate_produce`]. Returns `None` if the batch needs more effort.
pub fn validate_with(
    records: &Bytes,
    rules: &ProduceRules,
    sides: [bool; 2],
    effort: Effort,
) -> Option<Result<Checked, BatchError>> {
    Some(validate(records, rules, sides, effort))
        .filter(|it| !matches!(it, Err(BatchError::DecompressedTooLarge { .. })))
}

fn compression_of(records: &[u8]) -> Compression {
    BatchHeader::parse(records).and_then(|header| header.compression()).unwrap_or(Compression::None)
}

fn is_recompressed(records: &[u8], rules: &ProduceRules) -> bool {
    let produced = compression_of(records);
    produced.stored_as(rules.compression) != produced
}

fn validate(
    records: &Bytes,
    rules: &ProduceRules,
    sides: [bool; 2],
    effort: Effort,
) -> Result<Checked, BatchError> {
    let header = check_framing(records)?;
    if header.base_offset != 0 {
        return Err(BatchError::BaseOffset { base_offset: header.base_offset });
    }
    if header.total_bytes() > rules.max_batch_bytes {
        return Err(BatchError::TooLarge { bytes: header.total_bytes(), limit: rules.max_batch_bytes });
    }
    let computed = crc32c::crc32c(&records[CHECKSUM_FROM..]);
    if computed != header.checksum {
        return Err(BatchError::Checksum { stored: header.checksum, computed });
    }
    check_header(&header)?;
    let compression = header.compression()?;
    if compression == Compression::Zstd && rules.produce_version < 7 {
        return Err(BatchError::ZstdTooOld);
    }
    let (allowance, mut ids) = (Allowance::new(effort), SchemaIds::of_sides(sides));
    let stored = stored_header(&header, check_records(&header, records, rules, &allowance, &mut ids)?, rules);
    if compression.stored_as(rules.compression) != compression {
        return recompressed(&stored, recompress(records, rules, &allowance)?, rules)
            .map(|batch| (batch, ids));
    }
    check_segment(&stored, rules)?;
    let batch = if stored == header {
        ValidBatch::new(header, records.slice(BATCH_PREFIX_BYTES..), false)
    } else {
        let checksum = stored.compute_checksum(&records[BATCH_HEADER_BYTES..]);
        let header = BatchHeader { checksum, ..stored };
        ValidBatch::new(header, records.slice(BATCH_HEADER_BYTES..), true)
    };
    Ok((batch, ids))
}

fn check_segment(stored: &BatchHeader, rules: &ProduceRules) -> Result<(), BatchError> {
    let bytes = stored.total_bytes();
    let fits = bytes <= rules.segment_bytes;
    if fits { Ok(()) } else { Err(BatchError::LargerThanSegment { bytes, limit: rules.segment_bytes }) }
}

fn recompressed(header: &BatchHeader, tail: Bytes, rules: &ProduceRules) -> Result<ValidBatch, BatchError> {
    let target = header.compression()?.stored_as(rules.compression);
    let header = BatchHeader {
        length: (BATCH_HEADER_BYTES - LENGTH_OVERHEAD_BYTES + tail.len()) as i32,
        attributes: header.attributes_with(target),
        ..*header
    };
    check_segment(&header, rules)?;
    Ok(ValidBatch::of_broker(header, tail))
}

fn check_framing(records: &Bytes) -> Result<BatchHeader, BatchError> {
    if records.is_empty() {
        return Err(BatchError::Empty);
    }
    let header = BatchHeader::parse(records)?;
    let needed = header.total_bytes();
    match records.len() {
        available if available < needed => Err(BatchError::Truncated { needed, available }),
        available if available > needed => Err(BatchError::NotAlone { trailing: available - needed }),
        _ => Ok(header),
    }
}

fn check_header(header: &BatchHeader) -> Result<(), BatchError> {
    let &BatchHeader { record_count, last_offset_delta, producer_id, producer_epoch, base_sequence, .. } =
        header;
    if record_count <= 0 || last_offset_delta != record_count - 1 {
        return Err(BatchError::Count { count: record_count, last_offset_delta });
    }
    if header.is_control() {
        return Err(BatchError::Control);
    }
    if header.has_log_append_time() {
        return Err(BatchError::TimestampType);
    }
    if header.has_producer_id() && (producer_epoch < 0 || base_sequence < 0) {
        return Err(BatchError::Producer { producer_id, epoch: producer_epoch, sequence: base_sequence });
    }
    if header.is_transactional() && !header.has_producer_id() {
        return Err(BatchError::TransactionalWithoutProducer);
    }
    Ok(())
}

/// The header to store. The broker determines the maximum timestamp, not the producer.
fn stored_header(header: &BatchHeader, max_timestamp_ms: i64, rules: &ProduceRules) -> BatchHeader {
    match rules.timestamps {
        TimestampRule::CreateTime { .. } => BatchHeader { max_timestamp_ms, ..*header },
        TimestampRule::LogAppendTime => BatchHeader {
            max_timestamp_ms: rules.now_ms,
            attributes: header.attributes | LOG_APPEND_TIME_BIT,
            ..*header
        },
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::error::ResponseError;
    use proptest::prelude::*;

    use super::super::error::RecordFault;
    use super::super::testing::{
        ALL_COMPRESSIONS, BatchBuilder, SnappyFraming, claiming_max_timestamp, with_checksum,
    };
    use super::super::{BatchHeader, Compression};
    use super::{BatchError, ProduceRules, TimestampRule, validate_produce};
    use crate::batch::StoredCompression;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn rules() -> ProduceRules {
        ProduceRules {
            segment_bytes: 1 << 30,
            max_batch_bytes: 1 << 20,
            timestamps: TimestampRule::CreateTime { before_max_ms: 1000, after_max_ms: 500 },
            now_ms: NOW_MS,
            produce_version: 9,
            compression: StoredCompression::AsProduced,
            keyed: false,
        }
    }

    #[test]
    fn the_checksum_of_a_long_tail_is_combined_with_that_of_its_head() {
        for value_bytes in [10, 2 * super::OWN_CRC_BYTES] {
            let records = good().record_value_bytes(value_bytes).build();
            let batch = validate_produce(&records, &rules()).unwrap();
            assert_eq!(batch.tail_crc32.is_some(), value_bytes > 10);
            let chunks = batch.chunks(7, 3);
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(b"an earlier batch");
            batch.hash(&chunks, &mut hasher);
            let whole = [&b"an earlier batch"[..], &chunks[0], &chunks[1]].concat();
            assert_eq!(hasher.finalize(), crc32fast::hash(&whole));
        }
    }

    fn good() -> BatchBuilder {
        BatchBuilder::new().timestamps_ms(&[NOW_MS, NOW_MS + 1])
    }

    fn refusal(records: &Bytes) -> ResponseError {
        validate_produce(records, &rules()).expect_err("refused").kafka_error()
    }

    /// A valid batch with `bytes` written at `at` and a correct checksum.
    fn patched(at: usize, bytes: &[u8]) -> Bytes {
        let mut batch = good().build().to_vec();
        batch[at..at + bytes.len()].copy_from_slice(bytes);
        with_checksum(batch)
    }

    #[test]
    fn only_the_prefix_of_a_valid_batch_changes() {
        let sent = good().producer(9, 2, 40).build();
        let valid = validate_produce(&sent, &rules()).expect("good");
        let [head, tail] = valid.chunks(1234, 8);
        assert_eq!(tail.as_ptr(), sent[16..].as_ptr(), "the tail is a slice of the request");
        let stored = Bytes::from([head, tail].concat());
        assert_eq!(stored[16..], sent[16..]);
        let header = BatchHeader::parse(&stored).expect("parses");
        assert_eq!((header.base_offset, header.leader_epoch), (1234, 8));
        assert_eq!(header.compute_checksum(&stored[61..]), header.checksum);
    }

    #[test]
    fn framing_is_refused_as_kafka_does() {
        let sent = good().build();
        assert_eq!(refusal(&Bytes::new()), ResponseError::InvalidRecord);
        assert_eq!(refusal(&sent.slice(..sent.len() - 1)), ResponseError::InvalidRecord);
        assert_eq!(refusal(&Bytes::from([&sent[..], &sent[..]].concat())), ResponseError::InvalidRecord);
        assert_eq!(refusal(&patched(16, &[1])), ResponseError::InvalidRecord);
        assert_eq!(refusal(&patched(16, &[9])), ResponseError::CorruptMessage);
        assert_eq!(refusal(&patched(8, &3_i32.to_be_bytes())), ResponseError::CorruptMessage);
        assert_eq!(refusal(&patched(0, &7_i64.to_be_bytes())), ResponseError::InvalidRecord);
        let mut damaged = sent.to_vec();
        *damaged.last_mut().expect("not empty") ^= 1;
        assert_eq!(refusal(&damaged.into()), ResponseError::CorruptMessage);
        let small = ProduceRules { max_batch_bytes: sent.len() - 1, ..rules() };
        let error = validate_produce(&sent, &small).expect_err("too large");
        assert_eq!(error.kafka_error(), ResponseError::MessageTooLarge);
    }

    #[test]
    fn headers_are_refused_as_kafka_does() {
        let attributes = |bits: i16| refusal(&patched(21, &bits.to_be_bytes()));
        assert_eq!(attributes(0x20), ResponseError::InvalidRecord, "control");
        assert_eq!(attributes(0x10), ResponseError::InvalidRecord, "transactional without producer id");
        assert_eq!(attributes(0x08), ResponseError::InvalidTimestamp, "log append time");
        assert_eq!(attributes(0x05), ResponseError::UnsupportedCompressionType, "unknown compression");
        assert_eq!(refusal(&patched(23, &5_i32.to_be_bytes())), ResponseError::InvalidRecord, "offset delta");
        assert_eq!(refusal(&patched(57, &0_i32.to_be_bytes())), ResponseError::InvalidRecord, "record count");
        assert_eq!(
            refusal(&patched(43, &7_i64.to_be_bytes())),
            ResponseError::InvalidRecord,
            "pid, no sequence"
        );
    }

    #[test]
    fn transactional_batches_are_reported() {
        let sent = good().producer(9, 2, 40).transactional().build();
        assert!(validate_produce(&sent, &rules()).expect("good").header().is_transactional());
    }

    #[test]
    fn zstd_needs_version_7() {
        let sent = good().compression(Compression::Zstd, SnappyFraming::Raw).build();
        validate_produce(&sent, &ProduceRules { produce_version: 7, ..rules() }).expect("allowed");
        let error =
            validate_produce(&sent, &ProduceRules { produce_version: 6, ..rules() }).expect_err("too old");
        assert_eq!(error.kafka_error(), ResponseError::UnsupportedCompressionType);
    }

    #[test]
    fn a_compacted_topic_requires_keys() {
        for compression in [Compression::None, Compression::Snappy] {
            for kept in [StoredCompression::AsProduced, StoredCompression::Zstd(1)] {
                let rules = ProduceRules { keyed: true, compression: kept, ..rules() };
                let sent = || {
                    good()
                        .records(2)
                        .timestamps_ms(&[NOW_MS, NOW_MS])
                        .compression(compression, SnappyFraming::Raw)
                };
                validate_produce(&sent().keyed().build(), &rules).expect("an empty key counts");
                let refused = validate_produce(&sent().build(), &rules).expect_err("refused");
                assert_eq!(faults(&refused), [(0, "it has no key"), (1, "it has no key")]);
                assert_eq!(refused.kafka_error(), ResponseError::InvalidRecord);
                validate_produce(&sent().build(), &ProduceRules { keyed: false, ..rules })
                    .expect("other topics need no keys");
            }
        }
    }

    #[test]
    fn timestamps_have_limits_on_both_sides() {
        for compression in [Compression::None, Compression::Lz4] {
            let check = |ms: i64| {
                let sent =
                    BatchBuilder::new().timestamps_ms(&[ms]).compression(compression, SnappyFraming::Raw);
                validate_produce(&sent.build(), &rules()).map_err(|error| error.kafka_error()).err()
            };
            assert_eq!(check(NOW_MS - 1000), None);
            assert_eq!(check(NOW_MS + 500), None);
            assert_eq!(check(-1), None, "no timestamp is always fine");
            assert_eq!(check(NOW_MS - 1001), Some(ResponseError::InvalidTimestamp));
            assert_eq!(check(NOW_MS + 501), Some(ResponseError::InvalidTimestamp));
            assert_eq!(check(i64::MIN), Some(ResponseError::InvalidTimestamp));
            assert_eq!(check(i64::MAX), Some(ResponseError::InvalidTimestamp));
        }
    }

    #[test]
    fn a_wrong_maximum_timestamp_is_corrected() {
        for (compression, framing) in ALL_COMPRESSIONS {
            for claimed_ms in [-1, 5, NOW_MS, NOW_MS + 9] {
                let sent =
                    claiming_max_timestamp(&good().compression(compression, framing).build(), claimed_ms);
                let valid = validate_produce(&sent, &rules()).expect("the records are good");
                assert_eq!(valid.header().max_timestamp_ms, NOW_MS + 1, "{compression:?}");
                let stored = valid.chunks(0, 0).concat();
                assert_eq!(crc32c::crc32c(&stored[21..]), valid.header().checksum);
                assert_eq!(stored[61..], sent[61..], "the records are unchanged");
            }
        }
    }

    /// The invalid records, each with the start of its reason.
    fn faults(refused: &BatchError) -> Vec<(i32, &'static str)> {
        let BatchError::Invalid(records) = refused else { panic!("another error: {refused}") };
        let reason = |fault| match fault {
            RecordFault::WithoutKey => "it has no key",
            RecordFault::Timestamp { .. } => "its timestamp",
        };
        records.all().iter().map(|record| (record.ordinal, reason(record.fault))).collect()
    }

    #[test]
    fn every_invalid_record_is_reported() {
        for (compression, framing) in ALL_COMPRESSIONS {
            for kept in [StoredCompression::AsProduced, StoredCompression::Zstd(1)] {
                let rules = ProduceRules { compression: kept, ..rules() };
                let times = [NOW_MS, 5, NOW_MS + 1, -1, i64::MAX / 2];
                let sent =
                    BatchBuilder::new().timestamps_ms(&times).compression(compression, framing).build();
                let refused = validate_produce(&sent, &rules).expect_err("refused");
                assert_eq!(faults(&refused), [(1, "its timestamp"), (4, "its timestamp")]);
                assert_eq!(refused.kafka_error(), ResponseError::InvalidTimestamp);
                let keyed = ProduceRules { keyed: true, ..rules };
                let refused = validate_produce(&sent, &keyed).expect_err("refused");
                assert_eq!(faults(&refused).len(), 5);
                assert_eq!(refused.kafka_error(), ResponseError::InvalidRecord);
            }
        }
    }

    #[test]
    fn too_many_invalid_records_are_not_listed() {
        let sent = BatchBuilder::new().timestamps_ms(&[5; 10_001]).record_value_bytes(0).build();
        let refused = validate_produce(&sent, &rules()).expect_err("refused");
        assert_eq!(faults(&refused), []);
        assert!(refused.to_string().starts_with("10001 records of the batch are invalid"), "{refused}");
    }

    #[test]
    fn log_append_time_rewrites_only_the_header() {
        let sent = BatchBuilder::new().timestamps_ms(&[1, 2]).build();
        let rules = ProduceRules { timestamps: TimestampRule::LogAppendTime, ..rules() };
        let valid = validate_produce(&sent, &rules).expect("producer timestamps do not matter");
        let [head, tail] = valid.chunks(50, 3);
        assert_eq!(tail.as_ptr(), sent[61..].as_ptr(), "the records are a slice of the request");
        let stored = [head, tail].concat();
        let header = BatchHeader::parse(&stored).expect("parses");
        assert!(header.has_log_append_time());
        assert_eq!((header.max_timestamp_ms, header.base_offset, header.leader_epoch), (NOW_MS, 50, 3));
        assert_eq!(crc32c::crc32c(&stored[21..]), header.checksum);
    }

    proptest! {
        #[test]
        fn one_damaged_byte_is_detected(at in any::<prop::sample::Index>(), flip in 1_u8..=255) {
            let sent = good().producer(9, 2, 40).build();
            let mut bytes = sent.to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            let result = validate_produce(&bytes.into(), &rules());
            // The leader epoch is the only field without a check: the broker overwrites it.
            prop_assert_eq!(result.is_ok(), (12..16).contains(&at));
        }

        #[test]
        fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut bytes = bytes;
            let _ = validate_produce(&bytes.clone().into(), &rules());
            if bytes.len() >= 61 {
                let length = bytes.len() as i32 - 12;
                bytes[..8].fill(0);
                bytes[8..12].copy_from_slice(&length.to_be_bytes());
                bytes[16] = 2;
                let _ = validate_produce(&with_checksum(bytes), &rules());
            }
        }
    }

    #[test]
    fn a_batch_above_the_limit_of_readers_is_checked_to_its_end() {
        let large = |count| {
            let record = good().records(1).keyed().record_value_bytes(129 << 20).build();
            let builder =
                good().timestamps_ms(&vec![NOW_MS; count]).compression(Compression::Zstd, SnappyFraming::Raw);
            builder.around(&record[61..])
        };
        let sound = large(1);
        validate_produce(&sound, &rules()).expect("consumers can read it");
        let compacted = validate_produce(&sound, &ProduceRules { keyed: true, ..rules() });
        assert_eq!(compacted, Err(BatchError::DecompressedTooLarge { limit: 128 << 20 }));
        assert_eq!(refusal(&large(2)), ResponseError::InvalidRecord);
    }
}
