//! The interface that the Kafka APIs use: this node's view of the cluster, and its partitions.

pub mod arrivals;
pub mod controller;
pub mod delete_records;
pub mod fetch;
pub mod fetch_sessions;
mod full_disk;
mod internal_topics;
pub mod leader_request;
mod levels;
pub mod load;
pub mod lookup;
mod move_report;
pub(crate) mod moves;
pub(crate) mod node_calls;
pub(crate) mod placing;
pub(crate) mod planning;
mod preferred_leader;
mod produce;
pub mod producer_ids;
mod quotas;
mod rack_traffic;
mod rebalance;
mod recoveries;
pub(crate) mod replica_selector;
pub(crate) mod returns;
mod share_groups;
pub(crate) mod steering;
pub(crate) mod tiering;
pub mod topics;
mod typed_request;
pub(crate) mod usage;
pub(crate) mod via_store;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use helix_raft::{GroupId, Index, ReplicaId};
use helix_wal::Wal;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use self::arrivals::Arrivals;
use self::fetch_sessions::FetchSessions;
use self::placing::ChosenReplicas;
use self::producer_ids::ProducerIds;
use crate::broker::controller::Controller;
use crate::broker::leader_request::LeaderRequests;
use crate::budget::Budget;
use crate::cluster::health::Health;
use crate::cluster::leaders::{CurrentLeader, LeaderTable};
use crate::cluster::user_calls::UserCalls;
use crate::cluster::{ClusterLink, NodeLiveness};
use crate::config::BrokerConfig;
use crate::config::listeners::SecurityProtocol;
use crate::config::live::{Altered, LiveConfig};
use crate::controller::commands::METADATA_GROUP;
use crate::controller::hosted::HostedPartitions;
use crate::controller::image::{ClusterImage, TopicImage};
use crate::durable::founded::FoundedCluster;
use crate::env::Env;
use crate::ids::{ClusterId, NodeId};
use crate::log_dirs::LogDirs;
use crate::ops::conditions::Fitness;
use crate::ops::metrics::Metrics;
use crate::partition::producers::ProducerBatch;
use crate::partition::table::PartitionTable;
use crate::partition::view::PartitionView;
use crate::security::authorizer::DenialLog;
use crate::security::quota_meters::QuotaMeters;
use crate::shard::Shards;
use crate::shard::repair::Repairs;
use crate::tier::Tier;
use crate::watch;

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
    pub(crate) costly_search: Budget,
    /// The one produced batch of that kind.
    pub(crate) costly_inspection: Budget,
    /// Passwords that are hashed concurrently. Strangers must not take the threads that read the disk.
    pub(crate) password_checks: Budget,
    /// Bytes of responses that can be much larger than their requests, until they have been sent.
    pub answers: Budget,
    /// Bytes of produce requests that wait for the coordinator of their transaction. They are part of
    /// `produce_bytes`.
    pub(crate) joining_bytes: Budget,
    /// The number of requests of other nodes about transactions, until their response.
    pub(crate) node_requests: Budget,
    /// Bytes of batches that followers have forwarded, until their outcome. They can't wait for memory, so they
    /// would get none of `produce_bytes` while clients queue for it.
    pub(crate) forwarded_bytes: Budget,
}

/// Everything that requests need, shared by all connections.
pub struct Broker {
    pub(crate) parts: BrokerParts,
}

/// The parts of a [`Broker`].
pub(crate) struct BrokerParts {
    pub(crate) tier: Arc<Tier>,
    pub(crate) env: Env,
    pub(crate) node: NodeId,
    pub(crate) started: Instant,
    pub(crate) founded: Arc<FoundedCluster>,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) image: Arc<ArcSwap<ClusterImage>>,
    pub(crate) leaders: Arc<LeaderTable>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) liveness: Arc<NodeLiveness>,
    pub(crate) cluster: ClusterLink,
    pub(crate) shards: Shards,
    pub(crate) controller: Controller,
    pub(crate) producer_ids: ProducerIds,
    /// The index up to which the image includes the metadata.
    pub(crate) metadata_applied: watch::Receiver<Index>,
    /// The last starts of this node, once it is registered.
    pub(crate) starts: std::sync::OnceLock<Vec<crate::ops::mirror_fields::Start>>,
    pub(crate) dirs: Arc<LogDirs>,
    pub(crate) repairs: Repairs,
    pub(crate) leader_requests: LeaderRequests,
    pub(crate) user_calls: UserCalls,
    pub(crate) chosen: ChosenReplicas,
    /// The partitions of this node's plans. Their preferred leaders need not wait as those of restarted nodes do.
    pub(crate) planned: parking_lot::Mutex<std::collections::BTreeSet<(uuid::Uuid, u32)>>,
    pub(crate) budgets: Budgets,
    pub(crate) fetch_sessions: Arc<FetchSessions>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) denials: Arc<DenialLog>,
    pub(crate) quota_meters: QuotaMeters,
    /// The number of connections of clients so far.
    pub(crate) connections: AtomicU64,
}

