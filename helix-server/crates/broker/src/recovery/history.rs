//! Finds what object storage has of a partition without a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_platform::config::topic::tier::{
    ENABLE, RECOVER_WITHOUT_HISTORY, asks_for_deletion, is_enabled, is_true,
};
use helix_platform::ids::NodeId;
use helix_platform::store::StoreError;
use helix_raft::{GroupId, planted};
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::internal_topics::is_coordinated;
use helix_replication::controller::image::{PartitionImage, TopicImage};
use helix_replication::partition::tier::history::History;
use helix_replication::tier::description::{DESCRIPTIONS, Description};
use helix_replication::tier::members::NOT_OWNED;
use helix_replication::tier::object::{SEGMENTS, parse_name};
use thiserror::Error;
use tokio::time::{Instant, sleep, timeout_at};

use crate::broker::Broker;

const PROOF_TIME: Duration = Duration::from_secs(10);
const PROOF_PAUSE: Duration = Duration::from_millis(200);
pub(super) const STORE_REQUESTS_AT_ONCE: usize = 32;

/// Switching tiering off keeps the history.
fn is_or_was_tiered(configs: &BTreeMap<String, String>) -> bool {
    is_enabled(configs) || (configs.contains_key(ENABLE) && !is_given_up(configs))
}

fn is_given_up(configs: &BTreeMap<String, String>) -> bool {
    let goes_without = configs.get(RECOVER_WITHOUT_HISTORY).is_some_and(|it| is_true(it));
    asks_for_deletion(configs) || (goes_without && !is_enabled(configs))
}

/// Which partitions may have history. The settings of their topics can't tell, because a forced recovery of
/// the metadata takes changes back.
pub struct Listing {
    /// The groups that the store has descriptions of.
    pub described: BTreeSet<GroupId>,
    /// Settings may be lost, and the store doesn't say which.
    suspects_all: bool,
}

impl Listing {
    pub async fn read(broker: &Broker, may_have_lost_settings: bool, until: Instant) -> Self {
        let tier = broker.tier();
        if !tier.remote.exists() || planted("settings-hide-history") {
            return Self { described: BTreeSet::new(), suspects_all: false };
        }
        let described = timeout_at(until, described_groups(broker)).await.ok().and_then(Result::ok);
        let suspects_all = may_have_lost_settings
            && !planted("silent-store-has-nothing")
            && (described.is_none() || timeout_at(until, looks_unused(broker)).await.unwrap_or(true));
        Self { described: described.unwrap_or_default(), suspects_all }
    }

    /// Whether the partition must not continue before the store has told of its history.
    pub fn waits_for_store(&self, topic: &TopicImage, group: GroupId) -> bool {
        let is_suspect = self.described.contains(&group) || (self.suspects_all && !is_coordinated(topic));
        is_or_was_tiered(&topic.configs) || (is_suspect && !is_given_up(&topic.configs))
    }

    pub fn may_have_history(&self, topic: &TopicImage, group: GroupId) -> bool {
        self.waits_for_store(topic, group) || self.described.contains(&group)
    }
}

pub struct Found {
    pub offsets: Range<i64>,
    /// What lets a replica continue after them.
    pub attachment: Attachment,
    /// Those of its topic, when it was last described.
    pub configs: BTreeMap<String, String>,
}

/// Why no replica can continue after the history.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// The store has segments up to this offset. No waiting mends that.
    #[error("it was not described; only the old disk can tell")]
    NotDescribed { end: i64 },
    /// An empty mount point looks like a store that was never used.
    #[error("node {0} has never written to this store: check that it is mounted")]
    NotUsedBy(NodeId),
    #[error("{0}")]
    Unavailable(String),
}

impl From<StoreError> for HistoryError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

async fn described_groups(broker: &Broker) -> Result<BTreeSet<GroupId>, StoreError> {
    let (tier, cluster) = (broker.tier(), broker.cluster_id());
    let parent = format!("{cluster}/{DESCRIPTIONS}");
    let folders = tier.remote.call(|store| async move { store.folders(&parent).await }).await?;
    let groups = folders.iter().filter_map(|it| it.rsplit('/').next()?.parse().ok().map(GroupId));
    Ok(groups.filter(|group| !tier.remote.own_folder(*group).is_set_aside()).collect())
}

