//! The other nodes: who they are, whether they are reachable, and how to send to them.

pub mod call;
pub mod health;
pub mod leaders;
mod liveness;
pub mod peer_rules;
pub mod stores;
pub(crate) mod unbroken_service;
pub mod user_calls;

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::entry::Command;
use helix_platform::ids::NodeId;
use helix_platform::levels::{Level, SupportedLevels};
use helix_raft::{GroupId, Incarnation, Message, ReplicaId};
use parking_lot::Mutex;
use tracing::trace;

use self::health::Health;
use self::leaders::LeaderTable;
pub use self::liveness::NodeLiveness;
use crate::peers::codec::control::ControlMessage;
use crate::peers::codec::references::Gap;
use crate::peers::codec::repair::RepairMessage;
use crate::peers::codec::user_call::UserCallMessage;
use crate::peers::handshake::hello::{Protocol, Refusal};
use crate::peers::handshake::other_clusters::Encounter;
use crate::peers::inbound::downloads::Downloads;
use crate::peers::{NotSent, PeerMarks, PeersHandle, RegisteredNode};

/// Sends to the other nodes. In a cluster of one node it does nothing.
#[derive(Clone)]
pub struct ClusterLink {
    peers: Option<Arc<PeersHandle>>,
    me: Arc<Member>,
    health: Arc<Health>,
}

/// A node as far as feature levels are concerned.
#[derive(Clone, Debug)]
pub struct Member {
    pub node: NodeId,
    pub disk: ReplicaId,
    /// What its release supports.
    pub supported: SupportedLevels,
}

impl std::fmt::Debug for ClusterLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterLink").field("single", &self.peers.is_none()).finish_non_exhaustive()
    }
}

impl ClusterLink {
    pub fn new(peers: Option<Arc<PeersHandle>>, me: Member) -> Self {
        Self { peers, me: Arc::new(me), health: Arc::default() }
    }

    pub fn with_health(self, health: Arc<Health>) -> Self {
        Self { health, ..self }
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// The bytes of entries that this node has sent to all others.
    pub fn sent_bytes(&self) -> u64 {
        self.peers
            .iter()
            .flat_map(|peers| peers.roster())
            .map(|it| it.data.sent_bytes + it.bulk.sent_bytes)
            .sum()
    }

    /// The bytes of all kinds that this node has sent to each other one.
    pub fn sent_by_node(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let all = self.peers.iter().flat_map(|peers| peers.roster());
        all.map(|it| (it.node, it.control.sent_bytes + it.data.sent_bytes + it.bulk.sent_bytes))
    }

    /// The bytes of all kinds that this node has got from each other one.
    pub fn received_by_node(&self) -> Vec<(NodeId, u64)> {
        self.peers.as_ref().map_or_else(Vec::new, |peers| peers.received_by_node())
    }

    /// `None` without peers.
    pub fn split(&self) -> Option<&crate::peers::handshake::split::Split> {
        self.peers.as_ref().map(|peers| peers.split())
    }

    pub fn marks(&self) -> PeerMarks {
        self.peers.as_ref().map(|peers| peers.marks()).unwrap_or_default()
    }

    /// The disks of the other nodes, as of their last connections.
    pub fn others(&self) -> Vec<ReplicaId> {
        self.peers.as_ref().map_or_else(Vec::new, |peers| peers.replicas())
    }

    /// The node that has this disk, unless it is this node.
    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.peers.as_ref()?.node_of(replica)
    }

