//! Makes the replicas of this node match the image: creates missing ones, releases those that have moved
//! away, and deletes those of deleted topics.
//!
//! Each image is compared with the one before it, so the cost of a change doesn't depend on the number of
//! topics.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::config::live::{Altered, LiveConfig};
use helix_platform::config::topic::TopicConfig;
use helix_platform::config::{BrokerConfig, HostPort};
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::ids::NodeId;
use helix_platform::watch;
use helix_raft::{GroupId, Incarnation, Index, Position, ReplicaId, planted};
use helix_replication::cluster::ClusterLink;
use helix_replication::controller::commands::{BrokerRegistration, METADATA_GROUP};
use helix_replication::controller::image::topics::TopicChange;
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage, internal_topics};
use helix_replication::controller::levels::{cluster_size, metadata_replicas};
use helix_replication::peers::RegisteredNode;
use helix_replication::shard::Shards;
use helix_replication::shard::mailbox::{MoveMessage, WantedPartition};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{debug, error, info};
use uuid::Uuid;

/// Pause between two rounds of deletions and releases. Each round writes a checkpoint of all metadata, so
/// topics that are deleted one by one share it.
const DELETION_PAUSE: Duration = Duration::from_secs(1);
/// A checkpoint follows this long after a change of the topics. A node that restarts without a quorum knows no
/// later metadata, and a recovery plan needs its partitions.
const CHECKPOINT_DELAY: Duration = Duration::from_secs(1);
/// Larger checkpoints are rarer, so that they take a fixed share of the disk's time.
const CHECKPOINT_DELAY_PER_REPLICA: Duration = Duration::from_micros(200);

/// Differences between the image and the replicas of this node.
#[derive(Debug, Default)]
struct Difference {
    create: Vec<WantedPartition>,
    /// Groups with new target replicas or a new takeover.
    reassign: Vec<(GroupId, Vec<ReplicaId>)>,
    /// Groups with a new topic configuration.
    configure: Vec<(GroupId, Arc<TopicConfig>)>,
    delete: Vec<GroupId>,
}

/// Compares the node's replicas with the image, and sends the differences to the shards.
pub(crate) struct Reconciler {
    pub(crate) me: ReplicaId,
    pub(crate) incarnation: Incarnation,
    pub(crate) suspect_log_updates: mpsc::UnboundedSender<SuspectLogUpdate>,
    pub(crate) founded: Arc<FoundedCluster>,
    pub(crate) image: Arc<ArcSwap<ClusterImage>>,
    pub(crate) shards: Shards,
    pub(crate) cluster: ClusterLink,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) node: NodeId,
    /// Becomes true once the shards have been sent an image with the registration of this process.
    pub(crate) is_current: watch::Sender<bool>,
    /// The last image that the shards have been sent, and an index that it includes.
    pub(crate) followed: watch::Sender<(Index, Arc<ClusterImage>)>,
    pub(crate) has_left: watch::Sender<bool>,
    /// The groups of forgotten topics whose records are in files.
    pub(crate) saved_logs: watch::Sender<BTreeSet<GroupId>>,
}

/// The last request to the shard of a group.
struct Requested {
    replicas: Vec<ReplicaId>,
    /// `None` for the metadata.
    config: Option<Arc<TopicConfig>>,
    moved: Moved,
}

/// The number of a group's move, and its floor.
type Moved = (Option<u64>, Option<Position>);

fn moved(image: &ClusterImage, group: GroupId) -> Moved {
    (image.moves().of(group).map(|one| one.number), image.moves().floor(group))
}

/// The effective configuration of a topic, and what it was resolved from.
struct Resolved {
    topic: Arc<TopicImage>,
    broker: Arc<BrokerConfig>,
    is_held: bool,
    config: Arc<TopicConfig>,
}

impl Resolved {
    fn of(topic: &Arc<TopicImage>, broker: &Arc<BrokerConfig>, is_held: bool) -> Self {
        let config = internal_topics::config_of(topic, broker);
        let config = Arc::new(if is_held { config.held() } else { config });
        Self { topic: Arc::clone(topic), broker: Arc::clone(broker), is_held, config }
    }

