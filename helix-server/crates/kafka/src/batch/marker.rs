//! The control batch that ends a transaction in one partition. Pure.
//!
//! It is Kafka's, with one record header more: the transaction's number and its first offset in the
//! partition. With these, a replica whose log begins in the middle of a transaction learns all about it from
//! its marker.

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use super::codec::{self, Record, Sequence};
use super::{BATCH_HEADER_BYTES, BatchHeader, CONTROL_BIT, TRANSACTIONAL_BIT, ValidBatch};
use crate::batch::StoredCompression;

const HEADER: &str = "h";
const VERSION: i16 = 0;
/// Kafka's types of control records.
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// One instance of a producer. A higher epoch fences the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
}

/// The end of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// From the marker on, the partition refuses older epochs.
    pub producer: Producer,
    /// The leader epoch of the coordinator.
    pub coordinator_epoch: i32,
    /// Otherwise the transaction is aborted.
    pub is_commit: bool,
    /// The transaction's number, or [`Self::BY_OPERATOR`].
    pub number: u64,
    /// The transaction's first record in the partition, if it has one. The partition's leader fills this in.
    pub first_offset: Option<i64>,
}

impl Marker {
    /// The number with which an operator aborts the hanging transaction that begins at `first_offset`.
    pub const BY_OPERATOR: u64 = 0;
    /// The coordinator epoch of a marker that ends a hanging transaction.
    pub const NO_COORDINATOR: i32 = -1;

    /// The marker as a batch.
    pub fn batch(&self, timestamp_ms: i64) -> ValidBatch {
        let (mut key, mut value, mut own) = (Vec::new(), Vec::new(), Vec::new());
        key.put_i16(VERSION);
        key.put_i16(if self.is_commit { COMMIT } else { ABORT });
        value.put_i16(VERSION);
        value.put_i32(self.coordinator_epoch);
        own.put_u64(self.number);
        own.put_i64(self.first_offset.unwrap_or(-1));
        let headers = vec![(HEADER.to_owned(), Some(own.into()))];
        let record =
            Record { offset: 0, timestamp_ms, key: Some(key.into()), value: Some(value.into()), headers };
        let sequence =
            Sequence { producer_id: self.producer.id, producer_epoch: self.producer.epoch, base: -1 };
        let batch = codec::encode(&[record], sequence, StoredCompression::Uncompressed);
        let header = BatchHeader::parse(&batch).expect("the batch was just encoded");
        let header = BatchHeader { attributes: TRANSACTIONAL_BIT | CONTROL_BIT, ..header };
        ValidBatch::of_broker(header, batch.slice(BATCH_HEADER_BYTES..))
    }

    /// `None` unless [`Self::batch`] can have written the batch.
    pub fn decode(batch: &Bytes) -> Option<Self> {
        let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_control)?;
        let record = codec::first_record(&header, batch.slice(BATCH_HEADER_BYTES..))?;
        let (mut key, mut value) = (record.key?, record.value?);
        let mut own = record.headers.into_iter().find(|(name, _)| name == HEADER)?.1?;
        let is_commit = match (key.try_get_i16().ok()?, key.try_get_i16().ok()?, value.try_get_i16().ok()?) {
            (VERSION, COMMIT, VERSION) => true,
            (VERSION, ABORT, VERSION) => false,
            _ => return None,
        };
        Some(Self {
            producer: header.producer(),
            coordinator_epoch: value.try_get_i32().ok()?,
            is_commit,
            number: own.try_get_u64().ok()?,
            first_offset: Some(own.try_get_i64().ok()?).filter(|offset| *offset >= 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

    #[test]
    fn a_marker_is_a_control_batch_of_kafka_that_describes_itself() {
        for (is_commit, first_offset) in [(true, Some(7)), (false, None)] {
            let producer = Producer { id: 9, epoch: 3 };
            let marker = Marker { producer, coordinator_epoch: 4, is_commit, number: 1 << 40, first_offset };
            let mut batch = Bytes::from(marker.batch(1000).chunks(20, 1).concat());
            assert_eq!(Marker::decode(&batch), Some(marker));
            assert_eq!(Marker::decode(&batch.slice(..batch.len() - 1)), None);
            let record = RecordBatchDecoder::decode(&mut batch).unwrap().records.remove(0);
            assert!(record.control && record.transactional);
            assert_eq!((record.offset, record.producer_id, record.producer_epoch), (20, 9, 3));
            assert_eq!(record.key.unwrap(), [0, 0, 0, u8::from(is_commit)][..]);
            assert_eq!(record.value.unwrap(), [0, 0, 0, 0, 0, 4][..]);
        }
    }
}
