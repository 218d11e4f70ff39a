//! Requests from one node to another, for what only that node knows or can do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use helix_platform::env::Env;
use helix_platform::env::clock::Reading;
use helix_platform::ids::NodeId;
use helix_platform::ops::readiness::{ReadyClock, STOPPING, Turn};
use helix_platform::ordered::CollectOrdered;
use helix_platform::versioned::{self, VersionedError};
use helix_raft::{GroupId, ReplicaId, planted};
use helix_replication::cluster::ClusterLink;
use helix_replication::cluster::call::Calls;
use helix_replication::cluster::health::HealthReport;
use helix_replication::cluster::leaders::LeaderTable;
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::recovery::takeover_rules::Standing;
use helix_replication::partition::reader::stored_bytes;
use helix_replication::partition::table::PartitionTable;
use helix_replication::peers::codec::control::ControlMessage;
use helix_replication::peers::handshake::hello::Protocol;
use helix_replication::shard::Shards;
use helix_replication::shard::mailbox::{PairMessage, QuorumStatus};
use helix_replication::tier::Tier;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::broker::calls::returns::{EncodedResponse, Returns};
use crate::broker::calls::typed_request::{TYPED, TypedRequest};
use crate::broker::moves::load::{Detail, DiskLoad, LoadGauge, NodeLoad};

/// The number of election timeouts after which a leadership transfer has failed. The leader gives up after
/// one, and an election that the other replica started at the last moment takes at most two.
const TRANSFER_ELECTION_TIMEOUTS: u32 = 3;

/// One group without a majority must not hold up the answer for others.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LeaderRequest {
    /// Transfer leadership of a group to this replica.
    TransferLeadership {
        /// The group.
        group: GroupId,
        /// The new leader.
        to: ReplicaId,
    },
    /// Report the replication status of the metadata group.
    Quorum,
    /// Name partitions that are changing their members, except those that only wait for this new disk.
    ChangingMembers {
        /// The disk.
        joining: ReplicaId,
    },
    /// Report for how long the node has been ready for clients.
    Readiness,
    /// Report the high watermarks of these partitions.
    HighWatermarks(Vec<GroupId>),
    /// Report the logs of the node's replicas of these groups.
    Standings(Vec<GroupId>),
    /// Report what the node holds and moves. `TypedRequest::Load` has taken its place.
    Load(Detail),
}

/// The number of partitions that a response names.
const NAMED_PARTITIONS: usize = 5;

/// The response of the other node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LeaderResponse {
    /// The transfer has started, or why not.
    TransferLeadership(Result<(), String>),
    /// The status; `None` if another node leads the group.
    Quorum(Option<QuorumStatus>),
    /// How many partitions are changing their members.
    ChangingMembers {
        /// The number of such partitions.
        count: usize,
        /// The names of some of these partitions.
        names: Vec<String>,
    },
    /// The time in milliseconds, or why the node is not ready.
    Readiness(Result<u64, String>),
    /// The high watermarks of those partitions that the node leads.
    HighWatermarks(Vec<(GroupId, i64)>),
    /// The standings of those replicas that are in service.
    Standings(Vec<(GroupId, Standing)>),
    /// What the node holds and moves.
    Load(NodeLoad),
}

/// Why leadership was not transferred.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HandOverError {
    #[error("not in time")]
    Timeout,
    /// The transfer has not started.
    #[error("{0}")]
    Refused(String),
    #[error("the replica did not become the leader in time, and the transfer was abandoned")]
    Abandoned,
}

/// Sends requests to other nodes, and handles theirs.
#[derive(Debug, Clone)]
pub struct LeaderRequests {
    shared: Arc<RequestContext>,
}

#[derive(Debug)]
struct RequestContext {
    tier: Arc<Tier>,
    env: Env,
    node: NodeId,
    shards: Shards,
    cluster: ClusterLink,
    image: Arc<ArcSwap<ClusterImage>>,
    partitions: Arc<PartitionTable>,
    ready: Arc<ReadyClock>,
    gauge: LoadGauge,
    calls: Calls<Vec<u8>>,
    leaders: Arc<LeaderTable>,
    workers: Handle,
}