    /// The disk of another node, as of its last connection.
    pub fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.peers.as_ref()?.replica_on(node)
    }

    /// The disk and the incarnation of another node, while it is connected.
    pub fn process_on(&self, node: NodeId) -> Option<(ReplicaId, Incarnation)> {
        self.peers.as_ref()?.identity_of(node).map(|it| (it.replica, it.incarnation))
    }

    /// Rejects connections from older processes of this disk from now on.
    pub fn note_incarnation(&self, replica: ReplicaId, incarnation: Incarnation) {
        if let Some(peers) = &self.peers {
            peers.note_incarnation(replica, incarnation);
        }
    }

    /// Whether there is a control connection to a node.
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.protocol_with(node).is_some()
    }

    /// The version of the messages that this node and another one use, while they are connected.
    pub(crate) fn protocol_with(&self, node: NodeId) -> Option<Protocol> {
        self.peers.as_ref()?.protocol_with(node)
    }

    /// Whether a node is connected whose release doesn't know this version of the messages.
    pub fn is_older(&self, node: NodeId, than: Protocol) -> bool {
        self.protocol_with(node).is_some_and(|protocol| protocol < than)
    }

    /// The disk and the supported feature levels of a node, if it is this one or connected.
    pub fn supported_by(&self, node: NodeId) -> Option<(ReplicaId, SupportedLevels)> {
        if node == self.me.node {
            return Some((self.me.disk, self.me.supported.clone()));
        }
        let (identity, abilities) = self.peers.as_ref()?.abilities_of(node)?;
        Some((identity.replica, abilities.levels))
    }

    /// A node of each other cluster that has just called this node, or responded in place of a peer.
    pub fn other_clusters(&self) -> Vec<Encounter> {
        self.peers.as_ref().map(|peers| peers.other_clusters()).unwrap_or_default()
    }

    /// Why a running node refuses this one, if it does.
    pub fn refusal_by(&self, node: NodeId) -> Option<Refusal> {
        self.peers.as_ref()?.refusal_by(node)
    }

    /// The nodes that run a release before 0.4.0.
    pub fn outdated_nodes(&self) -> Vec<NodeId> {
        self.peers.as_ref().map(|peers| peers.outdated_nodes()).unwrap_or_default()
    }

    /// Refuses nodes that do not support this level of `helix.version` from now on.
    pub fn set_level(&self, level: Level) {
        if let Some(peers) = &self.peers {
            peers.set_level(level);
        }
    }

    /// Number of ignored messages of a kind that this release doesn't know.
    pub fn unknown_messages(&self) -> u64 {
        self.peers.as_ref().map_or(0, |peers| peers.unknown_messages())
    }

    /// Waits until the process with this disk has proved that it is running now. Never returns if it is gone.
    pub async fn wait_for_contact(&self, replica: ReplicaId) {
        if let Some(peers) = &self.peers {
            peers.wait_for_contact(replica).await;
        }
    }

    /// Sends a Raft message. If that is impossible, the message is dropped and counted, and Raft sends it
    /// again.
    pub(crate) fn send_raft(&self, message: Message<Command>) {
        if let Some(peers) = &self.peers {
            peers.send_raft(message);
        }
    }

    /// The same for an append whose receiver has downloaded some of its records. Returns the bytes that this
    /// saves.
    pub(crate) fn send_referring(&self, append: Message<Command>, gaps: Vec<Gap>) -> usize {
        self.peers.as_ref().map_or(0, |peers| peers.send_referring(append, gaps))
    }

    /// The records with which this node completes the appends that it gets.
    pub fn downloads(&self) -> Arc<Mutex<Downloads>> {
        self.peers.as_ref().map_or_else(Arc::default, |peers| peers.downloads())
    }

    /// Sends a control message. If that is impossible, the message is dropped, and callers that expect a
    /// response retry.
    pub fn send_control(&self, to: NodeId, message: &ControlMessage) {
        if let Some(peers) = &self.peers
            && let Err(reason) = peers.send_control(to, message)
        {
            trace!(%to, ?reason, "cannot send a control message");
        }
    }

    /// Sends a request or response about damaged entries; returns whether that was possible.
    pub(crate) fn send_repair(&self, to: NodeId, message: &RepairMessage) -> bool {
        self.peers.as_ref().is_some_and(|peers| match peers.send_repair(to, message) {
            Ok(()) => true,
            Err(reason) => {
                trace!(%to, ?reason, "cannot send a message about damaged entries");
                false
            }
        })
    }

    /// Sends a request in the name of a user, or its response.
    pub(crate) fn send_user_call(&self, to: NodeId, message: &UserCallMessage) -> Result<(), NotSent> {
        self.peers.as_ref().ok_or(NotSent::UnknownNode)?.send_user_call(to, message)
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.peers.as_ref().map_or_else(Vec::new, |peers| peers.nodes())
    }

    /// The other nodes, with that of a group's leader first.
    pub(crate) fn nodes_leader_first(&self, leaders: &LeaderTable, group: GroupId) -> Vec<NodeId> {
        let leader = leaders.get(group).and_then(|info| self.node_of(info.leader?));
        leader.into_iter().chain(self.nodes().into_iter().filter(|node| Some(*node) != leader)).collect()
    }

    /// Links to the nodes of the metadata, and refuses the disks of those that have left.
    pub fn follow(&self, nodes: &[RegisteredNode], removed: &BTreeMap<ReplicaId, NodeId>) {
        if let Some(peers) = &self.peers {
            peers.follow(nodes, removed);
        }
    }

    /// Tells a connected node of the others, as on a new connection.
    pub fn introduce_others_to(&self, node: NodeId) {
        if let Some(peers) = &self.peers {
            peers.introduce_others_to(node);
        }
    }

    pub fn own_disk(&self) -> ReplicaId {
        self.me.disk
    }

    /// Whether this node was started without `--peers`.
    pub const fn is_single(&self) -> bool {
        self.peers.is_none()
    }

    /// The bytes of entries that wait to be sent to the node with this disk.
    pub(crate) fn queued_bytes(&self, replica: ReplicaId) -> usize {
        self.peers.as_ref().map_or(0, |peers| peers.queued_bytes(replica))
    }

    /// Sends a control message to all other nodes.
    pub fn broadcast(&self, message: &ControlMessage) {
        for node in self.nodes() {
            self.send_control(node, message);
        }
    }

    /// Bytes of messages from other nodes that have not been processed yet.
    pub fn receive_bytes_held(&self) -> usize {
        self.peers.as_ref().map_or(0, |peers| peers.receive_bytes_held())
    }

    /// Ends all connections to other nodes.
    pub async fn shutdown(&self) {
        if let Some(peers) = &self.peers {
            peers.shutdown().await;
        }
    }
}
