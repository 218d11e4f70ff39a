//! Kafka record batches of format version 2: headers, iteration, and the validation of produced batches.
//!
//! The broker keeps the bytes that the client sent. It writes only the first 16 bytes of a batch (base
//! offset, length, leader epoch), which the batch's checksum does not cover; the rest is a slice of the
//! request. Changing other header fields (`LogAppendTime`, a wrong maximum timestamp) copies the 61-byte
//! header and nothing else.

mod allowance;
pub mod codec;
mod compression;
mod decompress;
mod error;
pub mod export;
mod framing;
mod inspect;
mod lookup;
mod marker;
mod recompress;
mod records;
pub mod reference;
pub mod remains;
mod rules;
mod schema_ids;
pub mod settle;
pub mod stored;
mod stream;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod thin;
mod validate;
mod zstd_contexts;

use bytes::Buf;

pub(crate) use self::allowance::MAX_DECOMPRESSED_BYTES;
pub use self::allowance::{Allowance, Effort};
pub use self::decompress::decompressor_bytes;
pub use self::error::{BatchError, InvalidRecord};
pub use self::lookup::{Lookup, TimestampedOffset, first_at_or_after, newest_record};
pub use self::marker::{Marker, Producer};
pub use self::rules::{ProduceRules, StoredCompression, TimestampRule};
pub use self::schema_ids::SchemaIds;
pub use self::validate::{
    Checked, ValidBatch, validate_fully, validate_produce, validate_quickly, validate_with,
};

/// The size of a batch header.
pub const BATCH_HEADER_BYTES: usize = 61;
/// The size of the fields that the broker sets at append: base offset, length and leader epoch.
pub const BATCH_PREFIX_BYTES: usize = 16;
/// The size of base offset and length, which the length field does not count.
const LENGTH_OVERHEAD_BYTES: usize = 12;
/// The first byte that the checksum covers (the attributes).
const CHECKSUM_FROM: usize = 21;
/// The only supported record format.
const MAGIC_V2: i8 = 2;
/// The timestamp of records without one.
pub const NO_TIMESTAMP: i64 = -1;

/// The bits of the attributes that hold the compression type.
const COMPRESSION_MASK: i16 = 0x07;
const LOG_APPEND_TIME_BIT: i16 = 0x08;
const TRANSACTIONAL_BIT: i16 = 0x10;
const CONTROL_BIT: i16 = 0x20;

/// The compression of a batch's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// Uncompressed.
    None,
    /// gzip.
    Gzip,
    /// Snappy, raw or in the framing of snappy-java.
    Snappy,
    /// LZ4 frame format.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// The compression with which a topic stores records that were produced with this one.
    pub fn stored_as(self, stored: StoredCompression) -> Self {
        match stored {
            StoredCompression::AsProduced => self,
            StoredCompression::Uncompressed => Self::None,
            StoredCompression::Gzip(_) => Self::Gzip,
            StoredCompression::Snappy => Self::Snappy,
            StoredCompression::Lz4 => Self::Lz4,
            StoredCompression::Zstd(_) => Self::Zstd,
        }
    }
}