impl LeaderRequests {
    /// Creates the client and server of this node.
    pub fn new(
        tier: Arc<Tier>,
        node: NodeId,
        shards: Shards,
        cluster: ClusterLink,
        leaders: Arc<LeaderTable>,
        gauge: LoadGauge,
        ready: Arc<ReadyClock>,
    ) -> Self {
        let (env, image, workers) = (tier.env.clone(), Arc::clone(&tier.image), Handle::current());
        let (calls, partitions) = (Calls::new(&env), Arc::clone(&gauge.partitions));
        let context = RequestContext {
            tier,
            env,
            node,
            shards,
            cluster,
            image,
            partitions,
            ready,
            gauge,
            calls,
            leaders,
            workers,
        };
        Self { shared: Arc::new(context) }
    }

    /// Sends a request to a node, which may be this one. Returns `None` without a response in time.
    async fn call(&self, node: NodeId, request: LeaderRequest, until: Instant) -> Option<LeaderResponse> {
        if node == self.shared.node {
            return tokio::time::timeout_at(until, self.handle(request)).await.ok();
        }
        if !self.shared.cluster.is_connected(node) {
            return None;
        }
        decode_response(node, &self.exchange(node, versioned::encode(&request), until).await?)
    }

    /// Sends an encoded request to another node, and returns the encoded response.
    async fn exchange(&self, node: NodeId, request: Vec<u8>, until: Instant) -> Option<Vec<u8>> {
        let send = |id| {
            self.shared.cluster.send_control(node, &ControlMessage::LeaderRequest { id, question: request });
            true
        };
        self.shared.calls.call(node, until, send).await
    }

    async fn measure(&self, detail: Detail) -> DiskLoad {
        self.shared.gauge.measure(&self.shared.shards, &self.shared.image.load_full(), detail).await
    }

    /// Fails while a replica copies compacted records. Such a replica may be in sync, but the other replicas
    /// must not stop before the copy is complete.
    fn has_whole_clean_sections(&self) -> Result<(), String> {
        let (hosted, mut transferring) =
            (self.shared.tier.hosted.get(), self.shared.gauge.repairs.snapshot_transfers().wanted());
        transferring.retain(|group| {
            self.shared.partitions.get(*group).is_some_and(|view| view.compaction_status().is_transferring)
                && hosted.find(*group).is_some_and(|(.., it)| it.replicas.len() > 1)
        });
        let names = partition_names(&hosted.image, &transferring);
        if names.is_empty() {
            Ok(())
        } else {
            Err(format!("it is copying the compacted records of {}", names.join(", ")))
        }
    }

