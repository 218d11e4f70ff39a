//! The calls of the consumer protocol, and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::pattern::{Expression, PatternError, Search};
use helix_platform::config::group::GroupSettings;
use helix_platform::config::group::assignment::Assignor;
use helix_platform::security::acl::authorizer::Grounds;
use helix_replication::controller::image::{ClusterImage, TopicImage};

use super::member::{Assignment, Partition, Partitions, Pattern, Subscription};

/// The epoch with which a member joins.
pub const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVES: i32 = -1;
/// The epoch with which a static member leaves and keeps its place.
pub const PAUSES: i32 = -2;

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
pub struct Sight {
    /// Its rights are at least as new as this index of the metadata.
    pub metadata_index: u64,
    /// What `sees` follows from; `None` without an authorizer.
    pub grounds: Option<Arc<Grounds>>,
    pub sees: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl std::fmt::Debug for Sight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sight").finish_non_exhaustive()
    }
}

/// ConsumerGroupHeartbeat. Values that are `None` have not changed since the member's last request.
#[derive(Debug)]
pub struct ConsumerHeartbeat {
    pub group: String,
    pub member: String,
    pub epoch: i32,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Arc<BTreeSet<String>>>,
    /// An empty one ends the subscription by pattern.
    pub pattern: Option<Pattern>,
    /// The topics of the pattern, if it is new to the group.
    pub matched: Option<Box<Matched>>,
    pub assignor: Option<Assignor>,
    pub owned: Option<Partitions>,
    pub sight: Sight,
}

impl ConsumerHeartbeat {
    /// The memory of those parts that can be large.
    pub fn bytes(&self) -> usize {
        let texts = [&self.member, &self.client_id].into_iter().chain(&self.instance).chain(&self.rack);
        let texts = texts.chain(self.topics.as_deref().into_iter().flatten());
        let owned = self.owned.as_ref().map_or(0, |owned| owned.len() * size_of::<Partition>());
        owned + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    }
}

/// Asks for the topics of a pattern.
#[derive(Debug, Clone)]
pub struct Matching {
    pub group: String,
    pub pattern: Pattern,
    pub expression: Arc<Expression>,
    pub sight: Sight,
    pub image: Arc<ClusterImage>,
    /// An earlier image and the pattern's topics in it, for the same rights. Only changed topics are then
    /// matched.
    pub earlier: Option<(Arc<ClusterImage>, Arc<BTreeSet<String>>)>,
}

impl Matching {
    pub(crate) fn select(&self, search: &mut Search<'_>) -> Result<BTreeSet<String>, PatternError> {
        let (mut names, changed) = self.split();
        for topic in changed {
            names.extend(search.selects(&topic.name, &*self.sight.sees)?.then(|| topic.name.clone()));
        }
        Ok(names)
    }

    /// The names that are known to be selected, and the topics that have to be matched.
    fn split(&self) -> (BTreeSet<String>, Vec<Arc<TopicImage>>) {
        let Some((image, names)) = &self.earlier else {
            return (BTreeSet::new(), self.image.topics().cloned().collect());
        };
        let (mut names, changes) = (BTreeSet::clone(names), self.image.topics_changed_since(image));
        for topic in changes.iter().filter_map(|change| change.before.as_ref()) {
            names.remove(&topic.name);
        }
        (names, changes.into_iter().filter_map(|change| change.now).collect())
    }
}

/// The response to a [`Matching`].
#[derive(Debug)]
pub struct Matched {
    pub(crate) matching: Matching,
    pub topics: Result<BTreeSet<String>, PatternError>,
}

/// The response to a [`ConsumerHeartbeat`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beat {
    pub epoch: i32,
    pub interval: Duration,
    /// `None` if the member knows them.
    pub partitions: Option<Partitions>,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumers {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: Assignor,
    pub members: Vec<(Arc<str>, Subscription, Assignment)>,
    /// The most memory of this copy.
    pub bytes: usize,
}
