//! What a shard keeps about partitions that may continue on one of two replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_raft::GroupId;
use uuid::Uuid;

use crate::controller::image::ClusterImage;

#[derive(Default)]
pub(crate) struct Pairs {
    /// The image that `enabled` is from.
    pub(super) image: Arc<ClusterImage>,
    /// This shard's partitions of the topics with the setting, each with its topic and number.
    pub(crate) enabled: BTreeMap<GroupId, (Uuid, u32)>,
}

#[derive(Default)]
pub(crate) struct Arbitration {
    /// The pairs that wait for their other replica, each since this tick.
    pub(super) stuck: BTreeMap<GroupId, u64>,
    /// Pairs that have been active since the last check.
    pub(crate) unchecked: BTreeSet<GroupId>,
    /// Damaged replicas that wait for the current votes.
    pub(super) damaged: BTreeSet<GroupId>,
    /// This node has won a forced election of the metadata, with an image from below level 20.
    pub(super) is_suspension_due: bool,
}

impl Arbitration {
    /// Drops all checks of a replica that has left service.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.stuck.remove(&group);
        self.unchecked.remove(&group);
        self.damaged.remove(&group);
    }
}
