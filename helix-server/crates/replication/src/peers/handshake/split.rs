//! What a node knows of a cluster that a recovery has split, because it gave up nodes that were only cut off.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use helix_platform::ids::{NodeId, ReplicaId};
use parking_lot::Mutex;

/// A node of the other part. The minority forgets it only in a restart, because it must take no more records.
#[derive(Debug, Default)]
pub struct Split {
    minority: Mutex<Option<NodeId>>,
    majority: OnceLock<NodeId>,
    /// The disks that have said that they belong to that majority.
    serving_disks: Mutex<BTreeSet<ReplicaId>>,
}

impl Split {
    /// A node that has given this one up, although this one's majority went on serving.
    pub fn minority(&self) -> Option<NodeId> {
        *self.minority.lock()
    }

    /// A node that this one has given up, although its majority went on serving.
    pub fn majority(&self) -> Option<NodeId> {
        self.majority.get().copied()
    }

    pub fn note_minority(&self, node: NodeId) {
        self.minority.lock().get_or_insert(node);
    }

    /// This node belongs to the cluster again, or has left it.
    pub fn forget_minority(&self, node: NodeId) {
        self.minority.lock().take_if(|it| *it == node);
    }

    pub(crate) fn note_majority(&self, node: NodeId, disk: ReplicaId) {
        self.majority.get_or_init(|| node);
        self.serving_disks.lock().insert(disk);
    }

    /// Such a disk must not hear of its removal again. After a restart, its node would obey.
    pub(crate) fn is_of_majority(&self, disk: ReplicaId) -> bool {
        self.serving_disks.lock().contains(&disk)
    }
}
