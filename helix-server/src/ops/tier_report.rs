//! What operators are told about tiering.

use serde::{Deserialize, Serialize};

/// The tagged field of DescribeLogDirs in which Helix's commands request a [`TierReport`] for each partition.
pub(crate) const TIER_TAG: i32 = 0x4859;
/// With this one, sizes include the records that only the store has.
pub(crate) const WHOLE_SIZE_TAG: i32 = 0x485a;
/// With this one, the response has the node's [`StoreReport`].
pub(crate) const STORE_TAG: i32 = 0x485e;
/// With this one, it has the group ids of the partitions that a recovery of the metadata may have lost.
pub(crate) const FORGOTTEN_TAG: i32 = 0x4863;
/// The tagged field of a topic in CreateTopics with the history of its partitions.
pub(crate) const ATTACH_TAG: i32 = 0x485e;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TierReport {
    /// The first offset on the disk.
    pub(crate) local_start: i64,
    /// The offset after those in the store, if it has any.
    pub(crate) tiered_end: Option<i64>,
    pub(crate) remote_bytes: u64,
    /// Why nothing is uploaded, if that is so.
    pub(crate) idle: Option<String>,
    pub(crate) tier_error: Option<String>,
}

/// A [`TierReport`] as commands get it, in JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DescribedTier {
    #[serde(flatten)]
    pub(crate) report: TierReport,
    /// No replica has dropped records beyond this offset from its disk. Each does so at its own time, also
    /// beyond the leader's `tiered_end`. Nodes of 0.4.0 don't tell it.
    pub(crate) uploaded_end: Option<i64>,
}

/// The sums of a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TierSample {
    /// Of the partitions that it leads.
    pub(crate) remote_bytes: u64,
    pub(crate) requests: u64,
    pub(crate) has_store: bool,
    pub(crate) errors: u64,
    pub(crate) first_error: Option<String>,
}

/// What a node tells the others about its store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct StoreReport {
    pub(crate) has_store: bool,
    /// The random number that this process has put there.
    pub(crate) token: Option<u64>,
    /// Those of the other nodes that it has found.
    pub(crate) seen: Vec<u64>,
    /// A hash of its advertised address.
    pub(crate) address: u32,
    pub(crate) has_error: bool,
    /// Its store works, and is that of most nodes.
    pub(crate) is_sound: bool,
    pub(crate) is_disk_full: bool,
}
