//! What a partition remembers of a producer's batch.

use helix_kafka::batch::BatchHeader;

/// A batch of an idempotent producer, with its offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Producer id.
    pub producer_id: i64,
    /// Producer epoch.
    pub epoch: i16,
    /// Sequence of the first record.
    pub first_sequence: i32,
    /// Sequence of the last record; sequences wrap from `i32::MAX` to 0.
    pub last_sequence: i32,
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Largest timestamp of the batch.
    pub timestamp_ms: i64,
}

impl ProducerBatch {
    /// The batch of this header, stored at `base_offset`; `None` if no idempotent producer wrote it.
    pub(crate) fn from_header(header: &BatchHeader, base_offset: i64) -> Option<Self> {
        header.has_sequence().then(|| Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset,
            last_offset: base_offset.saturating_add(i64::from(header.last_offset_delta)),
            timestamp_ms: header.max_timestamp_ms,
        })
    }
}