    /// An image shares unchanged topics with the one before it, so comparing pointers is enough.
    fn is_of(&self, topic: &Arc<TopicImage>, broker: &Arc<BrokerConfig>, is_held: bool) -> bool {
        Arc::ptr_eq(&self.topic, topic) && Arc::ptr_eq(&self.broker, broker) && self.is_held == is_held
    }
}

/// A checkpoint of the metadata that is on its way to the disk, and what may go once it is there. An older
/// one would bring the groups back at the next start, without their logs.
struct Checkpoint {
    synced: oneshot::Receiver<()>,
    /// How many of the groups to delete it covers.
    deleted: usize,
    left: BTreeMap<GroupId, Position>,
}

/// What this node has.
struct Present {
    /// The last image that was compared, and the broker's configuration at that time.
    compared: Arc<ClusterImage>,
    broker: Arc<BrokerConfig>,
    /// The size of the cluster for which that configuration was computed.
    configured_nodes: Option<usize>,
    /// Groups that the shards were asked to create.
    created: BTreeMap<GroupId, Requested>,
    /// Effective configurations of topics with replicas on this node.
    configs: HashMap<Uuid, Resolved>,
    /// Groups that the WAL had at the start.
    stored: BTreeSet<GroupId>,
    /// Groups with data on this node that the last image doesn't have. They are deleted once an image shows
    /// that they have existed.
    unlisted: BTreeSet<GroupId>,
    /// Those of them that a forced recovery has forgotten stay until they are among these.
    saved_logs: BTreeSet<GroupId>,
    /// Stored groups whose logs had entries, and that have not been opened.
    unopened: BTreeSet<GroupId>,
    /// Created groups that have left this node, with their floors.
    left: BTreeMap<GroupId, Position>,
    /// The groups that had left at the last synced checkpoint.
    left_on_disk: BTreeMap<GroupId, Position>,
    /// Groups to delete in the next round.
    to_delete: Vec<GroupId>,
    /// The groups of this node at the time when the cluster registered this process.
    at_registration: Option<BTreeSet<GroupId>>,
    /// When the changes of topics get a checkpoint, if there are any.
    checkpoint_due: Option<Instant>,
}

impl Present {
    fn has_data(&self, group: GroupId) -> bool {
        self.created.contains_key(&group) || self.unopened.contains(&group)
    }

    /// Metadata from disk may be long out of date, so nothing is released by it.
    fn has_data_to_drop(&self) -> bool {
        !self.to_delete.is_empty() || (!self.left.is_empty() && self.at_registration.is_some())
    }

    fn releasable(&self) -> impl Iterator<Item = (GroupId, Position)> {
        let left = self.left.iter().map(|(group, floor)| (*group, *floor));
        left.filter(|(group, floor)| self.left_on_disk.get(group) == Some(floor))
    }

    fn needs_checkpoint(&self) -> bool {
        !self.to_delete.is_empty() || self.releasable().count() < self.left.len()
    }

    fn schedule_checkpoint(&mut self) {
        let delay = CHECKPOINT_DELAY + CHECKPOINT_DELAY_PER_REPLICA * self.created.len() as u32;
        self.checkpoint_due.get_or_insert(Instant::now() + delay);
    }

    /// The effective configuration of a topic.
    fn config_of(&mut self, topic: &Arc<TopicImage>) -> Arc<TopicConfig> {
        let (broker, is_held) = (&self.broker, self.compared.is_held(topic));
        let resolved =
            self.configs.entry(topic.topic_id).or_insert_with(|| Resolved::of(topic, broker, is_held));
        if !resolved.is_of(topic, broker, is_held) {
            *resolved = Resolved::of(topic, broker, is_held);
        }
        Arc::clone(&resolved.config)
    }