    /// For how many milliseconds this node has been ready, or why it is not.
    fn ready_ms(&self) -> Result<u64, String> {
        let time = self.has_whole_clean_sections().and_then(|()| self.shared.ready.check())?;
        Ok(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    }

    async fn handle(&self, request: LeaderRequest) -> LeaderResponse {
        match request {
            LeaderRequest::TransferLeadership { group, to } => {
                self.shared.tier.release_shared(group, &self.shared.shards);
                LeaderResponse::TransferLeadership(self.shared.shards.transfer_leadership(group, to).await)
            }
            LeaderRequest::Quorum => LeaderResponse::Quorum(self.shared.shards.quorum(METADATA_GROUP).await),
            LeaderRequest::ChangingMembers { joining } => {
                let groups = self.shared.shards.changing_members(joining).await;
                let names = partition_names(&self.shared.image.load(), &groups);
                LeaderResponse::ChangingMembers { count: groups.len(), names }
            }
            LeaderRequest::Readiness => LeaderResponse::Readiness(match self.shared.ready.turn() {
                Turn::Stays => self.ready_ms(),
                Turn::Waits | Turn::Stops => Err(STOPPING.to_owned()),
            }),
            LeaderRequest::HighWatermarks(groups) => {
                let high_watermark = |group| {
                    let view = self.shared.partitions.get(group)?;
                    view.leadership().serving.then(|| (group, view.high_watermark()))
                };
                LeaderResponse::HighWatermarks(groups.into_iter().filter_map(high_watermark).collect())
            }
            LeaderRequest::Load(detail) => LeaderResponse::Load(self.measure(detail).await.load),
            LeaderRequest::Standings(groups) => {
                let statuses = self.shared.shards.standings(Some(&groups.into_iter().collect()), false).await;
                let standings =
                    statuses.into_iter().filter_map(|status| Some((status.group, status.standing?)));
                LeaderResponse::Standings(standings.collect())
            }
        }
    }

    /// What a node holds and moves; `None` if it does not respond.
    pub async fn load(&self, node: NodeId, detail: Detail, until: Instant) -> Option<DiskLoad> {
        if node == self.shared.node {
            return tokio::time::timeout_at(until, self.measure(detail)).await.ok();
        }
        if !self.shared.cluster.is_connected(node) {
            return None;
        }
        self.ask(node, |it| TypedRequest::Load(detail, it), until).await
    }

    /// The conditions and the clock of another node; `None` if it does not respond.
    pub async fn health(&self, node: NodeId, until: Instant) -> Option<(HealthReport, Reading)> {
        let (mut report, reading, store) = self.ask(node, TypedRequest::HealthWithStore, until).await?;
        if report.findings.iter().any(|it| it.is_of_log_dir()) {
            report.impaired = Arc::new(self.ask(node, TypedRequest::Impaired, until).await?);
        }
        Some((HealthReport { store, ..report }, reading))
    }

    /// What another node knows of the leaderships of this one.
    pub async fn leaders_digest(&self, node: NodeId, until: Instant) -> Option<u64> {
        let disk = self.shared.cluster.own_disk();
        self.ask(node, |it| TypedRequest::LeadersDigest(disk, it), until).await
    }

    /// Tells a node that the step of its clock was right. Returns whether it has responded.
    pub async fn accept_clock(&self, node: NodeId, until: Instant) -> bool {
        self.ask(node, TypedRequest::AcceptClock, until).await.is_some()
    }

    /// Tells all nodes, this one included, that this process is stopping.
    pub async fn announce_stop(&self, process: helix_raft::Incarnation, until: Instant) {
        let RequestContext { cluster, node, .. } = &*self.shared;
        let disk = cluster.own_disk();
        let tell = |node| self.ask(node, move |it| TypedRequest::Stopping(disk, process, it), until);
        join_all(cluster.nodes().into_iter().chain([*node]).map(tell)).await;
    }

    /// The standings of a node's replicas of these groups; none if it does not respond.
    pub async fn standings(
        &self,
        node: NodeId,
        groups: Vec<GroupId>,
        until: Instant,
    ) -> Vec<(GroupId, Standing)> {
        match self.call(node, LeaderRequest::Standings(groups), until).await {
            Some(LeaderResponse::Standings(found)) => found,
            _ => Vec::new(),
        }
    }

    /// The high watermarks of those of these partitions that a node leads; none if it does not respond.
    pub async fn high_watermarks(
        &self,
        node: NodeId,
        groups: Vec<GroupId>,
        until: Instant,
    ) -> Vec<(GroupId, i64)> {
        match self.call(node, LeaderRequest::HighWatermarks(groups), until).await {
            Some(LeaderResponse::HighWatermarks(found)) => found,
            _ => Vec::new(),
        }
    }

    /// Asks a node which partitions are changing their members. Returns their number and the names of some;
    /// `None` if the node does not respond.
    pub async fn changing_members(
        &self,
        node: NodeId,
        joining: ReplicaId,
        until: Instant,
    ) -> Option<(usize, Vec<String>)> {
        match self.call(node, LeaderRequest::ChangingMembers { joining }, until).await? {
            LeaderResponse::ChangingMembers { count, names } => Some((count, names)),
            _ => None,
        }
    }

    /// For how long a node has been ready for clients without a break.
    ///
    /// # Errors
    /// Says why it is not ready.
    pub async fn ready_for(&self, node: NodeId, until: Instant) -> Result<Duration, String> {
        match self.call(node, LeaderRequest::Readiness, until).await {
            Some(LeaderResponse::Readiness(ready)) => ready.map(Duration::from_millis),
            _ => Err("it doesn't respond".to_owned()),
        }
    }

    /// How far a node is with its stop, and for how long it has been ready, if it is. Nodes of 0.4.0 stop
    /// without waiting for their turn.
    pub async fn stop_turn(&self, node: NodeId, until: Instant) -> (Turn, Option<Duration>) {
        if self.shared.cluster.is_older(node, Protocol::SAFE_DEFAULTS) {
            return match self.ready_for(node, until).await {
                Err(reason) if reason == STOPPING => (Turn::Stops, None),
                ready_for => (Turn::Stays, ready_for.ok()),
            };
        }
        let (turn, ready_ms) = self.ask(node, TypedRequest::StopTurn, until).await.unwrap_or_default();
        (turn, ready_ms.map(Duration::from_millis))
    }

    /// Handles a request of another node and sends the response.
    pub fn handle_request(&self, from: NodeId, id: u64, request: &[u8]) {
        let (requests, request) = (self.clone(), request.to_vec());
        // Health requests must not wait for busy workers. Others could delay the heartbeats on this thread.
        let is_health = Returns::request(TypedRequest::HealthWithStore).encode() == request;
        let runtime = if is_health { &Handle::current() } else { &self.shared.workers };
        self.shared.env.spawn_on(runtime, async move {
            match requests.answer(&request).await {
                Ok(answer) => {
                    requests
                        .shared
                        .cluster
                        .send_control(from, &ControlMessage::LeaderResponse { id, answer });
                }
                Err(damage) => tracing::warn!(%from, %damage, "cannot decode a request of another node"),
            }
        });
    }

    async fn answer(&self, request: &[u8]) -> Result<Vec<u8>, VersionedError> {
        if let (TYPED, rest) = versioned::split(request)? {
            return Ok(self.answer_typed(versioned::decode_rest(rest)?).await.into_bytes());
        }
        Ok(versioned::encode(&self.handle(versioned::decode(request)?).await))
    }

    async fn answer_typed(&self, request: TypedRequest) -> EncodedResponse {
        let RequestContext { cluster, env, leaders, shards, tier, .. } = &*self.shared;
        match request {
            TypedRequest::Load(detail, returns) => returns.encode(&self.measure(detail).await),
            TypedRequest::TierReports(groups, returns) => returns.encode(&tier.reports(&groups)),
            TypedRequest::TierSample(returns) => returns.encode(&tier.sample()),
            TypedRequest::LogStarts(groups, returns) => returns.encode(&self.log_starts(groups).await),
            TypedRequest::Health(returns) => {
                let own = cluster.health().view().own.clone();
                returns.encode(&(own, env.clock().reading()))
            }
            TypedRequest::AcceptClock(returns) => {
                env.clock().accept_step();
                returns.encode(&())
            }
            TypedRequest::HealthWithStore(returns) => {
                let mut own = cluster.health().view().own.clone();
                let store = own.store.take();
                returns.encode(&(own, env.clock().reading(), store))
            }
            TypedRequest::Stopping(disk, process, returns) => {
                shards.tell_pairs(|| PairMessage::Stopping(disk, process));
                returns.encode(&())
            }
            TypedRequest::StopTurn(returns) => {
                returns.encode(&(self.shared.ready.turn(), self.ready_ms().ok()))
            }
            TypedRequest::LeadersDigest(disk, returns) => returns.encode(&leaders.digest_of(disk)),
            TypedRequest::Impaired(returns) => returns.encode(&cluster.health().view().own.impaired),
            TypedRequest::Refill(disk, groups, returns) => {
                returns.encode(&self.consent_to_refills(disk, groups).await)
            }
            TypedRequest::Download(portion, returns) => returns.encode(&tier.download_shared(portion).await),
        }
    }

    /// Asks a leader which of these offline replicas it can do without. Returns them with the size of each.
    pub async fn ask_to_refill(
        &self,
        leader: NodeId,
        groups: Vec<GroupId>,
        until: Instant,
    ) -> Vec<(GroupId, u64)> {
        if !self.shared.cluster.is_connected(leader) {
            return Vec::new();
        }
        let disk = self.shared.cluster.own_disk();
        self.ask(leader, |it| TypedRequest::Refill(disk, groups, it), until).await.unwrap_or_default()
    }

    /// Decides which offline replicas of this disk may be copied anew. Those replicas are silent, so the
    /// other replicas alone confirm the leadership.
    async fn consent_to_refills(&self, disk: ReplicaId, groups: Vec<GroupId>) -> Vec<(GroupId, u64)> {
        let RequestContext { partitions, shards, gauge, .. } = &*self.shared;
        let consent = async |group| {
            let view = partitions.get(group)?;
            let epoch = view.leadership().epoch;
            let confirmed =
                tokio::time::timeout(CONFIRM_TIMEOUT, shards.confirm_leadership(group, epoch)).await;
            let is_given = planted("refill-without-majority")
                || (confirmed == Ok(true) && shards.consent_to_refill(group, epoch, disk).await);
            is_given.then(|| (group, stored_bytes(gauge.dirs.wal(&view), &view).unwrap_or(0)))
        };
        join_all(groups.into_iter().map(consent)).await.into_iter().flatten().collect()
    }

    /// The leader epochs and log starts of these partitions. The caller deletes objects below a log start, so
    /// only a confirmed leader reports one, and syncs its disk first.
    async fn log_starts(&self, groups: Vec<GroupId>) -> BTreeMap<GroupId, (i32, i64)> {
        let confirmed = async |group| {
            let view = self.shared.partitions.get(group)?;
            view.tier_status().is_description_wanted = true;
            let (leadership, log_start) = (
                view.leadership(),
                if planted("swept-up-to-list") { view.segments().end() } else { view.log_start() },
            );
            (leadership.serving
                && log_start > 0
                && self.shared.shards.confirm_leadership(group, leadership.epoch).await)
                .then_some((view.dir(), (group, (leadership.epoch, log_start))))
        };
        let found = join_all(groups.into_iter().map(confirmed)).await;
        let synced = join_all(self.shared.tier.dirs.all().map(|dir| dir.sync()).collect::<Vec<_>>()).await;
        found.into_iter().flatten().filter(|(dir, _)| synced[*dir].is_ok()).map(|(_, it)| it).collect_map()
    }

    /// Asks a node, which may be this one. Returns `None` if the node is too old for the request, or does not
    /// respond in time.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        node: NodeId,
        request: impl FnOnce(Returns<T>) -> TypedRequest,
        until: Instant,
    ) -> Option<T> {
        decode_response(node, &self.call_typed(node, Returns::request(request), until).await?)
    }

