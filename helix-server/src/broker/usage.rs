//! What a node reports to the console about its disk and its replicas.

use helix_raft::GroupId;
use serde::{Deserialize, Serialize};

use crate::ops::journal::Rates;

/// What fills the disk of a node, and its traffic.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// `None` if the file system doesn't tell.
    pub(crate) disk: Option<DiskUse>,
    pub(crate) replicas: Vec<ReplicaUse>,
    /// `None` until the node has run for an interval.
    pub(crate) topic_rates: Option<Vec<(String, Rates)>>,
}

/// The parts of a disk, which add up to the total.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct DiskUse {
    pub(crate) total_bytes: u64,
    pub(crate) topics_bytes: u64,
    /// What else the log's files hold: deleted records, and a little for indexes and metadata.
    pub(crate) deleted_bytes: u64,
    /// Files that are prepared for new records.
    pub(crate) spare_bytes: u64,
    /// The rest of what the file system holds or reserves.
    pub(crate) other_bytes: u64,
    pub(crate) free_bytes: u64,
}

/// The offsets and the size of one replica.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ReplicaUse {
    pub(crate) group: GroupId,
    /// The replica leads or hears its leader. Otherwise its offsets may be old.
    pub(crate) is_current: bool,
    pub(crate) oldest: i64,
    pub(crate) newest: i64,
    /// Some offsets have no record, because of compaction or transactions.
    pub(crate) has_gaps: bool,
    pub(crate) bytes: u64,
}

/// What a replica has in object storage.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct RemoteUse {
    pub(crate) bytes: u64,
    /// The bytes in object storage that the replica's disk no longer has.
    pub(crate) trimmed_bytes: u64,
}

/// The replicas that have anything in object storage. The encoding has an option, which is always `Some`.
pub(crate) type RemoteUsage = Option<Vec<(GroupId, RemoteUse)>>;
