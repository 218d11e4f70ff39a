//! Starts, uses and stops the connections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::entry::Command;
use helix_platform::env::{Apart, Job};
use helix_platform::ids::{Incarnation, NodeId, ReplicaId};
use helix_platform::levels::Level;
use helix_platform::watch;
use helix_raft::Message;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::codec::control::{self, ControlMessage};
use super::codec::frame::FrameError;
use super::codec::references::Gap;
use super::codec::repair::RepairMessage;
use super::codec::user_call::UserCallMessage;
use super::context::PeerContext;
use super::events::PeerEvents;
use super::handshake::hello::{Abilities, Identity, Lane, Protocol, Refusal};
use super::handshake::marks::PeerMarks;
use super::handshake::other_clusters::Encounter;
use super::heartbeats::HeartbeatService;
use super::heartbeats::clocks::{Clocks, Moment};
use super::inbound::downloads::Downloads;
use super::options::{PeersOptions, RegisteredNode, StartPeersError};
use super::outbound::link;
use super::outbound::queue::{NotSent, Outgoing, Part, payload_bytes};
use super::roster::Roster;
use super::status::PeerStatus;
use super::{codec, inbound};

/// The running connections to the other nodes.
pub struct PeersHandle {
    context: Arc<PeerContext>,
    control: Mutex<Option<Apart>>,
}

pub fn start(
    options: PeersOptions,
    events: Arc<dyn PeerEvents>,
    marks: PeerMarks,
    streams: usize,
) -> Result<PeersHandle, StartPeersError> {
    let PeersOptions { me, env, listener, limits, data_runtime, .. } = options;
    let heartbeats = HeartbeatService::new(&me, options.heartbeats, options.board);
    let (roster, mut links) = Roster::new(me.node, &options.peers, limits, streams);
    let mut context = PeerContext::new(env.clone(), me, options.about, roster, limits, heartbeats, events);
    (context.tls, context.address) = (options.tls, options.address);
    context.refuses_new_nodes = options.refuses_new_nodes;
    context.set_level(marks.least_level());
    context.roster.remember(marks.runs);
    let context = Arc::new(context);
    // All receivers come from this one, so that a stop cannot precede the start of a task.
    let mut stop = context.stop.subscribe();
    let control = {
        let (context, env) = (Arc::clone(&context), env.clone());
        async move {
            env.start_job(Job::Heartbeats, HeartbeatService::run(Arc::clone(&context), stop.clone()));
            let accepting =
                inbound::accept(Arc::clone(&context), listener, data_runtime.clone(), stop.clone());
            env.start_job(Job::PeerListener, accepting);
            loop {
                let link = tokio::select! {
                    biased;
                    _ = stop.wait_for(|stop| *stop) => break,
                    Some(link) = links.recv() => link,
                };
                let run = |flow| link::run(Arc::clone(&context), Arc::clone(&link), flow, stop.clone());
                env.start_job(Job::PeerSender, run((Lane::Control, 0)));
                for stream in 0..streams {
                    env.start_job_on(&data_runtime, Job::PeerSender, env.relayed(run((Lane::Data, stream))));
                    env.start_job_on(&data_runtime, Job::PeerSender, run((Lane::Bulk, stream)));
                }
            }
            drop(stop);
            // Returns once all tasks have ended, because each holds a receiver.
            context.stop.closed().await;
        }
    };
    let control = env
        .run_on_own_thread("helix-control", Job::PeerConnector, control)
        .map_err(StartPeersError::Thread)?;
    Ok(PeersHandle { context, control: Mutex::new(Some(control)) })
}

impl PeersHandle {
    /// Sends a Raft message on its lane. Never blocks. If the message cannot be sent, it is dropped and
    /// counted, and Raft sends it again.
    pub(crate) fn send_raft(&self, message: Message<Command>) {
        let Some(link) = self.context.roster.route_to(message.to) else {
            return;
        };
        // The link counts dropped messages.
        let _ = if message.body.is_control() {
            link.push(Lane::Control, Outgoing::Raft { message, part: Part::Whole })
        } else {
            link.push_data(message, self.context.limits.bulk_bytes)
        };
    }

    /// Like [`Self::send_raft`], for an append whose receiver has downloaded some of its records. Returns the
    /// bytes that this saves.
    pub(crate) fn send_referring(&self, append: Message<Command>, gaps: Vec<Gap>) -> usize {
        let saved_bytes: usize = gaps.iter().map(Gap::length).sum();
        let needs_bulk_lane = payload_bytes(&append) - saved_bytes >= self.context.limits.bulk_bytes;
        match self.context.roster.route_to(append.to).filter(|_| !needs_bulk_lane) {
            Some(link) => link.push_referring(append, gaps).map_or(0, |()| saved_bytes),
            None => {
                self.send_raft(append);
                0
            }
        }
    }

