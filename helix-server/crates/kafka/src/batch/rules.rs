//! The rules for produced batches.

/// The rules that a produced batch must follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceRules {
    /// `max.message.bytes` of the topic: the limit for the whole batch.
    pub max_batch_bytes: usize,
    /// `segment.bytes` of the topic: as in Kafka, a batch must fit into a segment.
    pub segment_bytes: usize,
    /// `message.timestamp.type` and its limits.
    pub timestamps: TimestampRule,
    /// The broker's clock.
    pub now_ms: i64,
    /// The version of the Produce request.
    pub produce_version: i16,
    /// `compression.type` of the topic.
    pub compression: StoredCompression,
    /// Whether `cleanup.policy` of the topic includes `compact`: then every record needs a key.
    pub keyed: bool,
}

/// How the records of a topic are compressed (`compression.type`, and KIP-390 for the levels).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StoredCompression {
    /// As the producer sent them.
    #[default]
    AsProduced,
    /// Without compression.
    Uncompressed,
    /// gzip, with this level from 1 to 9.
    Gzip(u32),
    /// Snappy, in the framing of snappy-java.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard, with this level.
    Zstd(i32),
}

/// Which timestamps a topic stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampRule {
    /// The producer's, if they are within these distances of the broker's clock.
    CreateTime {
        /// `message.timestamp.before.max.ms`.
        before_max_ms: i64,
        /// `message.timestamp.after.max.ms`.
        after_max_ms: i64,
    },
    /// The time of the append.
    LogAppendTime,
}
