//! What operators are told about tiering.

use serde::{Deserialize, Serialize};

/// The tagged field of DescribeLogDirs in which Helix's commands request a [`TierReport`] for each partition.
pub const TIER_TAG: i32 = 0x4859;
/// With this one, sizes include the records that only the store has.
pub const WHOLE_SIZE_TAG: i32 = 0x485a;
/// With this one, the response has the node's [`StoreReport`].
pub const STORE_TAG: i32 = 0x485e;
/// With this one, it has the group ids of the partitions that a recovery of the metadata may have lost.
pub const FORGOTTEN_TAG: i32 = 0x4863;
/// The tagged field of a topic in CreateTopics with the history of its partitions.
pub const ATTACH_TAG: i32 = 0x485e;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TierReport {
    /// The first offset on the disk.
    pub local_start: i64,
    /// The offset after those in the store, if it has any.
    pub tiered_end: Option<i64>,
    pub remote_bytes: u64,
    /// Why nothing is uploaded, if that is so.
    pub idle: Option<String>,
    pub tier_error: Option<String>,
}

/// A [`TierReport`] as commands get it, in JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct DescribedTier {
    #[serde(flatten)]
    pub report: TierReport,
    /// No replica has dropped records beyond this offset from its disk. Each does so at its own time, also
    /// beyond the leader's `tiered_end`. Nodes of 0.4.0 don't tell it.
    pub uploaded_end: Option<i64>,
}

/// The sums of a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TierSample {
    /// Of the partitions that it leads.
    pub remote_bytes: u64,
    pub requests: u64,
    pub has_store: bool,
    pub errors: u64,
    pub first_error: Option<String>,
}

/// What a node tells the others about its store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct StoreReport {
    pub has_store: bool,
    /// The random number that this process has put there.
    pub token: Option<u64>,
    /// Those of the other nodes that it has found.
    pub seen: Vec<u64>,
    /// A hash of its advertised address.
    pub address: u32,
    pub has_error: bool,
    /// Its store works, and is that of most nodes.
    pub is_sound: bool,
    pub is_disk_full: bool,
}
