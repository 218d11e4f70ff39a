//! Runs a [`FoundingMachine`] over the control lane.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_platform::durable::founded::{FoundedCluster, Founding, FoundingMember};
use helix_platform::durable::state::file::{StateFile, WriteStateError};
use helix_platform::env::Env;
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::watch;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::confirmation::{Evidence, Listed};
use super::{FoundingMachine, Progress};
use crate::peers::codec::control::{ControlMessage, FoundingStatus};
use crate::peers::handshake::hello::Identity;
use crate::peers::handshake::other_clusters::Encounter;
use crate::peers::{PeerState, PeersHandle};

/// Interval at which every node announces its status.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(200);
/// By then every node of `--peers` that runs has responded.
const FIRST_ATTEMPTS: Duration = Duration::from_secs(3);
/// Interval at which unchanged progress is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const MAX_INVITATIONS: usize = 8;

/// Events of the control lane while a cluster is being founded. They come from the node's
/// [`PeerEvents`](crate::peers::PeerEvents). If the queue is full, an event may be dropped, because statuses
/// are repeated.
#[derive(Clone, Debug)]
pub enum FoundingEvent {
    /// A node has announced its status.
    Status(Identity, FoundingStatus),
    /// A member of this cluster lets this node join.
    Invitation(FoundedCluster),
    /// A connection came up or went down.
    Peer(NodeId, PeerState),
}

/// A node's search for its cluster.
pub struct Search<'a> {
    peers: &'a PeersHandle,
    listed: &'a [NodeId],
    pub only_joins: bool,
    /// `--cluster-id`.
    pub wanted: Option<ClusterId>,
    /// Gets what keeps the node out of its cluster.
    pub obstacle: watch::Sender<Option<String>>,
    /// How long it founds no cluster. Nodes that its list lacks may be looking for it.
    pub patience: Duration,
    begun: Instant,
    /// The nodes whose last attempt to connect has failed.
    silent: BTreeSet<NodeId>,
    /// The last invitation of some clusters.
    invitations: Vec<FoundedCluster>,
}

impl<'a> Search<'a> {
    pub fn new(peers: &'a PeersHandle, listed: &'a [NodeId]) -> Self {
        let (obstacle, begun) = (watch::Sender::new(None), Instant::now());
        let (silent, invitations) = Default::default();
        Self {
            peers,
            listed,
            only_joins: false,
            wanted: None,
            obstacle,
            patience: Duration::ZERO,
            begun,
            silent,
            invitations,
        }
    }

    /// Founds a cluster with the other nodes of `--peers`, or finds the one that this disk belongs to.
    /// Returns once the cluster exists, however long that takes, and logs what it waits for. May be dropped
    /// at any point.
    ///
    /// Blocks the thread while it stores a state: nothing else runs on the node yet.
    ///
    /// # Errors
    /// If the state cannot be stored. The node must stop then.
    pub async fn run(
        mut self,
        env: &Env,
        state: &mut StateFile,
        events: &mut Receiver<FoundingEvent>,
    ) -> Result<FoundedCluster, WriteStateError> {
        let me = FoundingMember { node: state.state().node, replica: state.state().replica };
        let machine = FoundingMachine::new(me, self.listed.iter().copied(), state.state().founding.clone());
        let mut machine = if self.only_joins { machine.only_joining() } else { machine };
        let mut clock = tokio::time::interval(ANNOUNCE_INTERVAL);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut log = Log::default();
        loop {
            let doubt = self.advance(env, &mut machine, state)?;
            let progress = machine.progress();
            if let Progress::Founded(record) = progress {
                self.obstacle.send_replace(None);
                return Ok(record);
            }
            let doubt = doubt.filter(|_| self.begun.elapsed() >= FIRST_ATTEMPTS);
            if let Some(doubt) = doubt.as_ref().filter(|_| self.obstacle.get() != doubt) {
                tracing::warn!("{doubt}");
            }
            self.obstacle.send_replace(doubt);
            log.report(progress);
            tokio::select! {
                biased;
                _ = clock.tick() => announce(self.peers, &self.peers.nodes(), &machine),
                // Without further events the node is being stopped, and this future with it.
                Some(event) = events.recv() => self.handle(event, &mut machine),
            }
        }
    }

    /// Takes the steps that are possible. Returns why it joins no cluster that it has heard of.
    fn advance(
        &self,
        env: &Env,
        machine: &mut FoundingMachine,
        state: &mut StateFile,
    ) -> Result<Option<String>, WriteStateError> {
        let (evidence, mut doubt) = (self.evidence(machine.me), None);
        let mut confirms = |record: &FoundedCluster| {
            let knows_listed = self.peers.cluster_knows_listed(record.cluster);
            evidence.confirm(record, knows_listed).map_err(|why| doubt = Some(why)).is_ok()
        };
        if let Some(record) = self.invitations.iter().find(|record| confirms(record)) {
            machine.handle_invitation(record.clone());
        }
        while let Some(step) = machine.next_step(|| env.random_cluster_id())
            && (!matches!(step, Founding::Accepted(_)) || self.may_found(machine.me.node))
            && step.record().is_none_or(&mut confirms)
        {
            store(state, &step)?;
            machine.stored(step);
            announce(self.peers, &self.peers.nodes(), machine);
        }
        let called = self.caller().filter(|_| !self.only_joins && machine.founding == Founding::Blank);
        Ok(doubt.or(called.map(|caller| {
            format!(
                "{caller} calls this node, so it founds no second cluster: mount its volume. If this machine has \
                 left that cluster, decommission node {} there, or stop that cluster",
                machine.me.node
            )
        })))
    }

