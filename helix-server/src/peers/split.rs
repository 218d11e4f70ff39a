//! What a node knows of a cluster that a recovery has split, because it gave up nodes that were only cut off.

use std::sync::OnceLock;

use parking_lot::Mutex;

use crate::ids::NodeId;

/// A node of the other part. The minority forgets it only in a restart, because it must take no more records.
#[derive(Debug, Default)]
pub(crate) struct Split {
    minority: Mutex<Option<NodeId>>,
    majority: OnceLock<NodeId>,
}

impl Split {
    /// A node that has given this one up, although this one's majority went on serving.
    pub(crate) fn minority(&self) -> Option<NodeId> {
        *self.minority.lock()
    }

    /// A node that this one has given up, although its majority went on serving.
    pub(crate) fn majority(&self) -> Option<NodeId> {
        self.majority.get().copied()
    }

    pub(crate) fn note_minority(&self, node: NodeId) {
        self.minority.lock().get_or_insert(node);
    }

    /// This node belongs to the cluster again, or has left it.
    pub(crate) fn forget_minority(&self, node: NodeId) {
        self.minority.lock().take_if(|it| *it == node);
    }

    pub(super) fn note_majority(&self, node: NodeId) {
        self.majority.get_or_init(|| node);
    }
}
