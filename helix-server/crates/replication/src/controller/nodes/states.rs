//! Which nodes are joining or leaving the cluster, and which have left it.

use std::collections::BTreeMap;

use helix_platform::ids::NodeId;
use helix_raft::ReplicaId;
use serde::{Deserialize, Serialize};

/// The state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// It waits for its share of the replicas.
    Joining,
    /// It has its share.
    Active,
    /// Its replicas move away, and it gets no new ones.
    Draining,
    /// It has left. Its disks are refused for good, but a blank one may take its id.
    Gone,
}

/// The part of the image that level 9 adds about nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeStates {
    /// The nodes that are joining or draining.
    pub(crate) changing: BTreeMap<NodeId, NodeState>,
    /// The disks of nodes that have left.
    pub(crate) removed: BTreeMap<ReplicaId, NodeId>,
}