    /// Removes the unlisted groups whose data can go.
    fn take_deleted(&mut self, image: &ClusterImage) -> Vec<GroupId> {
        let allocated = self.unlisted.iter().copied().take_while(|group| image.was_allocated(*group));
        let can_go = |group: &GroupId| image.knows_creation_of(*group) || self.saved_logs.contains(group);
        let deleted = Vec::from_iter(allocated.filter(can_go));
        for group in &deleted {
            self.unlisted.remove(group);
        }
        deleted
    }

    /// Updates the unlisted groups after a change of a topic.
    fn note_change(&mut self, TopicChange { before, now }: &TopicChange) {
        let groups = |topic: &Option<Arc<TopicImage>>| -> Vec<GroupId> {
            topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group).collect()
        };
        let here = |group: &GroupId| self.created.contains_key(group) || self.stored.contains(group);
        self.unlisted.extend(groups(before).into_iter().filter(here));
        for group in groups(now) {
            self.unlisted.remove(&group);
        }
        if let (Some(before), None) = (before, now) {
            self.configs.remove(&before.topic_id);
        }
    }
}

/// Follows the image until its publisher is gone. `stored` are the groups in the WAL, and whether each has
/// entries.
pub(crate) async fn run(
    reconciler: Reconciler,
    mut applied: watch::Receiver<Index>,
    stored: Vec<(GroupId, bool)>,
) {
    let mut present = reconciler.initial(&stored);
    if reconciler.follow_while_closed(&mut applied, &mut present).await.is_err() {
        return;
    }
    let (mut next_deletion, mut checkpoint) = (Instant::now(), None);
    let mut saved_logs = reconciler.saved_logs.subscribe();
    loop {
        let index = applied.get_and_update();
        present.saved_logs = saved_logs.get_and_update();
        let image = reconciler.image.load_full();
        reconciler.follow_nodes(&image, &present.compared);
        reconciler.note_registration(&image, &mut present);
        reconciler.apply_broker_configs(&image, &mut present);
        let difference = reconciler.compare(&image, &mut present);
        reconciler.apply(difference, &mut present);
        if present.at_registration.is_some() && !reconciler.is_current.get() {
            reconciler.shards.tell_all(|| MoveMessage::Current);
            reconciler.is_current.send_replace(true);
        }
        reconciler.followed.send_replace((index, image));
        if checkpoint.is_none() && present.has_data_to_drop() && Instant::now() >= next_deletion {
            reconciler.release(&mut present).await;
            checkpoint = present.needs_checkpoint().then(|| Checkpoint {
                synced: reconciler.shards.checkpoint_metadata(index),
                deleted: present.to_delete.len(),
                left: present.left.clone(),
            });
            next_deletion = Instant::now() + DELETION_PAUSE;
        }
        if present.checkpoint_due.take_if(|at| *at <= Instant::now()).is_some() {
            // Nothing waits for this one.
            drop(reconciler.shards.checkpoint_metadata(index));
        }
        let is_synced = async {
            match &mut checkpoint {
                Some(checkpoint) => return (&mut checkpoint.synced).await.is_ok(),
                None if present.has_data_to_drop() => tokio::time::sleep_until(next_deletion).await,
                None => std::future::pending().await,
            }
            false
        };
        let is_synced = tokio::select! {
            biased;
            is_synced = is_synced => is_synced,
            changed = applied.changed() => if changed.is_ok() { continue } else { return },
            Ok(()) = saved_logs.changed() => continue,
            () = sleep_until_due(present.checkpoint_due) => continue,
        };
        if let Some(checkpoint) = checkpoint.take().filter(|_| is_synced) {
            reconciler.delete(&mut present, checkpoint.deleted);
            present.left_on_disk = checkpoint.left;
            reconciler.release(&mut present).await;
        }
    }
}

