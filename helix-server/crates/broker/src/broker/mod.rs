//! The interface that the Kafka APIs use: this node's view of the cluster, and its partitions.

pub mod calls;
pub mod controller;
pub mod fetch;
mod levels;
pub mod moves;
mod produce;
pub mod producer_ids;
mod quotas;
mod recovery;
pub mod request_memory;
mod share;
pub mod tier;
pub mod topics;
pub mod usage;
pub mod via_store;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use helix_platform::budget::Budget;
use helix_platform::config::BrokerConfig;
use helix_platform::config::access::listeners::SecurityProtocol;
use helix_platform::config::live::{Altered, LiveConfig};
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::env::Env;
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::ops::conditions::Fitness;
use helix_platform::ops::metrics::Metrics;
use helix_platform::security::acl::authorizer::DenialLog;
use helix_platform::security::quota::meters::QuotaMeters;
use helix_platform::watch;
use helix_raft::{GroupId, Index, ReplicaId};
use helix_replication::cluster::health::Health;
use helix_replication::cluster::leaders::{CurrentLeader, LeaderTable};
use helix_replication::cluster::user_calls::UserCalls;
use helix_replication::cluster::{ClusterLink, NodeLiveness};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::hosted::HostedPartitions;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::log_dirs::LogDirs;
use helix_replication::partition::producers::ProducerTable;
use helix_replication::partition::table::PartitionTable;
use helix_replication::partition::view::PartitionView;
use helix_replication::shard::Shards;
use helix_replication::shard::repair::Repairs;
use helix_replication::tier::Tier;
use helix_wal::Wal;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use self::fetch::sessions::FetchSessions;
use self::producer_ids::ProducerIds;
use self::request_memory::Arrivals;
use self::topics::placing::ChosenReplicas;
use crate::broker::calls::leader_request::LeaderRequests;
use crate::broker::controller::Controller;

/// A partition takes at most this fraction of the produce budget (one quarter).
const PARTITION_SHARE: usize = 4;

/// The budgets that bound the node's memory. They are separate so that one kind of work never starves
/// another: two nodes that are both full must still accept each other's appends.
#[derive(Debug, Clone)]
pub struct Budgets {
    /// Bytes of produce requests that are still arriving.
    pub produce_arrivals: Arrivals,
    /// Bytes of produce requests that have arrived, until all partitions have responded.
    pub produce_bytes: Budget,
    /// The number of produce requests in that state.
    pub produce_requests: Budget,
    /// Bytes of all other requests that are still arriving.
    pub other_arrivals: Arrivals,
    /// Bytes of all other requests that have arrived, until their response.
    pub other_requests: Budget,
    /// Bytes of large requests before a login that are still arriving.
    pub login_arrivals: Arrivals,
    /// Bytes of such requests that have arrived, until their response.
    pub login_requests: Budget,
    /// Bytes of fetch responses until they have been sent.
    pub fetch: Budget,
    /// The same for clients that have taken long to read a response.
    pub slow_fetch: Budget,
    /// Concurrent searches by timestamp.
    pub searches: Budget,
    /// Produced batches that are decompressed or recompressed concurrently.
    pub inspections: Budget,
    /// The one search that has met a batch which takes much time or memory to unpack.
    pub costly_search: Budget,
    /// The one produced batch of that kind.
    pub costly_inspection: Budget,
    /// Passwords that are hashed concurrently. Strangers must not take the threads that read the disk.
    pub password_checks: Budget,
    /// Bytes of responses that can be much larger than their requests, until they have been sent.
    pub answers: Budget,
    /// Bytes of responses that list much of the cluster, until they have been sent.
    pub large_responses: Budget,
    /// The buffers of connections that send much at once.
    pub connection_buffers: Budget,
    /// Bytes of produce requests that wait for the coordinator of their transaction. They are part of
    /// `produce_bytes`.
    pub joining_bytes: Budget,
    /// The number of requests of other nodes about transactions, until their response.
    pub node_requests: Budget,
    /// Bytes of batches that followers have forwarded, until their outcome. They can't wait for memory, so they
    /// would get none of `produce_bytes` while clients queue for it.
    pub forwarded_bytes: Budget,
}

/// Everything that requests need, shared by all connections.
pub struct Broker {
    pub parts: BrokerParts,
}

/// The parts of a [`Broker`].
pub struct BrokerParts {
    pub tier: Arc<Tier>,
    pub env: Env,
    pub node: NodeId,
    pub started: Instant,
    pub founded: Arc<FoundedCluster>,
    pub config: Arc<LiveConfig>,
    pub image: Arc<ArcSwap<ClusterImage>>,
    pub leaders: Arc<LeaderTable>,
    pub partitions: Arc<PartitionTable>,
    pub liveness: Arc<NodeLiveness>,
    pub cluster: ClusterLink,
    pub shards: Shards,
    pub controller: Controller,
    pub producer_ids: ProducerIds,
    /// The index up to which the image includes the metadata.
    pub metadata_applied: watch::Receiver<Index>,
    /// The last starts of this node, once it is registered.
    pub starts: std::sync::OnceLock<Vec<helix_platform::ops::reports::mirror_fields::Start>>,
    pub dirs: Arc<LogDirs>,
    pub repairs: Repairs,
    pub leader_requests: LeaderRequests,
    pub user_calls: UserCalls,
    pub chosen: ChosenReplicas,
    /// The partitions of this node's plans. Their preferred leaders need not wait as those of restarted nodes do.
    pub planned: parking_lot::Mutex<std::collections::BTreeSet<(uuid::Uuid, u32)>>,
    pub budgets: Budgets,
    pub fetch_sessions: Arc<FetchSessions>,
    pub metrics: Arc<Metrics>,
    pub denials: Arc<DenialLog>,
    pub quota_meters: QuotaMeters,
    /// The number of connections of clients so far.
    pub connections: AtomicU64,
}

