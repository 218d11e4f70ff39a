//! Why a batch is refused, and the error for the client.

use std::fmt;

use kafka_protocol::error::ResponseError;
use thiserror::Error;

/// Why a produced batch is refused, or a stored one cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The records field is null or empty.
    #[error("the produce request holds no record batch for this partition")]
    Empty,
    /// The bytes end before the batch does.
    #[error("the record batch needs {needed} bytes, but only {available} are present")]
    Truncated {
        /// The length that the batch claims.
        needed: usize,
        /// The bytes present.
        available: usize,
    },
    /// More bytes follow the first batch.
    #[error(
        "a produce request may hold exactly one record batch per partition, but {trailing} more bytes follow"
    )]
    NotAlone {
        /// The bytes after the first batch.
        trailing: usize,
    },
    /// The record format is not version 2.
    #[error(
        "record format version {magic} is not supported; use version 2 (clients for Kafka 0.11 and newer)"
    )]
    Magic {
        /// The version found.
        magic: i8,
    },
    /// The length field is impossible.
    #[error("the record batch claims a length of {length} bytes, which is impossible")]
    Length {
        /// The length field.
        length: i32,
    },
    /// Larger than `max.message.bytes`.
    #[error("the record batch has {bytes} bytes, more than max.message.bytes ({limit}) allows")]
    TooLarge {
        /// Size of the whole batch.
        bytes: usize,
        /// The limit of the topic.
        limit: usize,
    },
    /// Larger than `segment.bytes`.
    #[error("the record batch has {bytes} bytes, more than segment.bytes ({limit}) allows")]
    LargerThanSegment {
        /// Size of the whole batch.
        bytes: usize,
        /// The limit of the topic.
        limit: usize,
    },
    /// The checksum does not match.
    #[error("the record batch is corrupt: its CRC32C is {computed:#010x} but {stored:#010x} is stored")]
    Checksum {
        /// Checksum in the header.
        stored: u32,
        /// Checksum of the bytes.
        computed: u32,
    },
    /// The base offset of a produced batch is not 0.
    #[error("the base offset of a produced batch must be 0, not {base_offset}")]
    BaseOffset {
        /// The offset found.
        base_offset: i64,
    },
    /// Record count and offset range disagree.
    #[error("the record batch claims {count} records, but its last offset delta is {last_offset_delta}")]
    Count {
        /// Records according to the header.
        count: i32,
        /// Last offset delta according to the header.
        last_offset_delta: i32,
    },
    /// A client sent a control batch.
    #[error("clients must not write control batches")]
    Control,
    /// Producer id, epoch and sequence are inconsistent.
    #[error("producer id {producer_id}, epoch {epoch} and sequence {sequence} are inconsistent")]
    Producer {
        /// Producer id of the header.
        producer_id: i64,
        /// Producer epoch of the header.
        epoch: i16,
        /// Base sequence of the header.
        sequence: i32,
    },
    /// A transactional batch has no producer id.
    #[error("a transactional batch needs a producer id")]
    TransactionalWithoutProducer,
    /// The compression type is unknown.
    #[error("compression type {id} is unknown; use none, gzip, snappy, lz4 or zstd")]
    Compression {
        /// The id found.
        id: i16,
    },
    /// The version of the Produce request does not allow zstd.
    #[error("zstd needs Produce version 7 or newer; use another compression or a newer client")]
    ZstdTooOld,
    /// A client sent a batch with log append time.
    #[error("clients must not set the timestamp type to LogAppendTime")]
    TimestampType,
    /// A record is malformed.
    #[error("record {ordinal} of the batch is malformed: {reason}")]
    Record {
        /// Position of the record in the batch, from 0.
        ordinal: i32,
        /// What is wrong.
        reason: &'static str,
    },
    /// Records violate the rules of their topic.
    #[error("{0}")]
    Invalid(InvalidRecords),
    /// A compressed batch could not be decompressed.
    #[error("the record batch could not be decompressed: {reason}")]
    Decompress {
        /// The decompressor's error.
        reason: String,
    },
    /// A batch decompresses to more than the limit.
    #[error("the record batch decompresses to more than {limit} bytes, the most that is read")]
    DecompressedTooLarge {
        /// The limit in bytes.
        limit: u64,
    },
}