/// Whether the store has no token of any missing node, as an empty mount point.
async fn looks_unused(broker: &Broker) -> bool {
    let image = broker.image();
    let missing = Vec::from_iter(image.brokers().map(|it| it.node).filter(|node| !broker.is_running(*node)));
    if missing.is_empty() {
        return false;
    }
    let members = broker.tier().remote.members(broker.cluster_id()).await;
    !members.is_ok_and(|it| it.tokens.iter().any(|(node, _)| missing.contains(node)))
}

/// The names of the topics that these groups have belonged to. It is `group-ID` if the description is
/// unreadable.
pub(crate) async fn topic_names(broker: &Broker, groups: Vec<GroupId>, until: Instant) -> BTreeSet<String> {
    let name_of = |group| async move {
        let found = timeout_at(until, description(broker, group)).await.ok().and_then(Result::ok).flatten();
        found.map_or_else(|| format!("group-{}", group.0), |(it, _)| it.topic.name)
    };
    stream::iter(groups).map(name_of).buffered(STORE_REQUESTS_AT_ONCE).collect().await
}

pub async fn find(
    broker: &Broker,
    topic: &TopicImage,
    partition: &PartitionImage,
) -> Result<Option<Found>, HistoryError> {
    let (tier, stores) = (broker.tier(), &broker.health().view().stores);
    if !(tier.remote.exists() || stores.reports().any(|it| it.has_store)) || planted("history-left-behind") {
        return Ok(None);
    }
    after_start(broker, || tier.is_probed()).await;
    if tier.owns_store() == Some(false) {
        return Err(HistoryError::Unavailable(NOT_OWNED.to_owned()));
    }
    match description(broker, partition.group).await? {
        // The metadata has forgotten that topic, and has given its group to this one.
        Some((description, _)) if description.topic.id != topic.topic_id => Ok(None),
        Some((Description { attachment, topic, .. }, history)) => {
            let found =
                Found { offsets: history.log_start..attachment.end(), attachment, configs: topic.configs };
            Ok(Some(found).filter(|it| it.offsets.end > 0))
        }
        None => {
            check_store(broker, partition).await?;
            check_no_segments(broker, partition.group).await.map(|()| None)
        }
    }
}

async fn description(broker: &Broker, group: GroupId) -> Result<Option<(Description, History)>, StoreError> {
    let remote = &broker.tier().remote;
    let folder = remote.own_folder(group);
    remote.call(move |store| async move { Description::find(&store, folder).await }).await
}

/// A plan that is made sooner after a start would take a healthy store for a silent one.
pub async fn await_store(broker: &Broker) {
    after_start(broker, || !broker.tier().remote.exists() || broker.tier().is_probed()).await;
}

/// Waits for something that takes seconds after a start.
async fn after_start(broker: &Broker, holds: impl Fn() -> bool) {
    let until = broker.parts.started + PROOF_TIME;
    while !holds() && broker.health().view().stores.fault.is_none() && Instant::now() < until {
        sleep(PROOF_PAUSE).await;
    }
}

/// A description counts in any store. Its absence counts only in the one that the missing replicas have used.
async fn check_store(broker: &Broker, partition: &PartitionImage) -> Result<(), HistoryError> {
    let (tier, image) = (broker.tier(), broker.image());
    after_start(broker, || tier.is_proven()).await;
    let (is_proven, users) = (tier.is_proven(), tier.users().await.map_err(HistoryError::Unavailable)?);
    let is_holder = |node: &NodeId| image.holders(partition).any(|it| it.node == *node);
    let mut witnesses = image.brokers().map(|it| it.node).filter(|node| !is_proven || is_holder(node));
    let stranger = witnesses.find(|node| !broker.is_running(*node) && !users.contains(node));
    if let Some(node) = stranger.filter(|_| !planted("empty-mount-has-nothing")) {
        return Err(HistoryError::NotUsedBy(node));
    }
    if is_proven {
        return Ok(());
    }
    let why = broker.health().view().stores.fault.clone();
    Err(HistoryError::Unavailable(why.unwrap_or_else(|| "this node may have another store".to_owned())))
}

async fn check_no_segments(broker: &Broker, group: GroupId) -> Result<(), HistoryError> {
    if broker.image().attachments().contains_key(&group) {
        return Ok(());
    }
    let remote = &broker.tier().remote;
    let names = remote.names(remote.own_folder(group).path(SEGMENTS)).await?;
    let ends = names.iter().map(|name| parse_name(name).map_or(i64::MAX, |(_, end)| end));
    ends.max().map_or(Ok(()), |end| Err(HistoryError::NotDescribed { end }))
}
