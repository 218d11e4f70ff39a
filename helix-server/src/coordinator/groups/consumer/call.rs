//! The calls of the consumer protocol, and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::member::{Assignment, Partitions, Pattern, Subscription};
use crate::config::assignment::Assignor;
use crate::config::group::GroupSettings;
use crate::controller::image::ClusterImage;

/// The epoch with which a member joins.
pub(crate) const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub(crate) const LEAVES: i32 = -1;
/// The epoch with which a static member leaves and keeps its place.
pub(crate) const PAUSES: i32 = -2;

/// What a group needs to know of the cluster.
#[derive(Clone)]
pub(crate) struct Cluster {
    /// The image has at least the metadata up to this index.
    pub(crate) metadata_index: u64,
    pub(crate) image: Arc<ClusterImage>,
    pub(crate) settings: GroupSettings,
}

/// The topics that a client may see.
pub(crate) struct Sight {
    /// Its rights are at least as new as this index of the metadata.
    pub(crate) metadata_index: u64,
    pub(crate) sees: Box<dyn Fn(&str) -> bool + Send>,
}

impl std::fmt::Debug for Sight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sight").finish_non_exhaustive()
    }
}

/// ConsumerGroupHeartbeat. Values that are `None` have not changed since the member's last request.
#[derive(Debug)]
pub(crate) struct ConsumerHeartbeat {
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) epoch: i32,
    pub(crate) instance: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: Option<i32>,
    pub(crate) topics: Option<BTreeSet<String>>,
    /// An empty one ends the subscription by pattern.
    pub(crate) pattern: Option<Pattern>,
    pub(crate) assignor: Option<Assignor>,
    pub(crate) owned: Option<Partitions>,
    pub(crate) sight: Sight,
}

/// The response to a [`ConsumerHeartbeat`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Beat {
    pub(crate) epoch: i32,
    pub(crate) interval: Duration,
    /// `None` if the member knows them.
    pub(crate) partitions: Option<Partitions>,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedConsumers {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) target_epoch: i32,
    pub(crate) assignor: Assignor,
    pub(crate) members: Vec<(Arc<str>, Subscription, Assignment)>,
}
