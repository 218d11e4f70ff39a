//! Passes messages from other nodes to the parts of this node that handle them.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use helix_api::handlers::Services;
use helix_api::net::{node_request, user_request};
use helix_broker::broker::calls::leader_request::LeaderRequests;
use helix_broker::broker::controller::Controller;
use helix_broker::broker::via_store::call::is_forwarded;
use helix_broker::recovery::removal;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_platform::watch;
use helix_raft::{HeartbeatEvent, Wake};
use helix_replication::cluster::leaders::{LeaderInfo, LeaderTable};
use helix_replication::cluster::{ClusterLink, NodeLiveness};
use helix_replication::founding::{self, FoundingEvent};
use helix_replication::peers::codec::control::{ControlMessage, FoundingStatus};
use helix_replication::peers::codec::repair::RepairMessage;
use helix_replication::peers::codec::user_call::{UserCallMessage, UserCallPart};
use helix_replication::peers::handshake::hello::{Identity, Refusal};
use helix_replication::peers::{Inbound, PeerEvents, PeerState, ReceivePermit};
use helix_replication::shard::Shards;
use helix_replication::shard::repair::Repairs;
use tokio::sync::mpsc;

use super::cut_links;
use crate::node::start::foreign_peers::ForeignPeers;

/// Distributes events. `running` is set later, because its parts start after the connections.
pub(crate) struct NodeEvents {
    pub(crate) shards: Shards,
    pub(crate) leaders: Arc<LeaderTable>,
    pub(crate) liveness: Arc<NodeLiveness>,
    pub(crate) founding: mpsc::Sender<FoundingEvent>,
    pub(crate) configured_nodes: Vec<NodeId>,
    pub(crate) refuses_new_nodes: bool,
    pub(crate) foreign_peers: Arc<ForeignPeers>,
    pub(crate) has_left: watch::Sender<bool>,
    pub(crate) running: ArcSwapOption<Running>,
    /// Takes news about leaders from the thread of the heartbeats to [`Self::follow_leaders`].
    pub(crate) leader_news: mpsc::Sender<(Identity, ControlMessage)>,
}

/// The parts that exist once the cluster is founded.
pub(crate) struct Running {
    pub(crate) me: Identity,
    pub(crate) founded: Arc<FoundedCluster>,
    pub(crate) cluster: ClusterLink,
    pub(crate) controller: Controller,
    pub(crate) repairs: Repairs,
    pub(crate) leader_requests: LeaderRequests,
    pub(crate) services: Weak<Services>,
}

/// Delivers events to the running parts until it is dropped. Those parts refer back to the events, so neither
/// would ever be freed otherwise.
pub(crate) struct Delivery {
    events: Arc<NodeEvents>,
}

impl Delivery {
    pub(crate) fn begin(events: &Arc<NodeEvents>, running: Running) -> Self {
        events.running.store(Some(Arc::new(running)));
        Self { events: Arc::clone(events) }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.events.running.store(None);
    }
}

impl PeerEvents for NodeEvents {
    fn raft(&self, messages: Vec<Inbound>) {
        self.shards.peer_messages(messages);
    }

    fn references_missed(&self, bytes: usize) {
        if let Some(services) = self.running.load().as_deref().and_then(|it| it.services.upgrade()) {
            services.broker.metrics().shared_objects().count_late(bytes);
        }
    }

    fn control(&self, from: Identity, message: ControlMessage) {
        match (message, self.running.load().as_deref()) {
            (ControlMessage::Founding(status), Some(running)) => {
                if let Some(answer) = self.answer(running, &from, &status) {
                    running.cluster.send_control(from.node, &answer);
                }
            }
            (ControlMessage::Invitation(record), None) => {
                self.notify_founding(FoundingEvent::Invitation(record));
            }
            (ControlMessage::Founding(status), None) => {
                self.notify_founding(FoundingEvent::Status(from, status));
            }
            (
                news @ (ControlMessage::Leaders(_)
                | ControlMessage::Missing(_)
                | ControlMessage::Witnessed(_)),
                _,
            ) => self.queue(from, news),
            (ControlMessage::Request { id, command }, Some(running)) => {
                running.controller.handle_forwarded(from.node, id, command);
            }
            (ControlMessage::Reply { id, outcome }, Some(running)) => {
                running.controller.handle_response(from.node, id, &outcome);
            }
            (ControlMessage::LeaderRequest { id, question }, Some(running)) => {
                running.leader_requests.handle_request(from.node, id, &question);
            }
            (ControlMessage::LeaderResponse { id, answer }, Some(running)) => {
                running.leader_requests.handle_response(from.node, id, &answer);
            }
            // The node isn't ready for these; the sender repeats them. Those about liveness never get here.
            (
                ControlMessage::Request { .. }
                | ControlMessage::Reply { .. }
                | ControlMessage::LeaderRequest { .. }
                | ControlMessage::LeaderResponse { .. },
                None,
            )
            | (
                ControlMessage::Heartbeat(_)
                | ControlMessage::HeartbeatResponse(_)
                | ControlMessage::Marked { .. }
                | ControlMessage::Invitation(_)
                | ControlMessage::Nodes(_),
                _,
            ) => {}
        }
    }

    fn repair(&self, from: NodeId, message: RepairMessage, permit: Option<ReceivePermit>) {
        if let Some(running) = self.running.load().as_deref() {
            running.repairs.take(from, message, permit);
        }
    }