    /// The records with which this node completes the appends that it gets.
    pub(crate) fn downloads(&self) -> Arc<Mutex<Downloads>> {
        Arc::clone(&self.context.downloads)
    }

    /// Sends a message on the control lane. Never blocks. Even after `Ok`, the message may be lost with the
    /// connection.
    ///
    /// # Errors
    /// If the message was dropped.
    pub(crate) fn send_control(&self, to: NodeId, message: &ControlMessage) -> Result<(), NotSent> {
        let link = self.context.roster.link_to(to).ok_or(NotSent::UnknownNode)?;
        let bytes = control::encode(message).map_err(|_| NotSent::TooLong)?;
        if bytes.len() > self.context.limits.max_control_frame_bytes {
            return Err(NotSent::TooLong);
        }
        link.push(Lane::Control, Outgoing::Frame { bytes, founding: message.is_founding() })
    }

    /// Sends a request or response about damaged entries on the data lane. Never blocks. Even after `Ok`, the
    /// message may be lost.
    ///
    /// # Errors
    /// If the message was dropped.
    pub(crate) fn send_repair(&self, to: NodeId, message: &RepairMessage) -> Result<(), NotSent> {
        self.send_frame(to, Lane::Data, codec::repair::encode(message))
    }

    /// Sends a request in the name of a user, or its response, on the bulk lane: it may be long, and must not
    /// hold up entries. Never blocks. Even after `Ok`, the message may be lost.
    ///
    /// # Errors
    /// If the message was dropped.
    pub(crate) fn send_user_call(&self, to: NodeId, message: &UserCallMessage) -> Result<(), NotSent> {
        self.protocol_with(to).ok_or(NotSent::NotConnected)?;
        self.send_frame(to, Lane::Bulk, codec::user_call::encode(message))
    }

    /// Changes with each new connection of the bulk lane, to or from this node.
    pub(crate) fn bulk_connections(&self, node: NodeId) -> Option<watch::Receiver<()>> {
        Some(self.context.roster.link_to(node)?.bulk_connections.subscribe())
    }

    pub(crate) fn split(&self) -> &super::handshake::split::Split {
        &self.context.split
    }

    fn send_frame(&self, to: NodeId, lane: Lane, frame: Result<Bytes, FrameError>) -> Result<(), NotSent> {
        let link = self.context.roster.link_to(to).ok_or(NotSent::UnknownNode)?;
        let bytes = frame.map_err(|_| NotSent::TooLong)?;
        if bytes.len() > self.context.limits.max_data_frame_bytes {
            return Err(NotSent::TooLong);
        }
        link.push(lane, Outgoing::Frame { bytes, founding: false })
    }

    /// While this node is blank: whether a cluster has all other nodes of `--peers`, at their listed addresses.
    /// `None` if no member has told.
    pub(crate) fn cluster_knows_listed(&self, cluster: helix_platform::ids::ClusterId) -> Option<bool> {
        self.context.acquaintances.lock().knows_listed(cluster)
    }

    /// A node of each other cluster that has just called this node, or responded in place of a peer.
    pub(crate) fn other_clusters(&self) -> Vec<Encounter> {
        self.context.other_clusters()
    }

    /// Sets the cluster of this node. Only then are the disks of the members known, and heartbeats and other
    /// messages start. A node that already belongs to a cluster calls this right after the start.
    pub fn join(&self, founded: &FoundedCluster) {
        self.context.join(founded);
    }

    /// Links to the nodes of the metadata, and refuses the disks of those that have left.
    pub(crate) fn follow(&self, nodes: &[RegisteredNode], removed: &BTreeMap<ReplicaId, NodeId>) {
        self.context.follow(nodes, removed);
    }

    /// Tells a connected node of the others, as on a new connection.
    pub(crate) fn introduce_others_to(&self, node: NodeId) {
        if let Some(link) = self.context.roster.link_to(node)
            && let Some(identity) = link.identity()
        {
            self.context.introduce_others(&link, &identity);
        }
    }

    /// The bytes of entries that wait to be sent to the node with this disk.
    pub(crate) fn queued_bytes(&self, replica: ReplicaId) -> usize {
        let status = self.context.roster.route_to(replica).map(|link| link.status());
        status.map_or(0, |status| status.data.queued_bytes.max(status.bulk.queued_bytes))
    }

