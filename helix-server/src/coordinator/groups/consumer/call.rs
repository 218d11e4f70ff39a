//! The calls of the consumer protocol, and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::member::{Assignment, Partition, Partitions, Pattern, Subscription};
use crate::config::assignment::Assignor;
use crate::config::group::GroupSettings;
use crate::controller::image::ClusterImage;
use crate::pattern::{Expression, PatternError, Search};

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
    /// The same if it is a share group.
    pub(crate) share_settings: GroupSettings,
}

/// The topics that a client may see.
#[derive(Clone)]
pub(crate) struct Sight {
    /// Its rights are at least as new as this index of the metadata.
    pub(crate) metadata_index: u64,
    pub(crate) sees: Arc<dyn Fn(&str) -> bool + Send + Sync>,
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
    pub(crate) topics: Option<Arc<BTreeSet<String>>>,
    /// An empty one ends the subscription by pattern.
    pub(crate) pattern: Option<Pattern>,
    /// The topics of the pattern, if it is new to the group.
    pub(crate) matched: Option<Box<Matched>>,
    pub(crate) assignor: Option<Assignor>,
    pub(crate) owned: Option<Partitions>,
    pub(crate) sight: Sight,
}

impl ConsumerHeartbeat {
    /// The memory of those parts that can be large.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.member, &self.client_id].into_iter().chain(&self.instance).chain(&self.rack);
        let texts = texts.chain(self.topics.as_deref().into_iter().flatten());
        let owned = self.owned.as_ref().map_or(0, |owned| owned.len() * size_of::<Partition>());
        owned + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    }
}

/// Asks for the topics of a pattern.
#[derive(Debug, Clone)]
pub(crate) struct Matching {
    pub(crate) group: String,
    pub(crate) pattern: Pattern,
    pub(crate) expression: Arc<Expression>,
    pub(crate) sight: Sight,
    pub(crate) image: Arc<ClusterImage>,
}

impl Matching {
    pub(crate) fn select(&self, search: &mut Search<'_>) -> Result<BTreeSet<String>, PatternError> {
        let mut names = BTreeSet::new();
        for topic in self.image.topics() {
            names.extend(search.selects(&topic.name, &*self.sight.sees)?.then(|| topic.name.clone()));
        }
        Ok(names)
    }
}

/// The response to a [`Matching`].
#[derive(Debug)]
pub(crate) struct Matched {
    pub(crate) matching: Matching,
    pub(crate) topics: Result<BTreeSet<String>, PatternError>,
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
    /// The most memory of this copy.
    pub(crate) bytes: usize,
}
