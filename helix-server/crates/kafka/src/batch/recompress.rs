//! Recompresses the records of a batch, for topics whose `compression.type` is not the producer's.
//!
//! Memory holds no whole record, nor more compressed data than the largest batch.

use bytes::Bytes;

use super::compression::{Encoder, Limited};
use super::stream::RecordStream;
use super::{Allowance, BATCH_HEADER_BYTES, BatchError, ProduceRules};

/// The records of a checked batch in the compression of their topic.
pub(super) fn recompress(
    batch: &[u8],
    rules: &ProduceRules,
    allowance: &Allowance,
) -> Result<Bytes, BatchError> {
    let limit = rules.max_batch_bytes;
    // Writing to memory fails only at the limit.
    let failed = |_| BatchError::TooLarge { bytes: limit + 1, limit };
    let output = Limited { bytes: Vec::new(), limit_bytes: limit.saturating_sub(BATCH_HEADER_BYTES) };
    let mut output = Encoder::new(rules.compression, output).map_err(failed)?;
    let mut records = RecordStream::open(batch, allowance)?;
    while records.next()?.is_some() {
        records.copy(|part| output.write_all(part).map_err(failed))?;
    }
    Ok(output.finish().map_err(failed)?.bytes.into())
}

#[cfg(test)]
mod tests {
    use super::super::testing::{
        ALL_COMPRESSIONS, BatchBuilder, SnappyFraming, lenient_rules as rules, with_checksum,
    };
    use super::super::{
        BatchHeader, Effort, decompress, decompressor_bytes, validate_produce, validate_quickly,
    };
    use super::*;
    use crate::batch::{Compression, StoredCompression};

    const TARGETS: [StoredCompression; 5] = [
        StoredCompression::Uncompressed,
        StoredCompression::Gzip(6),
        StoredCompression::Snappy,
        StoredCompression::Lz4,
        StoredCompression::Zstd(3),
    ];

    fn stored(batch: &Bytes, rules: &ProduceRules) -> Bytes {
        validate_produce(batch, rules).expect("valid").chunks(0, 3).concat().into()
    }

    /// The uncompressed records.
    fn plain(batch: &Bytes) -> Vec<u8> {
        let header = BatchHeader::parse(batch).expect("a header");
        let records = &batch[BATCH_HEADER_BYTES..header.total_bytes()];
        let mut out = Vec::new();
        decompress::open(header.compression().expect("known"), records, Effort::Full)
            .expect("opens")
            .0
            .read_to_end(&mut out)
            .expect("decompresses");
        out
    }

    #[test]
    fn every_compression_converts_to_every_other() {
        for (source, framing) in ALL_COMPRESSIONS {
            // Large enough for several blocks of snappy and LZ4.
            let sent = BatchBuilder::new()
                .producer(9, 2, 40)
                .record_value_bytes(30_000)
                .timestamps_ms(&[50, 70, 60, 80, 10])
                .compression(source, framing)
                .build();
            for target in TARGETS {
                let kept = stored(&sent, &rules(target));
                let header = BatchHeader::parse(&kept).expect("a header");
                assert_eq!(header.compression().expect("known"), source.stored_as(target));
                assert_eq!(plain(&kept), plain(&sent), "{source:?} {target:?}");
                assert_eq!(header.total_bytes(), kept.len());
                assert_eq!(header.checksum, crc32c::crc32c(&kept[21..]));
                let sent = BatchHeader::parse(&sent).expect("a header");
                let numbers = |h: &BatchHeader| {
                    (h.producer_id, h.producer_epoch, h.base_sequence, h.record_count, h.max_timestamp_ms)
                };
                assert_eq!(numbers(&header), numbers(&sent));
            }
        }
    }

    #[test]
    fn records_in_the_topics_compression_are_kept_as_produced() {
        let sent = BatchBuilder::new().records(3).compression(Compression::Gzip, SnappyFraming::Raw).build();
        for kept in [StoredCompression::AsProduced, StoredCompression::Gzip(9)] {
            assert_eq!(stored(&sent, &rules(kept))[16..], sent[16..]);
            assert!(validate_quickly(&sent, &rules(kept), [false; 2]).is_some());
        }
        assert!(validate_quickly(&sent, &rules(StoredCompression::Zstd(1)), [false; 2]).is_none());
        let large = BatchBuilder::new()
            .record_value_bytes(1 << 20)
            .compression(Compression::Zstd, SnappyFraming::Raw)
            .build();
        assert!(large.len() < 1000, "a few bytes decompress to many");
        assert!(validate_quickly(&large, &rules(StoredCompression::AsProduced), [false; 2]).is_none());
    }

    #[test]
    fn a_batch_that_grows_too_large_is_refused() {
        let sent = BatchBuilder::new()
            .record_value_bytes(5000)
            .compression(Compression::Zstd, SnappyFraming::Raw)
            .build();
        let small = ProduceRules { max_batch_bytes: 1000, ..rules(StoredCompression::Uncompressed) };
        let refused = validate_produce(&sent, &small).expect_err("too large");
        assert!(matches!(refused, BatchError::TooLarge { bytes: 1001, limit: 1000 }), "{refused}");
        let whole = plain(&sent).len() + BATCH_HEADER_BYTES;
        let fits = ProduceRules { max_batch_bytes: whole, ..small };
        assert_eq!(stored(&sent, &fits).len(), whole);
        validate_produce(&sent, &ProduceRules { max_batch_bytes: whole - 1, ..small }).expect_err("one less");
    }

    #[test]
    fn malformed_records_are_refused() {
        let sent = BatchBuilder::new().records(2).build();
        let with_count = |count: i32| {
            let mut batch = sent.to_vec();
            batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
            batch[57..61].copy_from_slice(&count.to_be_bytes());
            with_checksum(batch)
        };
        let refusal = |batch: &Bytes| {
            validate_produce(batch, &rules(StoredCompression::Gzip(1))).expect_err("refused").to_string()
        };
        assert!(refusal(&with_count(1)).contains("bytes follow"));
        assert!(matches!(
            validate_produce(&with_count(3), &rules(StoredCompression::Gzip(1))),
            Err(BatchError::Record { ordinal: 2, .. })
        ));
        let mut batch = sent.to_vec();
        batch[BATCH_HEADER_BYTES] = 0x7f; // a record of -64 bytes
        assert!(refusal(&with_checksum(batch)).contains("negative length"));
    }

    #[test]
    fn the_highest_level_of_zstd_has_a_small_window() {
        let kept = stored(&BatchBuilder::new().build(), &rules(StoredCompression::Zstd(22)));
        assert!(decompressor_bytes(&kept) < 3 << 20);
    }
}