async fn sleep_until_due(due: Option<Instant>) {
    match due {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

impl Reconciler {
    /// The state before the first image.
    fn initial(&self, stored: &[(GroupId, bool)]) -> Present {
        let founders = self.founded.members.iter().map(|member| member.replica).collect();
        let metadata = Requested { replicas: founders, config: None, moved: Moved::default() };
        let partitions = stored.iter().filter(|(group, _)| *group != METADATA_GROUP);
        let unopened =
            partitions.clone().filter(|(_, has_entries)| *has_entries).map(|(group, _)| *group).collect();
        let stored: BTreeSet<GroupId> = partitions.map(|(group, _)| *group).collect();
        Present {
            compared: Arc::default(),
            broker: self.config.get(),
            configured_nodes: None,
            created: [(METADATA_GROUP, metadata)].into(),
            configs: HashMap::new(),
            unlisted: stored.clone(),
            saved_logs: BTreeSet::new(),
            stored,
            unopened,
            left: BTreeMap::new(),
            left_on_disk: BTreeMap::new(),
            to_delete: Vec::new(),
            at_registration: None,
            checkpoint_due: None,
        }
    }

    /// Follows only the nodes, until the image has a level at which this node serves. The data of all
    /// partitions stays as the earlier release has left it.
    async fn follow_while_closed(
        &self,
        applied: &mut watch::Receiver<Index>,
        present: &mut Present,
    ) -> Result<(), watch::SendersGone> {
        let mut before = Arc::clone(&present.compared);
        loop {
            let index = applied.get_and_update();
            let image = self.image.load_full();
            if self.config.started().levels.serves(image.levels().helix()) {
                return Ok(());
            }
            self.follow_nodes(&image, &before);
            self.apply_broker_configs(&image, present);
            // `present` has compared no image, so it can't tell what the next one changes.
            present.configured_nodes = None;
            let reassign = Vec::from_iter(self.compare_metadata_group(&image, &before, present));
            self.apply(Difference { reassign, ..Difference::default() }, present);
            if planted("closed-partition-is-deleted") {
                present.take_deleted(&image).into_iter().for_each(|group| self.shards.delete_group(group));
            }
            before = Arc::clone(&image);
            self.followed.send_replace((index, image));
            applied.changed().await?;
        }
    }

    /// Tells the connections of the cluster's nodes.
    fn follow_nodes(&self, image: &ClusterImage, before: &ClusterImage) {
        for (disk, incarnation) in image.disks() {
            self.cluster.note_incarnation(disk, incarnation);
        }
        self.cluster.set_level(image.levels().helix());
        let registered = |broker: &BrokerRegistration| {
            let peer = image.details(broker.node).and_then(|details| details.peer.as_ref());
            let address = peer.map(|(host, port)| HostPort::new(host, *port).to_string());
            RegisteredNode { node: broker.node, disk: broker.replica, address }
        };
        self.cluster.follow(&image.brokers().map(registered).collect::<Vec<_>>(), image.removed_disks());
        if image.removed_disks().contains_key(&self.me) {
            self.has_left.send_replace(true);
        }
        let others = |image: &ClusterImage| image.brokers().any(|broker| broker.node != self.node);
        if self.cluster.is_single() && others(image) && !others(before) {
            error!("the cluster has further nodes, which this one can't reach: start it with --peers");
        }
    }

    /// The first image with the registration of this process has every replica that existed before. Later
    /// ones can't have lost anything in an earlier crash.
    fn note_registration(&self, image: &ClusterImage, present: &mut Present) {
        let registered = image.broker_of_replica(self.me).map(|broker| broker.incarnation);
        if present.at_registration.is_some() || registered != Some(self.incarnation) {
            return;
        }
        let is_here = |partition: &&PartitionImage| {
            present.has_data(partition.group) || image.holders(partition).any(|it| it.replica == self.me)
        };
        let partitions = image.topics().flat_map(|topic| &topic.partitions).filter(is_here);
        let hosted: BTreeSet<GroupId> = partitions.map(|one| one.group).chain([METADATA_GROUP]).collect();
        if self.suspect_log_updates.send(SuspectLogUpdate::Hosted(hosted.clone())).is_err() {
            debug!("the node is stopping: its next start will narrow down the suspect groups");
        }
        present.at_registration = Some(hosted);
    }

    /// Applies changes of this broker's configuration, and of the defaults that depend on the cluster's size.
    fn apply_broker_configs(&self, image: &ClusterImage, present: &mut Present) {
        let nodes = cluster_size(&self.founded, image);
        let has_same_size = present.configured_nodes.replace(nodes) == Some(nodes);
        if has_same_size && image.has_settings_of(&present.compared) {
            return;
        }
        self.config.resize(nodes, self.founded.cluster.has_newer_defaults());
        let (everywhere, here) = (image.broker_configs(None), image.broker_configs(Some(self.node)));
        self.config.follow(image.all_settings());
        if self.config.alter(Altered { everywhere, here }) {
            info!(?everywhere, ?here, "the configuration of this broker has changed");
        }
    }

    fn apply(&self, difference: Difference, present: &mut Present) {
        let Difference { create, reassign, configure, delete } = difference;
        if !create.is_empty() || !reassign.is_empty() || !configure.is_empty() || !delete.is_empty() {
            let (create, reassign) = (create.len(), reassign.len());
            let (configure, delete) = (configure.len(), delete.len());
            debug!(create, reassign, configure, delete, "applying the metadata to the replicas");
        }
        for wanted in create {
            let (replicas, config) = (wanted.replicas.clone(), Some(Arc::clone(&wanted.config)));
            let requested = Requested { replicas, config, moved: moved(&present.compared, wanted.group) };
            present.unopened.remove(&wanted.group);
            present.created.insert(wanted.group, requested);
            self.shards.create_partition(wanted);
        }
        for (group, replicas) in reassign {
            if let Some(requested) = present.created.get_mut(&group) {
                requested.replicas.clone_from(&replicas);
                requested.moved = moved(&present.compared, group);
            }
            self.shards.desire(group, replicas);
        }
        for (group, config) in configure {
            if let Some(requested) = present.created.get_mut(&group) {
                requested.config = Some(Arc::clone(&config));
            }
            self.shards.configure(group, config);
        }
        present.to_delete.extend(delete);
    }

    /// Deletes the data of the first groups whose topics were deleted.
    fn delete(&self, present: &mut Present, count: usize) {
        if count > 0 {
            info!(count, "deleting the data of partitions whose topics were deleted");
        }
        for group in present.to_delete.drain(..count) {
            debug!(%group, "deleting the data of a partition");
            present.created.remove(&group);
            present.stored.remove(&group);
            present.unopened.remove(&group);
            present.left.remove(&group);
            self.shards.delete_group(group);
        }
    }

    async fn release(&self, present: &mut Present) {
        let floors: Arc<[_]> = present.releasable().collect();
        if floors.is_empty() || present.at_registration.is_none() {
            return;
        }
        let released = self.shards.release(floors).await;
        if !released.is_empty() {
            info!(count = released.len(), "deleting the data of partitions that have moved away");
        }
        for group in released {
            present.left.remove(&group);
            present.created.remove(&group);
            // The replica's vote stays until the topic is deleted.
            present.stored.insert(group);
        }
    }

    /// Finds the changes since the last image.
    fn compare(&self, image: &Arc<ClusterImage>, present: &mut Present) -> Difference {
        let mut difference = Difference::default();
        difference.reassign.extend(self.compare_metadata_group(image, &present.compared, present));
        let changes = image.topics_changed_since(&present.compared);
        // This comes first, so that new target replicas of the same group follow it.
        for group in image.takeovers().since(present.compared.takeovers()) {
            let requested = present.created.get(&group);
            difference.reassign.extend(requested.map(|requested| (group, requested.replicas.clone())));
        }
        let mut changed = image.moves().topics_changed_since(present.compared.moves());
        changed.extend(changes.iter().filter_map(|change| Some(change.now.as_ref()?.topic_id)));
        // A single node is its own quorum.
        if !changes.is_empty() && !self.cluster.is_single() && !planted("survivor-forgets-topics") {
            present.schedule_checkpoint();
        }
        let has_other_hold = image.recoveries().has_other_hold(present.compared.recoveries());
        present.compared = Arc::clone(image);
        changes.iter().for_each(|change| present.note_change(change));
        let broker = self.config.get();
        if Arc::ptr_eq(&broker, &present.broker) && !has_other_hold {
            let changed = changed.into_iter().filter_map(|topic_id| image.topic(topic_id));
            changed.for_each(|topic| self.compare_topic(topic, present, &mut difference));
        } else {
            // The broker's configuration has the defaults of all topics.
            present.broker = broker;
            image.topics().for_each(|topic| self.compare_topic(topic, present, &mut difference));
        }
        difference.delete = present.take_deleted(image);
        difference
    }

    /// The target replicas of the metadata group, if they or the disks of its learners have changed.
    fn compare_metadata_group(
        &self,
        image: &ClusterImage,
        before: &ClusterImage,
        present: &Present,
    ) -> Option<(GroupId, Vec<ReplicaId>)> {
        let target_replicas = metadata_replicas(&self.founded, image);
        let disks = |image: &ClusterImage| image.brokers().map(|broker| broker.replica).collect::<Vec<_>>();
        let has_other_voters = present
            .created
            .get(&METADATA_GROUP)
            .is_some_and(|requested| requested.replicas != target_replicas);
        (has_other_voters || disks(image) != disks(before)).then_some((METADATA_GROUP, target_replicas))
    }

    fn compare_topic(&self, topic: &Arc<TopicImage>, present: &mut Present, difference: &mut Difference) {
        let (image, mut config) = (Arc::clone(&present.compared), None);
        for partition in &topic.partitions {
            let group = partition.group;
            let is_named = match planted("leader-not-told") {
                true => partition.has_replica(self.me),
                false => image.holders(partition).any(|place| place.replica == self.me),
            };
            // Only an open replica knows whether it may be released.
            match image.moves().floor(group).filter(|_| !is_named && present.has_data(group)) {
                Some(floor) => _ = present.left.insert(group, floor),
                None if is_named => _ = present.left.remove(&group),
                None => continue,
            }
            let config = config.get_or_insert_with(|| present.config_of(topic));
            self.compare_one(partition, config, present, difference);
        }
    }

    fn compare_one(
        &self,
        partition: &PartitionImage,
        config: &Arc<TopicConfig>,
        present: &Present,
        difference: &mut Difference,
    ) {
        let group = partition.group;
        let Some(requested) = present.created.get(&group) else {
            return difference.create.push(WantedPartition {
                group,
                founders: partition.founders.clone(),
                replicas: partition.target_replicas(),
                config: Arc::clone(config),
                numbering: present.compared.epoch_numbering(group),
                is_new: present.at_registration.as_ref().is_some_and(|all| !all.contains(&group)),
            });
        };
        let target_replicas = partition.target_replicas();
        if requested.replicas != target_replicas || requested.moved != moved(&present.compared, group) {
            difference.reassign.push((group, target_replicas));
        }
        if requested.config.as_ref() != Some(config) {
            difference.configure.push((group, Arc::clone(config)));
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;

    use super::*;

    #[test]
    fn retention_does_not_apply_to_internal_topics() {
        let broker = Arc::new(BrokerConfig { log_retention_ms: Some(1), ..BrokerConfig::default() });
        let of = |name: &str| {
            let configs = [("cleanup.policy".to_owned(), "delete".to_owned())].into();
            let topic =
                TopicImage { name: name.to_owned(), topic_id: Uuid::nil(), partitions: Vec::new(), configs };
            let config = Resolved::of(&Arc::new(topic), &broker, false).config;
            (config.deletes, config.retention_ms)
        };
        assert_eq!(of("t"), (true, 1));
        assert_eq!(of(GROUPS_TOPIC), (false, -1));
    }
}