/// The header of a record batch (format version 2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The length field: the bytes of the batch after this field.
    pub length: i32,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: i32,
    /// The CRC32C of everything from the attributes on.
    pub checksum: u32,
    /// Compression type and flags.
    pub attributes: i16,
    /// The offset of the last record, relative to the base offset.
    pub last_offset_delta: i32,
    /// The timestamp to which the records' deltas refer.
    pub base_timestamp_ms: i64,
    /// The largest timestamp of the records, or the time of the append.
    pub max_timestamp_ms: i64,
    /// The producer id, or -1.
    pub producer_id: i64,
    /// The producer epoch, or -1.
    pub producer_epoch: i16,
    /// The sequence of the first record, or -1.
    pub base_sequence: i32,
    /// The number of records.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.len() < BATCH_HEADER_BYTES {
            return Err(BatchError::Truncated { needed: BATCH_HEADER_BYTES, available: bytes.len() });
        }
        let mut buf = bytes;
        let base_offset = buf.get_i64();
        let length = buf.get_i32();
        let leader_epoch = buf.get_i32();
        let magic = buf.get_i8();
        if magic != MAGIC_V2 {
            return Err(BatchError::Magic { magic });
        }
        if length < (BATCH_HEADER_BYTES - LENGTH_OVERHEAD_BYTES) as i32 {
            return Err(BatchError::Length { length });
        }
        Ok(Self {
            base_offset,
            length,
            leader_epoch,
            checksum: buf.get_u32(),
            attributes: buf.get_i16(),
            last_offset_delta: buf.get_i32(),
            base_timestamp_ms: buf.get_i64(),
            max_timestamp_ms: buf.get_i64(),
            producer_id: buf.get_i64(),
            producer_epoch: buf.get_i16(),
            base_sequence: buf.get_i32(),
            record_count: buf.get_i32(),
        })
    }

    /// Encodes the header.
    pub fn encode(&self) -> [u8; BATCH_HEADER_BYTES] {
        let mut out = [0; BATCH_HEADER_BYTES];
        out[..16].copy_from_slice(&patch_prefix(self.base_offset, self.length, self.leader_epoch));
        out[16] = MAGIC_V2 as u8;
        out[17..21].copy_from_slice(&self.checksum.to_be_bytes());
        out[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        out[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        out[27..35].copy_from_slice(&self.base_timestamp_ms.to_be_bytes());
        out[35..43].copy_from_slice(&self.max_timestamp_ms.to_be_bytes());
        out[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        out[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        out[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        out[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        out
    }

    /// The size of the whole batch.
    pub fn total_bytes(&self) -> usize {
        usize::try_from(self.length).unwrap_or(0) + LENGTH_OVERHEAD_BYTES
    }

    /// The offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// The offset after the last record.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// The compression of the records.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & COMPRESSION_MASK {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            id => Err(BatchError::Compression { id }),
        }
    }

    /// The attributes of this batch with another compression.
    fn attributes_with(&self, compression: Compression) -> i16 {
        let id = match compression {
            Compression::None => 0,
            Compression::Gzip => 1,
            Compression::Snappy => 2,
            Compression::Lz4 => 3,
            Compression::Zstd => 4,
        };
        (self.attributes & !COMPRESSION_MASK) | id
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch holds a control record (a transaction marker).
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Whether the broker has set the timestamps.
    pub fn has_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME_BIT != 0
    }

    /// Whether the batch comes from an idempotent producer.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id >= 0
    }

    /// The producer. Meaningless without a producer id.
    pub fn producer(&self) -> Producer {
        Producer { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// Whether the producer has numbered the records. Markers and offsets of transactions come from brokers.
    pub fn has_sequence(&self) -> bool {
        self.has_producer_id() && (self.base_sequence >= 0 || !self.is_transactional())
    }

    /// Whether the batch has records whose fate a marker decides.
    pub fn needs_marker(&self) -> bool {
        self.is_transactional() && !self.is_control()
    }

    /// The sequence of the last record; sequences wrap from `i32::MAX` to 0. Meaningless without a producer
    /// id.
    pub fn last_sequence(&self) -> i32 {
        add_sequence(self.base_sequence, self.last_offset_delta)
    }

    /// Computes the checksum of a batch with this header and these records.
    pub fn compute_checksum(&self, records: &[u8]) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(&self.encode()[CHECKSUM_FROM..]), records)
    }
}

/// Adds to a sequence as Kafka does: `i32::MAX` is followed by 0.
pub fn add_sequence(sequence: i32, increment: i32) -> i32 {
    let modulus = i64::from(i32::MAX) + 1;
    (i64::from(sequence) + i64::from(increment)).rem_euclid(modulus) as i32
}

/// The fields that the broker sets at append. The checksum does not cover them.
pub fn patch_prefix(base_offset: i64, length: i32, leader_epoch: i32) -> [u8; BATCH_PREFIX_BYTES] {
    let mut prefix = [0; BATCH_PREFIX_BYTES];
    prefix[..8].copy_from_slice(&base_offset.to_be_bytes());
    prefix[8..12].copy_from_slice(&length.to_be_bytes());
    prefix[12..].copy_from_slice(&leader_epoch.to_be_bytes());
    prefix
}

#[cfg(test)]
mod tests {
    use super::testing::BatchBuilder;
    use super::{BatchHeader, add_sequence};

    #[test]
    fn header_round_trips() {
        let batch = BatchBuilder::new().producer(7, 3, 11).records(5).base_offset(42).build();
        let header = BatchHeader::parse(&batch).expect("a built batch parses");
        assert_eq!(header.encode()[..], batch[..61]);
        assert_eq!(header.last_offset(), 46);
        assert_eq!(header.last_sequence(), 15);
        assert_eq!(header.total_bytes(), batch.len());
    }

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(add_sequence(i32::MAX, 1), 0);
        assert_eq!(add_sequence(i32::MAX - 1, 3), 1);
        assert_eq!(add_sequence(5, 0), 5);
    }
}
