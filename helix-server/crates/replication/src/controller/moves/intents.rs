//! Why partitions are where they are, from level 10 on. A *temporary reassignment* has a target that avoids a
//! draining or dead node. It is undone if that node stays after all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_raft::GroupId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Reason;

/// What a moving partition was to have before the cluster changed that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemporaryReassignment {
    pub nodes: Vec<NodeId>,
    /// `None` if it was not moving.
    pub reason: Option<Reason>,
}

/// Copies share each part until it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intents {
    pub temporary_reassignments: Arc<BTreeMap<GroupId, TemporaryReassignment>>,
    /// Partitions that the balancer leaves alone.
    pub by_hand: Arc<BTreeSet<GroupId>>,
    /// Partitions that a temporary reassignment has cost a rack, with their topics and numbers.
    pub crowded: Arc<BTreeMap<GroupId, (Uuid, u32)>>,
    /// Nodes that have been down for so long that others take their replicas.
    pub dead: BTreeSet<NodeId>,
}

impl Intents {
    pub(super) fn set_by_hand(&mut self, group: GroupId, is_by_hand: bool) {
        if is_by_hand {
            Arc::make_mut(&mut self.by_hand).insert(group);
            self.uncrowd(group);
        } else if self.by_hand.contains(&group) {
            Arc::make_mut(&mut self.by_hand).remove(&group);
        }
    }

    pub(super) fn end_temporary_reassignment(&mut self, group: GroupId) -> Option<TemporaryReassignment> {
        self.temporary_reassignments
            .contains_key(&group)
            .then(|| Arc::make_mut(&mut self.temporary_reassignments).remove(&group))?
    }

    pub(super) fn uncrowd(&mut self, group: GroupId) {
        if self.crowded.contains_key(&group) {
            Arc::make_mut(&mut self.crowded).remove(&group);
        }
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.set_by_hand(group, false);
        self.end_temporary_reassignment(group);
        self.uncrowd(group);
    }
}
