//! What a shard keeps about partitions that may continue on one of two replicas.

use std::collections::BTreeMap;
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
