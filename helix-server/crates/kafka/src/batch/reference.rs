//! References to records in shared objects. They travel between nodes instead of the records, and are never
//! stored.

use std::fmt;
use std::sync::Arc;

use helix_raft::ReplicaId;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use tokio::time::Instant;

/// The random name of a shared object. Neither a late upload nor equal checksums can mix up two objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId(pub [u8; 16]);

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A range of a shared object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub object: ObjectId,
    pub position: u32,
    pub length: u32,
}

/// The replicas of one partition, or some of them.
pub type Replicas = SmallVec<ReplicaId, 3>;

/// The records of a batch, as other nodes have downloaded them.
#[derive(Debug, PartialEq, Eq)]
pub struct Downloaded {
    pub reference: Reference,
    /// The replicas whose nodes have confirmed the download.
    pub holders: Replicas,
    /// Later, these nodes may have dropped it.
    pub until: Instant,
}

/// The part of an entry's payload that begins at `position`, and that other nodes have downloaded.
#[derive(Debug)]
pub struct DownloadedPart {
    pub position: usize,
    pub records: Arc<Downloaded>,
}
