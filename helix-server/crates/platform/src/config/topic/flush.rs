//! A topic's `flush.messages` and `flush.ms`.

use std::time::Duration;

/// How much of a partition may be unsynced. `None` sets no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FlushLimits {
    /// `flush.messages`.
    pub records: Option<u64>,
    /// `flush.ms`.
    pub time: Option<Duration>,
}

impl FlushLimits {
    /// The limit that a setting stands for. Kafka writes "none" as the highest value.
    pub(super) fn limit(setting: i64) -> Option<u64> {
        (setting != i64::MAX).then_some(setting.cast_unsigned())
    }

    /// Whether no record may be unsynced.
    pub(super) fn syncs_each_record(self) -> bool {
        self.records == Some(1) || self.time == Some(Duration::ZERO)
    }
}