impl Broker {
    /// The cluster's metadata, as known to this node.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.parts.image.load_full()
    }

    pub(crate) fn hosted(&self) -> Arc<HostedPartitions> {
        self.parts.tier.hosted.get()
    }

    pub(crate) fn env(&self) -> &Env {
        &self.parts.env
    }

    /// The current configuration.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        self.parts.config.get()
    }

    /// Where clients of the listener with this name reach a node; `None` if they can't.
    pub(crate) fn endpoint<'a>(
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
    pub(crate) fn live_config(&self) -> &LiveConfig {
        &self.parts.config
    }

    /// The configuration changes made at runtime.
    pub(crate) fn altered<'a>(&self, image: &'a ClusterImage) -> Altered<'a> {
        Altered { everywhere: image.broker_configs(None), here: image.broker_configs(Some(self.parts.node)) }
    }

    /// The index of the metadata that [`Self::image`] has at least, if it is called afterwards.
    pub(crate) fn metadata_index(&self) -> u64 {
        self.metadata_applied().get().0
    }

    /// A number above those of all connections so far.
    pub(crate) fn next_connection(&self) -> u64 {
        self.parts.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.parts.node
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        self.parts.founded.cluster
    }

    pub(crate) fn leaders(&self) -> &LeaderTable {
        &self.parts.leaders
    }

    pub(crate) fn controller(&self) -> &Controller {
        &self.parts.controller
    }

    pub(crate) fn producer_ids(&self) -> &ProducerIds {
        &self.parts.producer_ids
    }

    pub(crate) fn dirs(&self) -> &Arc<LogDirs> {
        &self.parts.dirs
    }

    pub(crate) fn wal(&self, view: &PartitionView) -> &Wal {
        self.parts.dirs.wal(view)
    }

    pub(crate) fn tier(&self) -> &Arc<Tier> {
        &self.parts.tier
    }

    pub(crate) fn repairs(&self) -> &Repairs {
        &self.parts.repairs
    }

    pub(crate) fn budgets(&self) -> &Budgets {
        &self.parts.budgets
    }

    pub(crate) fn fetch_sessions(&self) -> &Arc<FetchSessions> {
        &self.parts.fetch_sessions
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    /// Whether a node is this one or has been heard recently.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        node == self.parts.node
            || self.image().broker(node).is_some_and(|broker| self.parts.liveness.is_alive(broker.replica))
    }

    /// Whether this node or one that it reaches has heard a node recently. Clients may be sent there.
    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        node == self.parts.node
            || self.image().broker(node).is_some_and(|broker| self.parts.liveness.is_running(broker.replica))
    }

    /// Whether this node reaches no majority of the cluster.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.parts.liveness.is_cut_off(self.image().voting_disks(), self.leaders())
    }

    pub(crate) fn health(&self) -> &Health {
        self.parts.cluster.health()
    }

    pub(crate) fn fitness(&self, node: NodeId) -> Fitness {
        self.image().broker(node).map_or(Fitness::Fit, |broker| self.health().fitness(broker.replica))
    }

    /// The liveness of the other nodes.
    pub(crate) fn liveness(&self) -> &NodeLiveness {
        &self.parts.liveness
    }

    /// The node to which clients should send administrative requests: the leader of the metadata group if it
    /// is known, else this one, which forwards them.
    pub(crate) fn controller_node(&self) -> NodeId {
        self.live_leader(METADATA_GROUP).unwrap_or(self.parts.node)
    }

    /// The node that leads a group, if it is known and reachable.
    pub(crate) fn live_leader(&self, group: GroupId) -> Option<NodeId> {
        self.leader_node(group).filter(|node| self.is_alive(*node))
    }

    /// The node that leads a group, if it is known and runs, even where this node can't reach it.
    pub(crate) fn running_leader(&self, group: GroupId) -> Option<NodeId> {
        self.leader_node(group).filter(|node| self.is_running(*node))
    }

    pub(crate) fn leader_node(&self, group: GroupId) -> Option<NodeId> {
        let leader: ReplicaId = self.leaders().get(group)?.leader?;
        self.image().broker_of_replica(leader).map(|b| b.node)
    }

    /// A group's leader in the form that clients get.
    pub(crate) fn current_leader(&self, group: GroupId) -> Option<CurrentLeader> {
        let info = self.leaders().get(group)?;
        let image = self.image();
        let node = image.broker_of_replica(info.leader?)?.node;
        Some(CurrentLeader { node, epoch: image.epoch_numbering(group).epoch_of(info.term) })
    }

    /// A partition by topic name, if this node leads it and the client's leader epoch is current.
    pub(crate) fn leading_view(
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
    pub(crate) fn leading_view_of(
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
    pub(crate) fn view_of(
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
            .map(|dir| crate::partition::reader::clean_section::loose_segments(&dir.wal, &views))
            .sum()
    }

    /// A partition replica of this node, unless it still waits for its history or its gap.
    pub(crate) fn partition(&self, group: GroupId) -> Option<Arc<PartitionView>> {
        self.parts
            .partitions
            .get(group)
            .filter(|view| !self.tier().awaits_history(view) && !self.awaits_gap(view))
    }

    /// The last batch of every producer that a partition on this node remembers.
    pub(crate) async fn producers(&self, group: GroupId) -> Option<Vec<ProducerBatch>> {
        self.parts.shards.producers(group).await
    }

    /// Whether this node still leads a group in this epoch, and no other node was elected before this call.
    pub(crate) async fn confirm_leadership(&self, group: GroupId, epoch: i32) -> bool {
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
    pub(crate) fn fits_share(&self, view: &PartitionView, bytes: usize) -> bool {
        let pending = view.pending_bytes();
        pending == 0 || pending + bytes <= self.budgets().produce_bytes.limit() / PARTITION_SHARE
    }

    pub(crate) fn partitions_or_default(&self, requested: i32) -> i32 {
        if requested == -1 { self.config().num_partitions } else { requested }
    }

    pub(crate) fn replication_or_default(&self, requested: i16) -> i16 {
        if requested == -1 { self.config().default_replication_factor } else { requested }
    }
}
