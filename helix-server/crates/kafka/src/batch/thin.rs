//! Removes records from a stored batch. Pure.
//!
//! The batch keeps its base offset, last offset, leader epoch, producer and compression, so removed records leave
//! gaps. Memory holds no whole record.

use std::hash::Hasher;

use bytes::Bytes;

use super::compression::{Encoder, Limited};
use super::stream::RecordStream;
use super::{
    Allowance, BATCH_HEADER_BYTES, BatchError, BatchHeader, Compression, LENGTH_OVERHEAD_BYTES,
    TRANSACTIONAL_BIT,
};
use crate::batch::StoredCompression;

/// The producer may have compressed far better. A filtered batch may have twice the size, and this much more.
const MAX_GROWTH_BYTES: usize = 1 << 20;

/// What compaction needs of a record.
pub struct KeyedRecord<H> {
    pub offset: i64,
    /// The hasher after it has seen the key.
    pub key: Option<H>,
    pub is_tombstone: bool,
}

/// Checks each record of a batch, hashes its key, and calls `visit`.
pub fn for_each_key<H: Hasher + Clone, E: From<BatchError>>(
    batch: &[u8],
    allowance: &Allowance,
    hasher: &H,
    mut visit: impl FnMut(KeyedRecord<H>) -> Result<(), E>,
) -> Result<(), E> {
    let mut records = RecordStream::open(batch, allowance)?;
    while let Some(record) = records.next_in_order()? {
        let mut key = hasher.clone();
        let content = records.check(record.front, |part| key.write(part))?;
        visit(KeyedRecord {
            offset: record.offset,
            key: content.has_key.then_some(key),
            is_tombstone: !content.has_value,
        })?;
    }
    Ok(records.expect_end()?)
}

/// The batch with only the records at these rising offsets.
///
/// # Errors
/// If the batch is malformed, lacks one of them, or would grow far beyond its size.
pub fn thin(
    batch: &[u8],
    kept: impl Iterator<Item = i64>,
    allowance: &Allowance,
) -> Result<Bytes, BatchError> {
    let mut header = BatchHeader::parse(batch)?;
    let limit = 2 * batch.len() + MAX_GROWTH_BYTES;
    // Writing to memory fails only at the limit.
    let failed = |_| BatchError::TooLarge { bytes: limit + 1, limit };
    let output = Limited { bytes: vec![0; BATCH_HEADER_BYTES], limit_bytes: limit };
    let mut output = Encoder::new(at_usual_level(header.compression()?), output).map_err(failed)?;
    let (mut records, mut kept) = (RecordStream::open(batch, allowance)?, kept.peekable());
    let (mut count, mut max_timestamp_ms) = (0, i64::MIN);
    while let Some(record) = records.next_in_order()? {
        if kept.next_if_eq(&record.offset).is_some() {
            count += 1;
            max_timestamp_ms = max_timestamp_ms.max(record.timestamp_ms);
            records.copy(|part| output.write_all(part).map_err(failed))?;
        }
    }
    if count == 0 || kept.peek().is_some() {
        return Err(BatchError::Record { ordinal: count, reason: "it is missing" });
    }
    let mut filtered = output.finish().map_err(failed)?.bytes;
    header.length = (filtered.len() - LENGTH_OVERHEAD_BYTES) as i32;
    header.record_count = count;
    header.max_timestamp_ms = max_timestamp_ms;
    header.checksum = header.compute_checksum(&filtered[BATCH_HEADER_BYTES..]);
    filtered[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode());
    Ok(filtered.into())
}

/// The header of a committed batch that is to outlive its marker. Readers would wait for the marker
/// otherwise.
pub fn outside_transaction(header: &BatchHeader, records: &[u8]) -> BatchHeader {
    let header = BatchHeader { attributes: header.attributes & !TRANSACTIONAL_BIT, ..*header };
    BatchHeader { checksum: header.compute_checksum(records), ..header }
}

