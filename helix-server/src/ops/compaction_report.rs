//! What operators are told about the compaction of a replica.

use serde::{Deserialize, Serialize};

/// The tagged field of DescribeLogDirs in which Helix's commands request a [`CompactionReport`] for each partition.
/// Other clients don't get it, because some fail on unknown fields.
pub(crate) const REPORT_TAG: i32 = 0x4858;

/// The compaction of one replica, as metrics, commands and the console show it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CompactionReport {
    /// The share of its bytes that have not been compacted.
    pub dirty_ratio: f64,
    /// When the last pass ended, if one has.
    pub last_pass_ms: Option<i64>,
    /// Since when a pass has been due.
    pub due_since_ms: Option<i64>,
    /// What passes have removed since the node started.
    pub freed_bytes: u64,
    /// The records without a key among that.
    pub keyless_records: u64,
    /// One word for what is going on.
    pub state: String,
    /// The same as a sentence.
    pub reason: String,
}
