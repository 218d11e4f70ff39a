//! The settings of compaction.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::config::value::Value;
use crate::config::value::kind::ConfigKind;

/// When the records of a topic are compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicCompaction {
    /// `log.cleaner.enable`.
    pub is_enabled: bool,
    /// `delete.retention.ms`: how long tombstones stay after the older values of their keys have gone.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: an older record makes a pass due.
    pub max_lag_ms: i64,
    /// `segment.ms`: the newest records stay in the log for consumers and followers, but no longer than this.
    pub segment_ms: i64,
    /// Whether passes spare the newest `segment.bytes` for consumers.
    pub spares_newest: bool,
    /// `min.cleanable.dirty.ratio`, in millionths.
    pub min_dirty_ppm: u64,
    /// Fewer dirty bytes make no pass due, whatever their share.
    pub min_dirty_bytes: u64,
}

impl Default for TopicCompaction {
    fn default() -> Self {
        Self {
            is_enabled: true,
            delete_retention_ms: 86_400_000,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            segment_ms: 604_800_000,
            spares_newest: true,
            min_dirty_ppm: 500_000,
            min_dirty_bytes: 1,
        }
    }
}

/// The sizes in which clean sections are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeadSizes {
    /// The usual size of a cleaned segment.
    pub piece_bytes: u64,
    /// The usual size of a page of a cleaned segment.
    pub page_bytes: usize,
}

impl Default for HeadSizes {
    fn default() -> Self {
        // A fetch of the usual 1 MiB takes whole pages, and is still nearly full.
        Self { piece_bytes: 64 << 20, page_bytes: 256 << 10 }
    }
}

impl HeadSizes {
    /// What a pass reads in one step, and a replica sends in one message.
    #[must_use]
    pub const fn step_bytes(&self) -> usize {
        16 * self.page_bytes
    }
}

/// Bytes per second. Kafka writes them as a double, and the largest one for "no limit".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteRate(u64);

impl ByteRate {
    /// No limit.
    pub const UNLIMITED: Self = Self(u64::MAX);

    /// How long these bytes take.
    #[must_use]
    pub fn time_for(self, bytes: u64) -> Duration {
        Duration::from_micros(bytes.saturating_mul(1_000_000) / self.0)
    }
}

impl Value for ByteRate {
    const TYPE: &'static str = "a number";
    const KIND: ConfigKind = ConfigKind::Double;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let rate: f64 = text.parse().map_err(|_| "it must be a number of bytes per second".to_owned())?;
        Ok(if rate >= 1.0 { Self(rate as u64) } else { Self::UNLIMITED })
    }

    fn show(&self) -> String {
        if *self == Self::UNLIMITED { format!("{:E}", f64::MAX) } else { self.0.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_read_and_shown_as_in_kafka() {
        let read = |text| ByteRate::read(text, None);
        assert_eq!(read("2.5E6").map(|rate| rate.time_for(5_000_000)), Ok(Duration::from_secs(2)));
        for text in ["1.7976931348623157E308", "0", "-1"] {
            assert_eq!(read(text).map(|rate| rate.show()).as_deref(), Ok("1.7976931348623157E308"));
        }
        assert_eq!(ByteRate::UNLIMITED.time_for(1 << 30), Duration::ZERO);
        assert!(read("fast").is_err());
    }
}
