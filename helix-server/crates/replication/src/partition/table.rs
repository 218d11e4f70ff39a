//! The partition replicas of this node, for readers.

use std::sync::Arc;

use helix_raft::GroupId;
use parking_lot::RwLock;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::partition::view::PartitionView;

/// The views of this node's partition replicas, by group. Changes only when a replica is added or removed.
#[derive(Debug, Default)]
pub struct PartitionTable {
    views: RwLock<FxHashMap<GroupId, Arc<PartitionView>>>,
    /// The pairs that have shrunk to their replica on this node.
    lone: RwLock<FxHashSet<GroupId>>,
}

impl PartitionTable {
    /// The view of a partition replica on this node.
    pub fn get(&self, group: GroupId) -> Option<Arc<PartitionView>> {
        self.views.read().get(&group).cloned()
    }

    /// The number of partition replicas on this node.
    pub fn len(&self) -> usize {
        self.views.read().len()
    }

    /// All views.
    pub fn all(&self) -> Vec<Arc<PartitionView>> {
        self.views.read().values().cloned().collect()
    }

    pub(crate) fn insert(&self, view: Arc<PartitionView>) {
        self.views.write().insert(view.group, view);
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.views.write().remove(&group);
        self.set_lone(group, false);
    }

    pub(crate) fn set_lone(&self, group: GroupId, is_lone: bool) {
        if is_lone {
            self.lone.write().insert(group);
        } else {
            self.lone.write().remove(&group);
        }
    }

    pub fn lone_replicas(&self) -> Vec<GroupId> {
        self.lone.read().iter().copied().collect()
    }

    pub fn has_lone_replicas(&self) -> bool {
        !self.lone.read().is_empty()
    }
}
