//! Recompresses the records of a batch, for topics whose `compression.type` is not the producer's.
//!
//! Records are processed one at a time and checked as strictly as uncompressed ones. Memory never holds all
//! decompressed records, nor more compressed data than the largest batch.

use std::io::{self, Read, Write};

use bytes::Bytes;

use super::inspect::Inspection;
use super::{
    BATCH_HEADER_BYTES, BatchError, BatchHeader, MAX_DECOMPRESSED_BYTES, ProduceRules, compression, records,
};
use crate::partition::batch::varint::read_varint;

/// Returns the records of a batch in the compression of their topic, in at most `limit_bytes`, and their
/// largest timestamp.
pub(super) fn recompress(
    header: &BatchHeader,
    batch: &[u8],
    rules: &ProduceRules,
    limit_bytes: usize,
) -> Result<(Bytes, i64), BatchError> {
    let failed = |error| failed_output(&error, limit_bytes);
    let output = Limited { bytes: Vec::new(), limit_bytes };
    let mut output = compression::Encoder::new(rules.compression, output).map_err(failed)?;
    let max_timestamp_ms =
        for_each_record(header, batch, rules, |record| output.write_all(record).map_err(failed))?;
    Ok((output.finish().map_err(failed)?.bytes.into(), max_timestamp_ms))
}

/// Checks the records of a batch and calls `visit` for each. Returns their largest timestamp.
fn for_each_record(
    header: &BatchHeader,
    batch: &[u8],
    rules: &ProduceRules,
    mut visit: impl FnMut(&[u8]) -> Result<(), BatchError>,
) -> Result<i64, BatchError> {
    let produced = batch.get(BATCH_HEADER_BYTES..).unwrap_or_default();
    let mut input = compression::open(header.compression()?, produced, MAX_DECOMPRESSED_BYTES)?;
    let mut inspection = Inspection::new(rules);
    let mut record = Vec::new();
    let mut left = MAX_DECOMPRESSED_BYTES;
    for ordinal in 0..header.record_count {
        read_record(&mut input, &mut record, left, ordinal)?;
        left = left.saturating_sub(record.len() as u64);
        let malformed = |reason| BatchError::Record { ordinal, reason };
        let checked = records::check_one(&record, header.base_timestamp_ms, ordinal).map_err(malformed)?;
        inspection.check(ordinal, checked.timestamp_ms, checked.has_key);
        visit(&record)?;
    }
    if input.read(&mut [0]).map_err(|error| failed_input(&error))? > 0 {
        let reason = "bytes follow the last record";
        return Err(BatchError::Record { ordinal: header.record_count, reason });
    }
    inspection.finish()
}

/// Reads one record, including the length in front.
pub(super) fn read_record(
    input: &mut impl Read,
    record: &mut Vec<u8>,
    left_bytes: u64,
    ordinal: i32,
) -> Result<(), BatchError> {
    record.clear();
    let mut broken = None;
    let length = read_varint(|| {
        let mut byte = [0];
        input.read_exact(&mut byte).map_err(|error| {
            broken = Some(error);
            "ends in the middle of a record"
        })?;
        record.push(byte[0]);
        Ok::<u8, &'static str>(byte[0])
    });
    if let Some(error) = broken {
        return Err(failed_input(&error));
    }
    let malformed = |reason| BatchError::Record { ordinal, reason };
    let length = u64::try_from(length.map_err(malformed)?).map_err(|_| malformed("negative length"))?;
    if length > left_bytes {
        return Err(BatchError::DecompressedTooLarge { limit: MAX_DECOMPRESSED_BYTES });
    }
    // Memory is not reserved in advance, because the length may be wrong.
    let read = input.take(length).read_to_end(record).map_err(|error| failed_input(&error))?;
    if read as u64 == length { Ok(()) } else { Err(malformed("ends in the middle of a record")) }
}

fn failed_input(error: &io::Error) -> BatchError {
    BatchError::Decompress { reason: error.to_string() }
}

/// Writing to memory fails only at the limit.
fn failed_output(_: &io::Error, limit_bytes: usize) -> BatchError {
    BatchError::TooLarge {
        bytes: limit_bytes + BATCH_HEADER_BYTES + 1,
        limit: limit_bytes + BATCH_HEADER_BYTES,
    }
}

/// A buffer with a size limit.
#[derive(Debug)]
pub(super) struct Limited {
    bytes: Vec<u8>,
    limit_bytes: usize,
}

impl Write for Limited {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + more.len() > self.limit_bytes {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the batch would be too large"));
        }
        self.bytes.extend_from_slice(more);
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{
        ALL_COMPRESSIONS, BatchBuilder, SnappyFraming, lenient_rules as rules, with_checksum,
    };
    use super::super::{validate_if_quick, validate_produce};
    use super::*;
    use crate::config::StoredCompression;
    use crate::partition::batch::Compression;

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
        compression::open(header.compression().expect("known"), records, 1 << 30)
            .expect("opens")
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
            assert!(validate_if_quick(&sent, &rules(kept)).is_some());
        }
        assert!(validate_if_quick(&sent, &rules(StoredCompression::Zstd(1))).is_none());
        let large = BatchBuilder::new()
            .record_value_bytes(1 << 20)
            .compression(Compression::Zstd, SnappyFraming::Raw)
            .build();
        assert!(large.len() < 1000, "a few bytes decompress to many");
        assert!(validate_if_quick(&large, &rules(StoredCompression::AsProduced)).is_none());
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
            Err(BatchError::Decompress { .. })
        ));
        let mut batch = sent.to_vec();
        batch[BATCH_HEADER_BYTES] = 0x7f; // a record of -64 bytes
        assert!(refusal(&with_checksum(batch)).contains("negative length"));
    }
}