    /// The part of [`Self::ask`] that all types of responses share.
    async fn call_typed(&self, node: NodeId, request: TypedRequest, until: Instant) -> Option<Vec<u8>> {
        if node == self.shared.node {
            let response = tokio::time::timeout_at(until, self.answer_typed(request)).await.ok()?;
            return Some(response.into_bytes());
        }
        if self.shared.cluster.is_older(node, request.since()) {
            return None;
        }
        self.exchange(node, request.encode(), until).await
    }

    /// Handles the response of another node.
    pub fn handle_response(&self, from: NodeId, id: u64, response: &[u8]) {
        self.shared.calls.respond(from, id, response.to_vec());
    }
}

fn decode_response<T: DeserializeOwned>(node: NodeId, response: &[u8]) -> Option<T> {
    versioned::decode(response).inspect_err(|damage| warn_of_undecodable(node, damage)).ok()
}

fn warn_of_undecodable(node: NodeId, damage: &VersionedError) {
    tracing::warn!(%node, %damage, "cannot decode the response of a node");
}

/// The partition names of the first few of these groups.
pub fn partition_names(image: &ClusterImage, groups: &[GroupId]) -> Vec<String> {
    let name = |group: &GroupId| {
        if *group == METADATA_GROUP {
            return "the cluster's metadata".to_owned();
        }
        let found = image.topics().find_map(|topic| {
            let number = topic.partitions.iter().position(|partition| partition.group == *group)?;
            Some(format!("{}-{number}", topic.name))
        });
        found.unwrap_or_else(|| format!("group {group}"))
    };
    groups.iter().take(NAMED_PARTITIONS).map(name).collect()
}

