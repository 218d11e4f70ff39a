//! What a shard keeps about partitions that may continue on one of two replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_raft::{GroupId, Incarnation, ReplicaId};
use uuid::Uuid;

use crate::controller::image::ClusterImage;

#[derive(Default)]
pub(super) struct Pairs {
    /// The image that `enabled` is from.
    pub(super) image: Arc<ClusterImage>,
    /// This shard's partitions of the topics with the setting, each with its topic and number.
    pub(super) enabled: BTreeMap<GroupId, (Uuid, u32)>,
    /// The last process of each disk that has announced its stop.
    pub(super) stopping: BTreeMap<ReplicaId, Incarnation>,
}

#[derive(Default)]
pub(super) struct Arbitration {
    /// The last process of each disk that was out of reach, and the tick of its return.
    pub(super) outages: BTreeMap<ReplicaId, (Incarnation, Option<u64>)>,
    /// The pairs that wait for their other replica, each since this tick.
    pub(super) stuck: BTreeMap<GroupId, u64>,
    /// Pairs that have been active since the last check.
    pub(super) unchecked: BTreeSet<GroupId>,
    /// Damaged replicas that wait for the current votes.
    pub(super) damaged: Vec<GroupId>,
    /// This node has won a forced election of the metadata, with an image from below level 20.
    pub(super) is_suspension_due: bool,
}