/// The most invalid records listed per batch. If there are more, the client gets one error for the whole
/// batch.
const MAX_LISTED: usize = 10_000;

/// The invalid records of a refused batch (KIP-467).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InvalidRecords {
    /// The first ones, at least one.
    listed: Vec<InvalidRecord>,
    count: usize,
    has_timestamp_fault: bool,
}

/// A record that violates the rules of its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidRecord {
    /// Position of the record in the batch, from 0.
    pub ordinal: i32,
    /// What is wrong.
    pub fault: RecordFault,
}

/// Why a record is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecordFault {
    /// A record of a compacted topic has no key.
    #[error("it has no key, which a compacted topic requires")]
    WithoutKey,
    /// A record is too far in the past or the future.
    #[error(
        "its timestamp {timestamp_ms} is out of range: the topic accepts {earliest_ms} to {latest_ms} now (see \
         message.timestamp.before.max.ms and message.timestamp.after.max.ms)"
    )]
    Timestamp {
        /// The record's timestamp.
        timestamp_ms: i64,
        /// The oldest accepted timestamp.
        earliest_ms: i64,
        /// The newest accepted timestamp.
        latest_ms: i64,
    },
}

impl InvalidRecords {
    pub(super) fn push(&mut self, record: InvalidRecord) {
        self.count += 1;
        self.has_timestamp_fault |= matches!(record.fault, RecordFault::Timestamp { .. });
        if self.listed.len() < MAX_LISTED {
            self.listed.push(record);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// All invalid records, or none if there are too many to list.
    pub fn all(&self) -> &[InvalidRecord] {
        if self.listed.len() == self.count { &self.listed } else { &[] }
    }

    /// Discards the list if it has more than `max` records. Then [`Self::all`] is empty.
    pub fn limit(&mut self, max: usize) {
        if self.listed.len() > max.max(1) {
            self.listed.truncate(1);
            self.listed.shrink_to_fit();
        }
    }
}

impl fmt::Display for InvalidRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.listed.first() else { return f.write_str("no record is invalid") };
        if self.count > 1 {
            write!(f, "{} records of the batch are invalid; the first is ", self.count)?;
        }
        write!(f, "record {} of the batch: {}", first.ordinal, first.fault)
    }
}

impl BatchError {
    /// The Kafka error code that a client gets.
    pub fn code(&self) -> i16 {
        self.kafka_error().code()
    }

    /// The Kafka error that a client gets.
    pub fn kafka_error(&self) -> ResponseError {
        match self {
            Self::Empty
            | Self::Truncated { .. }
            | Self::NotAlone { .. }
            | Self::BaseOffset { .. }
            | Self::Count { .. }
            | Self::Control
            | Self::Producer { .. }
            | Self::TransactionalWithoutProducer
            | Self::Record { .. } => ResponseError::InvalidRecord,
            Self::Invalid(records) if !records.has_timestamp_fault => ResponseError::InvalidRecord,
            // Formats 0 and 1 exist, but the supported versions of Produce must not contain them. Other
            // values are no format at all.
            Self::Magic { magic: 0 | 1 } => ResponseError::InvalidRecord,
            Self::Magic { .. } | Self::Length { .. } | Self::Checksum { .. } | Self::Decompress { .. } => {
                ResponseError::CorruptMessage
            }
            Self::TooLarge { .. } | Self::DecompressedTooLarge { .. } => ResponseError::MessageTooLarge,
            Self::LargerThanSegment { .. } => ResponseError::RecordListTooLarge,
            Self::Compression { .. } | Self::ZstdTooOld => ResponseError::UnsupportedCompressionType,
            Self::Invalid(_) | Self::TimestampType => ResponseError::InvalidTimestamp,
        }
    }
}
