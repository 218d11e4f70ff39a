//! What operators are told about the compaction of a replica.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The tagged field of DescribeLogDirs in which Helix's commands request a [`CompactionReport`] for each partition.
/// Other clients don't get it, because some fail on unknown fields.
pub const REPORT_TAG: i32 = 0x4858;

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

/// In DeleteRecords for one partition, a [`RepairRequest`] as JSON; in the response, a [`Repaired`] or a
/// reason.
pub const REPAIR_TAG: i32 = 0x4858;

/// Asks a leader to drop the damaged records in the next stretch of a partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct RepairRequest {
    pub from: i64,
    pub is_dry_run: bool,
}

/// What it has found.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Repaired {
    /// The offsets that are still to be searched.
    pub left: Range<i64>,
    /// The damaged offsets, each with the node that has their records.
    pub damaged: Vec<(Range<i64>, Option<i32>)>,
    /// The first offsets of the transactions that are aborted, because their markers may be among the damaged
    /// ones.
    #[serde(default)]
    pub aborted: Vec<i64>,
    /// The same for those that stay open.
    #[serde(default)]
    pub in_doubt: Vec<i64>,
}
