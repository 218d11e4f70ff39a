//! Removes records from a stored batch. Pure.
//!
//! The batch keeps its base offset, last offset, leader epoch, producer and compression, so removed records leave
//! gaps. Memory holds one decompressed record at a time.

use std::io;

use bytes::Bytes;

use super::compression::{self, Encoder};
use super::recompress::read_record;
use super::{
    BATCH_HEADER_BYTES, BatchError, BatchHeader, Compression, LENGTH_OVERHEAD_BYTES, MAX_DECOMPRESSED_BYTES,
    TRANSACTIONAL_BIT, codec, records,
};
use crate::config::StoredCompression;

/// A record of a stored batch.
#[derive(Debug, Clone, Copy)]
pub struct StoredRecord<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// It has no value, so it deletes its key.
    pub is_tombstone: bool,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) timestamp_ms: i64,
    /// All of it, with the length in front.
    pub(crate) encoded: &'a [u8],
}

impl StoredRecord<'_> {
    /// A copy with all fields; `None` if its headers are malformed.
    pub(crate) fn decode(&self, header: &BatchHeader) -> Option<codec::Record> {
        codec::first_record(header, Bytes::copy_from_slice(self.encoded))
    }
}

/// Calls `visit` for each record of a batch.
///
/// # Errors
/// If `visit` fails, or the batch is malformed; offsets that do not rise are, too.
pub fn for_each_record<E: From<BatchError>>(
    batch: &[u8],
    mut visit: impl FnMut(StoredRecord<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let header = BatchHeader::parse(batch)?;
    let mut plain = &batch[BATCH_HEADER_BYTES..];
    let mut compressed = match header.compression()? {
        Compression::None => None,
        compression => Some(compression::open(compression, plain, MAX_DECOMPRESSED_BYTES)?),
    };
    let (mut buffer, mut left_bytes, mut last_delta) = (Vec::new(), MAX_DECOMPRESSED_BYTES, -1);
    for ordinal in 0..header.record_count {
        let rest = match &mut compressed {
            Some(input) => read_record(input, &mut buffer, left_bytes, ordinal).map(|()| &buffer[..])?,
            None => plain,
        };
        let malformed = |reason| BatchError::Record { ordinal, reason };
        let fields = records::fields(rest).map_err(malformed)?;
        let is_in_order = last_delta < fields.offset_delta && fields.offset_delta <= header.last_offset_delta;
        let offset = header.base_offset.checked_add(i64::from(fields.offset_delta)).filter(|_| is_in_order);
        let offset = offset.ok_or_else(|| malformed("its offset is out of order"))?;
        last_delta = fields.offset_delta;
        left_bytes = left_bytes.saturating_sub(fields.bytes as u64);
        plain = plain.get(fields.bytes..).unwrap_or_default();
        visit(StoredRecord {
            offset,
            key: fields.key,
            is_tombstone: fields.value.is_none(),
            value: fields.value,
            timestamp_ms: header.base_timestamp_ms.saturating_add(fields.timestamp_delta_ms),
            encoded: &rest[..fields.bytes],
        })?;
    }
    Ok(())
}

/// The batch with only the records at these rising offsets.
///
/// # Errors
/// If the batch is malformed, or lacks one of them.
pub fn thin(batch: &[u8], kept: &[i64]) -> Result<Bytes, BatchError> {
    let mut header = BatchHeader::parse(batch)?;
    let failed = |error: io::Error| BatchError::Decompress { reason: error.to_string() };
    let compression = at_usual_level(header.compression()?);
    let mut output = Encoder::new(compression, vec![0; BATCH_HEADER_BYTES]).map_err(failed)?;
    let (mut count, mut max_timestamp_ms) = (0, i64::MIN);
    for_each_record(batch, |record| {
        if kept.get(count) != Some(&record.offset) {
            return Ok(());
        }
        count += 1;
        max_timestamp_ms = max_timestamp_ms.max(record.timestamp_ms);
        output.write_all(record.encoded).map_err(failed)
    })?;
    if count == 0 || count < kept.len() {
        return Err(BatchError::Record { ordinal: count as i32, reason: "it is missing" });
    }
    let mut thinned = output.finish().map_err(failed)?;
    header.length = (thinned.len() - LENGTH_OVERHEAD_BYTES) as i32;
    header.record_count = count as i32;
    if !header.has_log_append_time() {
        header.max_timestamp_ms = max_timestamp_ms;
    }
    header.checksum = header.compute_checksum(&thinned[BATCH_HEADER_BYTES..]);
    thinned[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode());
    Ok(thinned.into())
}

/// The header of a committed batch that is to outlive its marker. Readers would wait for the marker
/// otherwise.
pub(crate) fn outside_transaction(header: &BatchHeader, records: &[u8]) -> BatchHeader {
    let header = BatchHeader { attributes: header.attributes & !TRANSACTIONAL_BIT, ..*header };
    BatchHeader { checksum: header.compute_checksum(records), ..header }
}

/// A batch without records that covers the same offsets.
pub(crate) fn emptied(header: &BatchHeader) -> [u8; BATCH_HEADER_BYTES] {
    let length = (BATCH_HEADER_BYTES - LENGTH_OVERHEAD_BYTES) as i32;
    let header = BatchHeader { length, record_count: 0, ..*header };
    BatchHeader { checksum: header.compute_checksum(&[]), ..header }.encode()
}

/// A batch does not tell its level; these are Kafka's defaults.
const fn at_usual_level(compression: Compression) -> StoredCompression {
    match compression {
        Compression::None => StoredCompression::Uncompressed,
        Compression::Gzip => StoredCompression::Gzip(6),
        Compression::Snappy => StoredCompression::Snappy,
        Compression::Lz4 => StoredCompression::Lz4,
        Compression::Zstd => StoredCompression::Zstd(3),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::codec::read_records;
    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder};
    use super::*;

    proptest! {
        #[test]
        fn any_subset_of_any_batch_keeps_its_records_and_bounds(
            records in prop::collection::vec((0_i64..50, any::<bool>()), 1..30),
            which in 0..ALL_COMPRESSIONS.len(),
        ) {
            let (compression, framing) = ALL_COMPRESSIONS[which];
            let times: Vec<i64> = records.iter().map(|(time_ms, _)| *time_ms).collect();
            let builder = BatchBuilder::new().base_offset(100).producer(7, 1, 5).keyed().timestamps_ms(&times);
            let batch = builder.compression(compression, framing).build();
            let mut expected = read_records(batch.clone(), 0, 1 << 20).records;
            expected.retain(|record| records[record.offset as usize - 100].1);
            let kept: Vec<i64> = expected.iter().map(|record| record.offset).collect();
            let Some(max_timestamp_ms) = expected.iter().map(|record| record.timestamp_ms).max() else {
                prop_assert!(thin(&batch, &kept).is_err(), "a batch is never empty");
                return Ok(());
            };
            let thinned = thin(&batch, &kept).unwrap();
            prop_assert_eq!(&read_records(thinned.clone(), 0, 1 << 20).records, &expected);
            let (before, after) = (BatchHeader::parse(&batch).unwrap(), BatchHeader::parse(&thinned).unwrap());
            let BatchHeader { length, checksum, .. } = after;
            let record_count = kept.len() as i32;
            prop_assert_eq!(after, BatchHeader { length, checksum, record_count, max_timestamp_ms, ..before });
            let again = thin(&thinned, &kept[..1]).unwrap();
            prop_assert_eq!(&read_records(again, 0, 1 << 20).records[..], &expected[..1]);
        }

        #[test]
        fn damaged_batches_never_panic(which in 0..ALL_COMPRESSIONS.len(), at: prop::sample::Index, byte: u8) {
            let (compression, framing) = ALL_COMPRESSIONS[which];
            let mut batch = BatchBuilder::new().records(5).keyed().compression(compression, framing).build().to_vec();
            let at = at.index(batch.len());
            batch[at] = byte;
            let _ = thin(&batch, &[1, 3]);
        }
    }

    #[test]
    fn the_time_of_the_append_stays() {
        let batch = BatchBuilder::new().timestamps_ms(&[50, 70]).stored_log_append_time(900).build();
        assert_eq!(BatchHeader::parse(&thin(&batch, &[0]).unwrap()).unwrap().max_timestamp_ms, 900);
        assert!(thin(&batch, &[0, 2]).is_err(), "there is no such record");
    }
}
