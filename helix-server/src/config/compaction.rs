//! The settings of compaction. They apply from [`Level::SIXTH`](crate::levels::Level::SIXTH) on.

use std::time::Duration;

use super::kind::Parsed;

/// When the records of a topic are compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicCompaction {
    /// `delete.retention.ms`: how long tombstones stay after the older values of their keys have gone.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: an older record makes a pass due.
    pub max_lag_ms: i64,
    /// `segment.ms`: the newest records stay in the log for followers, but no longer than this.
    pub segment_ms: i64,
    /// `min.cleanable.dirty.ratio`, in millionths.
    pub min_dirty_ppm: u64,
    /// Fewer dirty bytes make no pass due, whatever their share.
    pub min_dirty_bytes: u64,
}

impl Default for TopicCompaction {
    fn default() -> Self {
        Self {
            delete_retention_ms: 86_400_000,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            segment_ms: 604_800_000,
            min_dirty_ppm: 500_000,
            min_dirty_bytes: 1,
        }
    }
}

impl TopicCompaction {
    /// Applies a valid value of a topic configuration, if it is one of these.
    pub(super) fn apply(&mut self, name: &str, value: &Parsed) {
        match (name, value) {
            ("delete.retention.ms", &Parsed::Number(ms)) => self.delete_retention_ms = ms,
            ("min.compaction.lag.ms", &Parsed::Number(ms)) => self.min_lag_ms = ms,
            ("max.compaction.lag.ms", &Parsed::Number(ms)) => self.max_lag_ms = ms,
            ("segment.ms", &Parsed::Number(ms)) => self.segment_ms = ms,
            ("min.cleanable.dirty.ratio", &Parsed::Double(ratio)) => {
                self.min_dirty_ppm = (ratio * 1e6) as u64
            }
            _ => {}
        }
    }
}

/// How a node compacts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanerConfig {
    /// How often leaders allow more to be compacted, and replicas look for work.
    pub backoff: Duration,
    /// The memory for the keys of a pass; by default an eighth of the budget.
    pub key_bytes: Option<usize>,
    /// So much of the newest log stays for followers, unless the head is smaller.
    pub least_log_bytes: u64,
    /// The usual size of a piece of a head.
    pub piece_bytes: u64,
    /// The usual size of a page of a piece.
    pub page_bytes: usize,
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self {
            backoff: Duration::from_secs(15),
            key_bytes: None,
            least_log_bytes: 64 << 20,
            piece_bytes: 64 << 20,
            // A fetch of the usual 1 MiB takes whole pages, and is still nearly full.
            page_bytes: 256 << 10,
        }
    }
}

impl CleanerConfig {
    /// What a pass reads in one step, and a replica sends in one message.
    #[must_use]
    pub const fn step_bytes(&self) -> usize {
        16 * self.page_bytes
    }
}