    fn user_call(&self, from: NodeId, message: UserCallMessage, permit: Option<ReceivePermit>) {
        let services = self.running.load().as_deref().and_then(|running| running.services.upgrade());
        let Some(services) = services else { return };
        let UserCallMessage { id, part, body } = message;
        let calls = &services.broker.parts.user_calls;
        match part {
            UserCallPart::ExpiringRequest(_, expiry) if calls.has_passed(expiry) => {
                calls.respond(&calls.begin(from, id), Err("the request arrived too late".to_owned()));
            }
            UserCallPart::Request(request) | UserCallPart::ExpiringRequest(request, _) => {
                let (env, caller) = (services.broker.env().clone(), calls.begin(from, id));
                env.spawn(user_request::answer(services, caller, request, body, permit));
            }
            UserCallPart::NodeRequest(_) if is_forwarded(&body) => {
                services.broker.accept_forwarded(calls.begin(from, id), &body);
            }
            UserCallPart::NodeRequest(to) => {
                let (env, caller) = (services.broker.env().clone(), calls.begin(from, id));
                env.spawn(node_request::answer(services, caller, to, body));
            }
            UserCallPart::Abandoned => calls.abandon(from, id),
            UserCallPart::Response => calls.handle_response(from, id, Ok(body)),
            UserCallPart::Refused(reason) => calls.handle_response(from, id, Err(reason)),
        }
    }

    fn peer_state(&self, node: NodeId, state: PeerState) {
        if self.configured_nodes.contains(&node) {
            self.foreign_peers.note(node, &state);
        }
        if let PeerState::Connected(peer) = &state {
            // The peer may be a new process, which leads nothing, and it may have missed changes.
            self.queue(*peer, ControlMessage::Leaders(Vec::new()));
            self.shards.announce_to(node);
        }
        if matches!(state, PeerState::Rejected(Refusal::Removed { .. })) {
            self.consider_removal(node);
        }
        if let Some(running) = self.running.load().as_deref() {
            match &state {
                PeerState::Connected(identity) => {
                    self.liveness.set_connected(identity.replica, true);
                    running.cluster.split().inspect(|split| split.forget_minority(node));
                }
                _ => {
                    if let Some(replica) = running.cluster.replica_on(node) {
                        self.liveness.set_connected(replica, false);
                    }
                }
            }
        }
        self.notify_founding(FoundingEvent::Peer(node, state));
    }

    fn heartbeat(&self, event: HeartbeatEvent) {
        tracing::debug!(?event, "heartbeats");
        match event {
            HeartbeatEvent::Liveness(replica, liveness) => {
                self.liveness.set_heard(replica, liveness);
                self.shards.peer_liveness(replica, liveness);
            }
            HeartbeatEvent::Incarnation(replica, incarnation) => {
                self.liveness.note_process(replica);
                self.shards.peer_incarnation(replica, incarnation);
            }
        }
    }

    fn wake(&self, wake: Wake) {
        self.shards.wake(wake.replica, wake.bucket);
    }
}

impl NodeEvents {
    /// Node `by` says that the cluster has removed this one.
    fn consider_removal(&self, by: NodeId) {
        let services = self.running.load().as_ref().and_then(|it| it.services.upgrade());
        let has_left = self.has_left.clone();
        match services.filter(|it| removal::may_outlast(&it.broker)) {
            Some(services) => drop(services.broker.env().clone().spawn(async move {
                if !removal::outlasts(&services.broker, by).await {
                    has_left.send_replace(true);
                }
            })),
            None => has_left.send_replace(true),
        }
    }

    fn queue(&self, from: Identity, news: ControlMessage) {
        if self.leader_news.try_send((from, news)).is_err() {
            tracing::debug!(node = %from.node, "dropped news about leaders; its sender will notice");
        }
    }

    /// Runs until the events are dropped.
    pub(crate) async fn follow_leaders(
        events: Weak<Self>,
        mut news: mpsc::Receiver<(Identity, ControlMessage)>,
    ) {
        let mut repeats = cut_links::Repeats::new();
        while let Some((from, message)) = news.recv().await
            && let Some(events) = events.upgrade()
        {
            match (message, events.running.load().as_deref().and_then(|it| it.services.upgrade())) {
                (ControlMessage::Leaders(deltas), _) => {
                    events.leaders.note_process(from.replica, from.incarnation);
                    events.leaders.learn(deltas.into_iter().map(|it| (it.group, LeaderInfo::from(it))));
                }
                (ControlMessage::Missing(disk), Some(it)) => {
                    cut_links::testify(&it.broker, from.node, disk, &mut repeats);
                }
                (ControlMessage::Witnessed(word), Some(it)) => cut_links::believe(&it.broker, from, word),
                _ => {}
            }
        }
    }

    /// The response to a node that is looking for its cluster.
    fn answer(&self, running: &Running, from: &Identity, status: &FoundingStatus) -> Option<ControlMessage> {
        let answer = founding::answer(&running.founded, &self.configured_nodes, from, status)?;
        let image = running.services.upgrade().map(|services| services.broker.image()).unwrap_or_default();
        let may_join = image.broker(from.node).is_some() || !self.refuses_new_nodes;
        if may_join && image.levels().helix() >= Level::MOVES {
            return Some(ControlMessage::Invitation(FoundedCluster::clone(&running.founded)));
        }
        // A node without metadata can't tell whether the cluster takes new ones.
        let is_founder = running.founded.replica_of(from.node).is_some();
        (is_founder || image.broker(running.me.node).is_some()).then_some(answer)
    }

    fn notify_founding(&self, event: FoundingEvent) {
        // Losing an event is harmless: statuses are repeated, and the receiver is gone once the cluster is
        // founded.
        if self.founding.try_send(event).is_err() {
            tracing::trace!("dropped a founding event");
        }
    }
}