impl Broker {
    /// The cluster's metadata, as known to this node.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.parts.image.load_full()
    }

    pub fn hosted(&self) -> Arc<HostedPartitions> {
        self.parts.tier.hosted.get()
    }

    pub fn env(&self) -> &Env {
        &self.parts.env
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.parts.config.get()
    }

    /// Where clients of the listener with this name reach a node; `None` if they can't.
    pub fn endpoint<'a>(
        &self,
        image: &'a ClusterImage,
        node: NodeId,
        listener: &str,
    ) -> Option<(&'a str, u16)> {
        let config = self.parts.config.started();
        let Some(details) = image.details(node) else {
            // Before level 2 the cluster stores only the addresses of first listeners, without a name. Clients
            // of another one must not be sent there.
            return image.endpoint(node, listener).filter(|_| listener == config.usual_listener().name);
        };
        image.endpoint(node, listener).or_else(|| {
            // A node's only open listener may have another name: `--listen` and earlier releases call it
            // PLAINTEXT, and two such nodes need not agree.
            let [only] = &details.listeners[..] else { return None };
            let first_open =
                config.listeners.iter().find(|one| one.protocol == SecurityProtocol::Plaintext)?;
            let is_unnamed = only.name == only.protocol || config.listeners.len() == 1;
            let is_same =
                only.protocol == first_open.protocol.name() && first_open.name == listener && is_unnamed;
            is_same.then_some((only.host.as_str(), only.port))
        })
    }

    /// The configuration that can change at runtime.
    pub fn live_config(&self) -> &LiveConfig {
        &self.parts.config
    }

    /// The configuration changes made at runtime.
    pub fn altered<'a>(&self, image: &'a ClusterImage) -> Altered<'a> {
        Altered { everywhere: image.broker_configs(None), here: image.broker_configs(Some(self.parts.node)) }
    }

    /// The index of the metadata that [`Self::image`] has at least, if it is called afterwards.
    pub fn metadata_index(&self) -> u64 {
        self.metadata_applied().get().0
    }

    /// A number above those of all connections so far.
    pub fn next_connection(&self) -> u64 {
        self.parts.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.parts.node
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.parts.founded.cluster
    }

    pub fn leaders(&self) -> &LeaderTable {
        &self.parts.leaders
    }

    pub fn controller(&self) -> &Controller {
        &self.parts.controller
    }

    pub fn producer_ids(&self) -> &ProducerIds {
        &self.parts.producer_ids
    }

    pub fn dirs(&self) -> &Arc<LogDirs> {
        &self.parts.dirs
    }

    pub fn wal(&self, view: &PartitionView) -> &Wal {
        self.parts.dirs.wal(view)
    }

    pub fn tier(&self) -> &Arc<Tier> {
        &self.parts.tier
    }

    pub fn repairs(&self) -> &Repairs {
        &self.parts.repairs
    }

    pub fn budgets(&self) -> &Budgets {
        &self.parts.budgets
    }

    pub fn fetch_sessions(&self) -> &Arc<FetchSessions> {
        &self.parts.fetch_sessions
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    /// Whether a node is this one or has been heard recently.
    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.parts.node
            || self.image().broker(node).is_some_and(|broker| self.parts.liveness.is_alive(broker.replica))
    }

    /// Whether this node or one that it reaches has heard a node recently. Clients may be sent there.
    pub fn is_running(&self, node: NodeId) -> bool {
        node == self.parts.node
            || self.image().broker(node).is_some_and(|broker| self.parts.liveness.is_running(broker.replica))
    }

    /// Whether this node reaches no majority of the cluster.
    pub fn is_cut_off(&self) -> bool {
        self.parts.liveness.is_cut_off(self.image().voting_disks(), self.leaders())
    }

    pub fn health(&self) -> &Health {
        self.parts.cluster.health()
    }

    pub fn fitness(&self, node: NodeId) -> Fitness {
        self.image().broker(node).map_or(Fitness::Fit, |broker| self.health().fitness(broker.replica))
    }

    /// The liveness of the other nodes.
    pub fn liveness(&self) -> &NodeLiveness {
        &self.parts.liveness
    }

    /// The node to which clients should send administrative requests: the leader of the metadata group if it
    /// is known, else this one, which forwards them.
    pub fn controller_node(&self) -> NodeId {
        self.live_leader(METADATA_GROUP).unwrap_or(self.parts.node)
    }

    /// The node that leads a group, if it is known and reachable.
    pub fn live_leader(&self, group: GroupId) -> Option<NodeId> {
        self.leader_node(group).filter(|node| self.is_alive(*node))
    }

    /// The node that leads a group, if it is known and runs, even where this node can't reach it.
    pub fn running_leader(&self, group: GroupId) -> Option<NodeId> {
        self.leader_node(group).filter(|node| self.is_running(*node))
    }

    pub fn leader_node(&self, group: GroupId) -> Option<NodeId> {
        let leader: ReplicaId = self.leaders().get(group)?.leader?;
        self.image().broker_of_replica(leader).map(|b| b.node)
    }

    /// A group's leader in the form that clients get.
    pub fn current_leader(&self, group: GroupId) -> Option<CurrentLeader> {
        let info = self.leaders().get(group)?;
        let image = self.image();
        let node = image.broker_of_replica(info.leader?)?.node;
        Some(CurrentLeader { node, epoch: image.epoch_numbering(group).epoch_of(info.term) })
    }

    /// A partition by topic name, if this node leads it and the client's leader epoch is current.
    pub fn leading_view(
        &self,
        topic: &str,
        partition: i32,
        current_leader_epoch: i32,
    ) -> Result<Arc<PartitionView>, ResponseError> {
        let image = self.image();
        let topic = image.topic_named(topic).ok_or(ResponseError::UnknownTopicOrPartition)?;
        self.leading_view_of(topic, partition, current_leader_epoch)
    }

    /// A partition of a topic, if this node leads it and the client's leader epoch is current (KIP-320; -1 is
    /// not checked).
    pub fn leading_view_of(
        &self,
        topic: &TopicImage,
        partition: i32,
        current_leader_epoch: i32,
    ) -> Result<Arc<PartitionView>, ResponseError> {
        let view = self.view_of(topic, partition, current_leader_epoch)?;
        if view.leadership().serving { Ok(view) } else { Err(ResponseError::NotLeaderOrFollower) }
    }

    /// A partition of which this node has a replica, if the client's leader epoch is the one known here
    /// (KIP-320; -1 is not checked).
    pub fn view_of(
        &self,
        topic: &TopicImage,
        partition: i32,
        current_leader_epoch: i32,
    ) -> Result<Arc<PartitionView>, ResponseError> {
        let partition = usize::try_from(partition)
            .ok()
            .and_then(|number| topic.partitions.get(number))
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let view =
            self.partition(partition.group).ok_or_else(|| match self.dirs().is_offline(partition.group) {
                true => ResponseError::KafkaStorageError,
                false => ResponseError::NotLeaderOrFollower,
            })?;
        let leadership = view.leadership();
        if current_leader_epoch >= 0 {
            if current_leader_epoch < leadership.epoch {
                return Err(ResponseError::FencedLeaderEpoch);
            }
            if current_leader_epoch > leadership.epoch {
                return Err(ResponseError::UnknownLeaderEpoch);
            }
        }
        Ok(view)
    }

    /// The number of stored cleaned segments that belong to no clean section. Only running passes and
    /// snapshot transfers should have any.
    pub fn loose_pieces(&self) -> usize {
        let views = self.parts.partitions.all();
        self.dirs()
            .online()
            .map(|dir| helix_replication::partition::reader::clean_section::loose_segments(&dir.wal, &views))
            .sum()
    }

    /// A partition replica of this node, unless it still waits for its history or its gap.
    pub fn partition(&self, group: GroupId) -> Option<Arc<PartitionView>> {
        self.parts
            .partitions
            .get(group)
            .filter(|view| !self.tier().awaits_history(view) && !self.awaits_gap(view))
    }

    /// The producers that a partition on this node remembers.
    pub async fn producers(&self, group: GroupId) -> Option<ProducerTable> {
        self.parts.shards.producers(group).await
    }

    /// Whether this node still leads a group in this epoch, and no other node was elected before this call.
    pub async fn confirm_leadership(&self, group: GroupId, epoch: i32) -> bool {
        self.parts.shards.confirm_leadership(group, epoch).await
    }

    /// Watches the index up to which the image includes the metadata.
    pub fn metadata_applied(&self) -> watch::Receiver<Index> {
        self.parts.metadata_applied.clone()
    }

    /// Moves the log start of a partition that this node leads to this offset.
    pub(crate) fn retire(&self, group: GroupId, log_start: i64) {
        self.parts.shards.retire(group, log_start);
    }

    /// Whether a partition can take so many bytes more, and still leave most of the budget to the others.
    pub fn fits_share(&self, view: &PartitionView, bytes: usize) -> bool {
        let pending = view.pending_bytes();
        pending == 0 || pending + bytes <= self.budgets().produce_bytes.limit() / PARTITION_SHARE
    }

    pub fn partitions_or_default(&self, requested: i32) -> i32 {
        if requested == -1 { self.config().num_partitions } else { requested }
    }

    pub fn replication_or_default(&self, requested: i16) -> i16 {
        if requested == -1 { self.config().default_replication_factor } else { requested }
    }
}