/// Waits until a replica leads. After `give_up_at` the transfer has failed.
async fn wait_for_leader(
    leaders: &LeaderTable,
    group: GroupId,
    to: ReplicaId,
    deadline: Instant,
    give_up_at: Instant,
) -> Result<(), HandOverError> {
    let mut changes = leaders.watch();
    while leaders.get(group).and_then(|info| info.leader) != Some(to) {
        if !matches!(tokio::time::timeout_at(deadline.min(give_up_at), changes.changed()).await, Ok(Ok(()))) {
            return Err(if give_up_at < deadline {
                HandOverError::Abandoned
            } else {
                HandOverError::Timeout
            });
        }
    }
    Ok(())
}

impl Broker {
    /// Makes `leader` transfer leadership of a group to a replica, and waits until that replica leads.
    ///
    /// # Errors
    /// If the leader refuses, or the transfer takes too long.
    pub async fn transfer_leadership_to(
        &self,
        leader: NodeId,
        group: GroupId,
        to: ReplicaId,
        deadline: Instant,
    ) -> Result<(), HandOverError> {
        match self
            .parts
            .leader_requests
            .call(leader, LeaderRequest::TransferLeadership { group, to }, deadline)
            .await
        {
            Some(LeaderResponse::TransferLeadership(Ok(()))) => {}
            Some(LeaderResponse::TransferLeadership(Err(reason))) => {
                return Err(HandOverError::Refused(reason));
            }
            _ => return Err(HandOverError::Timeout),
        }
        let give_up_at = Instant::now() + TRANSFER_ELECTION_TIMEOUTS * self.config().election_timeout();
        wait_for_leader(self.leaders(), group, to, deadline, give_up_at).await
    }

