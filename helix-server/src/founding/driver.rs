//! Runs a [`FoundingMachine`] over the control lane.

use std::time::Duration;

use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::{FoundingMachine, Progress};
use crate::durable::founded::{FoundedCluster, Founding, FoundingMember};
use crate::durable::state_file::{StateFile, WriteStateError};
use crate::env::Env;
use crate::ids::NodeId;
use crate::peers::control::{ControlMessage, FoundingStatus};
use crate::peers::hello::Identity;
use crate::peers::{PeerState, PeersHandle};

/// Interval at which every node announces its status.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which unchanged progress is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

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

/// Founds a cluster with the other nodes of `--peers`, or finds the one that this disk belongs to. Returns
/// once the cluster exists, however long that takes, and logs what it waits for. May be dropped at any point.
///
/// Blocks the thread while it stores a state: nothing else runs on the node yet.
///
/// # Errors
/// If the state cannot be stored. The node must stop then.
pub async fn run(
    env: &Env,
    peers: &PeersHandle,
    listed: &[NodeId],
    state: &mut StateFile,
    events: &mut Receiver<FoundingEvent>,
) -> Result<FoundedCluster, WriteStateError> {
    drive(env, peers, machine(listed, state), state, events).await
}

/// Like [`run`], but never founds a cluster.
///
/// # Errors
/// Like [`run`].
pub async fn join(
    env: &Env,
    peers: &PeersHandle,
    listed: &[NodeId],
    state: &mut StateFile,
    events: &mut Receiver<FoundingEvent>,
) -> Result<FoundedCluster, WriteStateError> {
    drive(env, peers, machine(listed, state).only_joining(), state, events).await
}

fn machine(listed: &[NodeId], state: &StateFile) -> FoundingMachine {
    let me = FoundingMember { node: state.state().node, replica: state.state().replica };
    FoundingMachine::new(me, listed.iter().copied(), state.state().founding.clone())
}

async fn drive(
    env: &Env,
    peers: &PeersHandle,
    mut machine: FoundingMachine,
    state: &mut StateFile,
    events: &mut Receiver<FoundingEvent>,
) -> Result<FoundedCluster, WriteStateError> {
    let mut clock = tokio::time::interval(ANNOUNCE_INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut log = Log::default();
    loop {
        let mut changed = false;
        while let Some(step) = machine.next_step(|| env.random_cluster_id()) {
            store(state, &step)?;
            machine.stored(step);
            changed = true;
        }
        if changed {
            announce(peers, &peers.nodes(), &machine);
        }
        let progress = machine.progress();
        if let Progress::Founded(record) = progress {
            return Ok(record);
        }
        log.report(progress);
        tokio::select! {
            biased;
            _ = clock.tick() => announce(peers, &peers.nodes(), &machine),
            event = events.recv() => match event {
                Some(FoundingEvent::Status(from, status)) => {
                    if machine.handle_status(&from, status) {
                        announce(peers, &[from.node], &machine);
                    }
                }
                Some(FoundingEvent::Invitation(record)) => machine.handle_invitation(record),
                Some(FoundingEvent::Peer(node, PeerState::Connected(_))) => {
                    announce(peers, &[node], &machine);
                }
                Some(FoundingEvent::Peer(node, _)) => machine.disconnected(node),
                // No more events come: the node is being stopped, and this future with it.
                None => std::future::pending().await,
            },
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