    /// A node that looks for this one, unless its cluster is known to lack the other nodes of `--peers`. It
    /// counts without an invitation too: this node may refuse its connections, or be no founder of its
    /// cluster.
    fn caller(&self) -> Option<Encounter> {
        let mut callers = self.peers.other_clusters().into_iter();
        callers.find(|it| self.peers.cluster_knows_listed(it.cluster) != Some(false))
    }

    fn may_found(&self, me: NodeId) -> bool {
        let may_be_ours = |record: &FoundedCluster| {
            record.replica_of(me).is_some() && self.peers.cluster_knows_listed(record.cluster) != Some(false)
        };
        let is_sought = self.invitations.iter().any(may_be_ours) || self.caller().is_some();
        (self.begun.elapsed() >= self.patience && !is_sought) || helix_raft::planted("founders-do-not-wait")
    }

    fn evidence(&self, me: FoundingMember) -> Evidence {
        let outdated = self.peers.outdated_nodes();
        let found = |node: NodeId| match self.peers.identity_of(node) {
            Some(identity) => identity.cluster.map_or(Listed::Blank, Listed::Member),
            None if outdated.contains(&node) => Listed::Outdated,
            None if self.silent.contains(&node) || self.begun.elapsed() >= FIRST_ATTEMPTS => Listed::Silent,
            None => Listed::Untried,
        };
        let others = self.listed.iter().filter(|node| **node != me.node);
        Evidence {
            me,
            wanted: self.wanted,
            only_joins: self.only_joins,
            listed: others.map(|node| (*node, found(*node))).collect(),
        }
    }

    fn handle(&mut self, event: FoundingEvent, machine: &mut FoundingMachine) {
        match event {
            // A node that has restarted without a majority may lack the metadata to invite a founder.
            FoundingEvent::Status(from, FoundingStatus { founding: Founding::Founded(record), .. })
                if !self.listed.contains(&from.node) && record.replica_of(machine.me.node).is_some() =>
            {
                self.handle(FoundingEvent::Invitation(record), machine);
            }
            FoundingEvent::Status(from, status) => {
                // A node of another cluster may have a listed id.
                let is_listed =
                    self.peers.identity_of(from.node).is_some_and(|it| it.replica == from.replica);
                if is_listed && machine.handle_status(&from, status) {
                    announce(self.peers, &[from.node], machine);
                }
            }
            FoundingEvent::Invitation(record) if self.invitations.contains(&record) => {}
            FoundingEvent::Invitation(record) => {
                self.invitations.insert(0, record);
                self.invitations.truncate(MAX_INVITATIONS);
            }
            FoundingEvent::Peer(node, PeerState::Connected(_)) => announce(self.peers, &[node], machine),
            FoundingEvent::Peer(node, _) => {
                self.silent.insert(node);
                machine.disconnected(node);
            }
        }
    }
}

fn store(state: &mut StateFile, step: &Founding) -> Result<(), WriteStateError> {
    match step {
        Founding::Blank => Ok(()),
        Founding::Accepted(record) => {
            tracing::info!(cluster = %record.cluster, "founding cluster {}", record.cluster);
            state.accept_founding(record)
        }
        Founding::Founded(record) => {
            state.complete_founding(record)?;
            if record.has_replica(state.state().replica) {
                tracing::info!(cluster = %record.cluster, "cluster {} is founded", record.cluster);
            } else if record.replica_of(state.state().node).is_none() {
                tracing::info!(cluster = %record.cluster, "joining cluster {}", record.cluster);
            } else {
                tracing::warn!(
                    cluster = %record.cluster, replica = %state.state().replica,
                    "this node had another disk in cluster {}: it joins with a new one, \
                     and the other nodes will fill it",
                    record.cluster
                );
            }
            Ok(())
        }
    }
}

fn announce(peers: &PeersHandle, to: &[NodeId], machine: &FoundingMachine) {
    let message = ControlMessage::Founding(machine.status());
    for node in to {
        // Without a connection the status is lost. The next round repeats it.
        let _ = peers.send_control(*node, &message);
    }
}

/// The response of a node that belongs to a cluster to one that is still looking for its cluster.
#[must_use]
pub fn answer(
    record: &FoundedCluster,
    listed: &[NodeId],
    from: &Identity,
    status: &FoundingStatus,
) -> Option<ControlMessage> {
    if status.founding.founded().is_some() {
        return None;
    }
    if record.replica_of(from.node) != Some(from.replica) {
        tracing::debug!(node = %from.node, "a node whose disk is not in the cluster is trying to found one");
    }
    let mut peers = listed.to_vec();
    peers.extend(record.members.iter().map(|member| member.node));
    peers.sort_unstable();
    peers.dedup();
    Some(ControlMessage::Founding(FoundingStatus { peers, founding: Founding::Founded(record.clone()) }))
}

/// Logs the progress: at once when it changes, and at intervals while it does not.
#[derive(Default)]
struct Log {
    last: Option<(Progress, Instant)>,
}

impl Log {
    fn report(&mut self, progress: Progress) {
        if self.last.as_ref().is_some_and(|(last, at)| *last == progress && at.elapsed() < LOG_INTERVAL) {
            return;
        }
        match &progress {
            Progress::Founded(_) => {}
            Progress::WaitingFor(nodes) if nodes.is_empty() => {
                tracing::info!("all nodes of --peers respond: waiting for the one with the lowest id");
            }
            Progress::WaitingFor(nodes) => {
                tracing::info!("waiting for {} of --peers to found a cluster with", super::list(nodes));
            }
            Progress::Uninvited => tracing::info!("waiting for a node of the cluster to let this one join"),
            Progress::Blocked(obstacles) => {
                for obstacle in obstacles {
                    tracing::error!("cannot join or found a cluster: {obstacle}");
                }
            }
        }
        self.last = Some((progress, Instant::now()));
    }
}

#[cfg(test)]
mod tests;