    /// The replication status of the metadata group, from its leader; `None` without a response in time.
    pub async fn quorum(&self, deadline: Instant) -> Option<QuorumStatus> {
        let leader = self.live_leader(METADATA_GROUP)?;
        match self.parts.leader_requests.call(leader, LeaderRequest::Quorum, deadline).await {
            Some(LeaderResponse::Quorum(status)) => status,
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use helix_platform::variants::assert_pinned;
    use helix_raft::Term;
    use helix_replication::cluster::leaders::LeaderInfo;

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn led_by(replica: u64, term: u64) -> LeaderTable {
        let leaders = LeaderTable::default();
        leaders.learn([(GROUP, info(replica, term))]);
        leaders
    }

    fn info(replica: u64, term: u64) -> LeaderInfo {
        LeaderInfo { leader: Some(ReplicaId(replica)), term: Term(term), in_sync: Vec::new() }
    }

    #[test]
    fn leader_requests_keep_their_bytes() {
        assert_pinned::<LeaderRequest>(7);
        assert_pinned::<Detail>(3);
        let bytes = |request: LeaderRequest| versioned::encode(&request);
        assert_eq!(bytes(LeaderRequest::TransferLeadership { group: GROUP, to: ReplicaId(9) }), [1, 0, 1, 9]);
        assert_eq!(bytes(LeaderRequest::Quorum), [1, 1]);
        assert_eq!(bytes(LeaderRequest::ChangingMembers { joining: ReplicaId(9) }), [1, 2, 9]);
        assert_eq!(bytes(LeaderRequest::Readiness), [1, 3]);
        assert_eq!(bytes(LeaderRequest::HighWatermarks(vec![GROUP])), [1, 4, 1, 1]);
        assert_eq!(bytes(LeaderRequest::Standings(vec![GROUP])), [1, 5, 1, 1]);
        assert_eq!(bytes(LeaderRequest::Load(Detail::Moves)), [1, 6, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_transfer_ends_before_the_clients_deadline() {
        let (leaders, now) = (led_by(1, 1), Instant::now());
        let after = |seconds| now + Duration::from_secs(seconds);
        let failed = wait_for_leader(&leaders, GROUP, ReplicaId(2), after(3600), after(3)).await;
        assert_eq!((failed, Instant::now()), (Err(HandOverError::Abandoned), after(3)));
        let late = wait_for_leader(&leaders, GROUP, ReplicaId(2), after(5), after(60)).await;
        assert_eq!((late, Instant::now()), (Err(HandOverError::Timeout), after(5)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_ends_when_the_other_replica_leads() {
        let (leaders, now) = (led_by(1, 1), Instant::now());
        let far = now + Duration::from_secs(3600);
        let (done, ()) = tokio::join!(wait_for_leader(&leaders, GROUP, ReplicaId(2), far, far), async {
            leaders.learn([(GROUP, info(2, 2))]);
        });
        assert_eq!((done, Instant::now()), (Ok(()), now));
    }
}
