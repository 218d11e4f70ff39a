//! What a node reports to the console about its disk and its replicas.

use helix_platform::ops::journal::Rates;
use helix_raft::GroupId;
use serde::{Deserialize, Serialize};

/// What fills the disk of a node, and its traffic.
#[derive(Debug, Serialize, Deserialize)]
pub struct Usage {
    /// `None` if the file system doesn't tell.
    pub disk: Option<DiskUse>,
    pub replicas: Vec<ReplicaUse>,
    /// `None` until the node has run for an interval.
    pub topic_rates: Option<Vec<(String, Rates)>>,
}

/// The parts of a disk, which add up to the total.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct DiskUse {
    pub total_bytes: u64,
    pub topics_bytes: u64,
    /// What else the log's files hold: deleted records, and a little for indexes and metadata.
    pub deleted_bytes: u64,
    /// Files that are prepared for new records.
    pub spare_bytes: u64,
    /// The rest of what the file system holds or reserves.
    pub other_bytes: u64,
    pub free_bytes: u64,
}

/// The offsets and the size of one replica.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ReplicaUse {
    pub group: GroupId,
    /// The replica leads or hears its leader. Otherwise its offsets may be old.
    pub is_current: bool,
    pub oldest: i64,
    pub newest: i64,
    /// Some offsets have no record, because of compaction or transactions.
    pub has_gaps: bool,
    pub bytes: u64,
}

/// What a replica has in object storage.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct RemoteUse {
    pub bytes: u64,
    /// The bytes in object storage that the replica's disk no longer has.
    pub trimmed_bytes: u64,
}

/// The replicas that have anything in object storage. The encoding has an option, which is always `Some`.
pub type RemoteUsage = Option<Vec<(GroupId, RemoteUse)>>;