    pub(crate) fn marks(&self) -> PeerMarks {
        PeerMarks {
            is_above_first_level: self.context.level() > Level::FIRST,
            runs: self.context.roster.runs(),
        }
    }

    /// The other nodes, sorted.
    #[must_use]
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.context.roster.links().iter().map(|link| link.node).collect()
    }

    /// The disks of the other nodes, as of their last connections.
    #[must_use]
    pub(crate) fn replicas(&self) -> Vec<ReplicaId> {
        self.context.roster.replicas()
    }

    /// The node that has this disk.
    #[must_use]
    pub(crate) fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.context.roster.route_to(replica).map(|link| link.node)
    }

    /// The disk of a node, as of its last connection.
    #[must_use]
    pub(crate) fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.context.roster.replica_on(node)
    }

    /// Records that the cluster has seen this incarnation of a disk. Older processes of the disk are refused,
    /// even if this node has not met the disk since its own start.
    pub(crate) fn note_incarnation(&self, replica: ReplicaId, incarnation: Incarnation) {
        self.context.roster.note_incarnation(replica, incarnation);
    }

    /// Waits until the process with this disk has proved that it is running now. Never returns if it is gone.
    pub(crate) async fn wait_for_contact(&self, replica: ReplicaId) {
        self.context.heartbeats.wait_for_contact(&self.context, replica).await;
    }

    pub(crate) fn clocks(&self) -> MutexGuard<'_, Clocks> {
        self.context.heartbeats.clocks.lock()
    }

    pub(crate) fn instant_of(&self, moment: Moment) -> Option<Instant> {
        self.context.instant_of(moment)
    }

    /// The process of a node, while there is a control connection to it.
    #[must_use]
    pub(crate) fn identity_of(&self, node: NodeId) -> Option<Identity> {
        self.context.roster.link_to(node)?.identity()
    }

    /// What the process of a node knows, while there is a control connection to it.
    #[must_use]
    pub(crate) fn abilities_of(&self, node: NodeId) -> Option<(Identity, Abilities)> {
        let connected = self.context.roster.link_to(node)?.control_connection()?;
        Some((connected.identity, connected.abilities.clone()))
    }

    /// Why a running node refuses this one, if it does.
    pub(crate) fn refusal_by(&self, node: NodeId) -> Option<Refusal> {
        *self.context.roster.link_to(node)?.refusal.lock()
    }

    /// The version of the messages on the control connection to a node, while there is one.
    #[must_use]
    pub(crate) fn protocol_with(&self, node: NodeId) -> Option<Protocol> {
        Some(self.context.roster.link_to(node)?.control_connection()?.protocol)
    }

    /// The nodes that run a release before 0.4.0, as of the last attempt to connect to each.
    pub fn outdated_nodes(&self) -> Vec<NodeId> {
        let links = self.context.roster.links();
        links.iter().filter(|link| link.is_outdated.load(Ordering::Relaxed)).map(|link| link.node).collect()
    }

    /// Nodes that do not support this level of `helix.version` are refused from now on.
    pub(crate) fn set_level(&self, level: Level) {
        self.context.set_level(level);
    }

    /// Number of ignored messages of a kind that this release doesn't know.
    #[must_use]
    pub(crate) fn unknown_messages(&self) -> u64 {
        self.context.unknown.load(Ordering::Relaxed)
    }

    /// The state of the connections to all other nodes, sorted by node.
    #[must_use]
    pub(crate) fn roster(&self) -> Vec<PeerStatus> {
        self.context.roster.links().iter().map(|link| link.status()).collect()
    }

    pub(crate) fn received_by_node(&self) -> Vec<(NodeId, u64)> {
        let links = self.context.roster.links();
        links.iter().map(|link| (link.node, link.received_bytes.load(Ordering::Relaxed))).collect()
    }

    /// Bytes received on the data and bulk lanes that still hold a permit.
    #[must_use]
    pub(crate) fn receive_bytes_held(&self) -> usize {
        let limit = self.context.limits.receive_budget_bytes;
        let budgets = [&self.context.receive_budget, &self.context.bulk_budget];
        budgets.iter().map(|budget| limit.saturating_sub(budget.available_permits())).sum()
    }

    /// Closes all connections and waits for their tasks. Queued messages are dropped.
    pub(crate) async fn shutdown(&self) {
        self.context.stop.send_replace(true);
        self.context.stop.closed().await;
        let control = self.control.lock().take();
        if let Some(control) = control
            && !control.join().await
        {
            tracing::error!("the thread of the control lane has panicked");
        }
    }
}

impl Drop for PeersHandle {
    fn drop(&mut self) {
        self.context.stop.send_replace(true);
    }
}