/// A batch without records that covers the same offsets.
pub fn emptied(header: &BatchHeader) -> [u8; BATCH_HEADER_BYTES] {
    let length = (BATCH_HEADER_BYTES - LENGTH_OVERHEAD_BYTES) as i32;
    let header = BatchHeader { length, record_count: 0, ..*header };
    BatchHeader { checksum: header.compute_checksum(&[]), ..header }.encode()
}

/// A batch without records or producer that covers one offset.
pub fn empty_at(base_offset: i64, leader_epoch: i32) -> [u8; BATCH_HEADER_BYTES] {
    empty_over(base_offset, 0, leader_epoch)
}

/// The same for several offsets.
pub fn empty_over(base_offset: i64, last_offset_delta: i32, leader_epoch: i32) -> [u8; BATCH_HEADER_BYTES] {
    emptied(&BatchHeader {
        base_offset,
        length: 0,
        leader_epoch,
        checksum: 0,
        attributes: 0,
        last_offset_delta,
        base_timestamp_ms: -1,
        max_timestamp_ms: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    })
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

    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder, read_records};
    use super::*;

    fn keeping(batch: &[u8], offsets: &[i64]) -> Result<Bytes, BatchError> {
        thin(batch, offsets.iter().copied(), &Allowance::full())
    }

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
            let mut expected = read_records(&batch);
            expected.retain(|record| records[record.offset as usize - 100].1);
            let kept: Vec<i64> = expected.iter().map(|record| record.offset).collect();
            let Some(max_timestamp_ms) = expected.iter().map(|record| record.timestamp_ms).max() else {
                prop_assert!(keeping(&batch, &kept).is_err(), "a batch is never empty");
                return Ok(());
            };
            let filtered = keeping(&batch, &kept).unwrap();
            prop_assert_eq!(&read_records(&filtered), &expected);
            let before = BatchHeader::parse(&batch).unwrap();
            let after = BatchHeader::parse(&filtered).unwrap();
            let BatchHeader { length, checksum, .. } = after;
            let record_count = kept.len() as i32;
            prop_assert_eq!(after, BatchHeader { length, checksum, record_count, max_timestamp_ms, ..before });
            let again = keeping(&filtered, &kept[..1]).unwrap();
            prop_assert_eq!(&read_records(&again)[..], &expected[..1]);
        }

        #[test]
        fn damaged_batches_never_panic(which in 0..ALL_COMPRESSIONS.len(), at: prop::sample::Index, byte: u8) {
            let (compression, framing) = ALL_COMPRESSIONS[which];
            let mut batch = BatchBuilder::new().records(5).keyed().compression(compression, framing).build().to_vec();
            let at = at.index(batch.len());
            batch[at] = byte;
            let _ = keeping(&batch, &[1, 3]);
        }
    }

    #[test]
    fn the_time_of_the_append_stays() {
        let batch = BatchBuilder::new().timestamps_ms(&[50, 70]).stored_log_append_time(900).build();
        assert_eq!(BatchHeader::parse(&keeping(&batch, &[0]).unwrap()).unwrap().max_timestamp_ms, 900);
        assert!(keeping(&batch, &[0, 2]).is_err(), "there is no such record");
    }

    #[test]
    fn a_key_has_one_hash_wherever_a_buffer_ends() {
        use super::super::codec::{Record, Sequence, encode};
        let key: Bytes = (0..30_001).map(|number| number as u8).collect();
        let records = vec![Record { key: Some(key.clone()), ..Record::default() }; 3];
        let hasher = siphasher::sip128::SipHasher13::new();
        let mut hashes = Vec::new();
        for compression in [StoredCompression::Uncompressed, StoredCompression::Snappy] {
            let batch = encode(&records, Sequence::NONE, compression);
            for_each_key::<_, BatchError>(&batch, &Allowance::full(), &hasher, |record| {
                hashes.push(siphasher::sip128::Hasher128::finish128(&record.key.unwrap()).as_u64());
                Ok(())
            })
            .unwrap();
        }
        assert_eq!(hashes, [hasher.hash(&key).as_u64(); 6]);
    }
}
