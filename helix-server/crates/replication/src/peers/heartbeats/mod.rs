//! Sends and receives the heartbeats of [`helix_raft::Heartbeats`] on the control lane.

pub mod board;
pub mod clocks;

use std::sync::Arc;
use std::time::Duration;

use helix_platform::ids::{Incarnation, NodeId, ReplicaId};
use helix_platform::watch;
use helix_raft::{Heartbeat, HeartbeatOptions, HeartbeatResponse, Heartbeats, Wake};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior};

use self::board::DigestBoard;
use self::clocks::{Clocks, Heard, Moment};
use super::codec::control::{self, ControlMessage};
use super::context::PeerContext;
use super::handshake::hello::{Identity, Lane};
use super::options::HeartbeatTiming;
use super::outbound::queue::Outgoing;

/// Runs on the thread of the control lane. The lock is only for calls from other threads, when a node starts
/// or a cluster is founded.
pub(super) struct HeartbeatService {
    core: Mutex<Heartbeats>,
    pub(super) clocks: Mutex<Clocks>,
    /// Counts the responses.
    responses: watch::Sender<u64>,
    board: Arc<DigestBoard>,
    timing: HeartbeatTiming,
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl HeartbeatService {
    pub(super) fn new(me: &Identity, timing: HeartbeatTiming, board: Arc<DigestBoard>) -> Self {
        let options = HeartbeatOptions {
            me: me.replica,
            incarnation: me.incarnation,
            interval_ms: ms(timing.interval).max(1),
            timeout_ms: ms(timing.timeout).max(1),
        };
        let core = Mutex::new(Heartbeats::new(options));
        Self { core, clocks: Mutex::default(), responses: watch::Sender::new(0), board, timing }
    }

    /// Timeout for opening a connection, and again for the response to the hello. Distant nodes have a longer
    /// election timeout.
    pub(super) fn connect_timeout(&self) -> Duration {
        self.timing.timeout.clamp(Duration::from_secs(1), Duration::from_secs(5))
    }

    pub(super) fn add_peer(&self, now_ms: u64, replica: ReplicaId) {
        self.core.lock().add_peer(now_ms, replica);
    }

    /// Sends heartbeats and detects missing ones until the node stops.
    pub(super) async fn run(context: Arc<PeerContext>, mut stop: watch::Receiver<bool>) {
        // Ticks twice per interval, so that a heartbeat is late by half an interval at most.
        let mut clock =
            tokio::time::interval((context.heartbeats.timing.interval / 2).max(Duration::from_millis(1)));
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                _ = clock.tick() => context.heartbeats.tick(&context),
            }
        }
    }

    fn tick(&self, context: &PeerContext) {
        let due = self.core.lock().tick(context.now_ms(), &*self.board);
        for (replica, heartbeat) in due {
            send(context, replica, &ControlMessage::Heartbeat(heartbeat));
            self.renew_if_silent(context, replica);
        }
        self.forward_events(context);
    }

    /// A connection without responses may be dead without either end knowing.
    fn renew_if_silent(&self, context: &PeerContext, replica: ReplicaId) {
        let liveness = self.core.lock().liveness(replica);
        if liveness.is_some_and(|liveness| !liveness.heard || !liveness.round_trip)
            && let Some(link) = context.roster.route_to(replica)
        {
            link.renew_if_older((2 * self.timing.timeout).max(Duration::from_secs(1)));
        }
    }

    pub(super) fn on_heartbeat(&self, context: &PeerContext, from: &Identity, heartbeat: &Heartbeat) {
        let (now_ms, moment) =
            (context.now_ms(), Moment { process: heartbeat.incarnation, ms: heartbeat.sent_ms });
        self.clocks.lock().note(from.replica, Heard { moment, at: Instant::now() });
        let (response, wakes) = self.core.lock().on_heartbeat(now_ms, from.replica, heartbeat, &*self.board);
        if let Some(response) = response {
            send(context, from.replica, &ControlMessage::HeartbeatResponse(response));
        }
        self.wake(context, wakes);
    }

    pub(super) fn on_response(&self, context: &PeerContext, from: &Identity, response: &HeartbeatResponse) {
        let wakes = self.core.lock().on_response(context.now_ms(), from.replica, response);
        self.responses.send_modify(|responses| *responses += 1);
        self.wake(context, wakes);
    }

    /// Whether messages of the process with this disk arrive. Says no until the first one.
    pub(super) fn is_running(&self, replica: ReplicaId) -> bool {
        let core = self.core.lock();
        core.incarnation(replica) != Incarnation::UNKNOWN
            && core.liveness(replica).is_some_and(|liveness| liveness.heard)
    }

    /// Sends a heartbeat to the process with this disk and waits for the response; forever, if it is gone.
    pub(super) async fn wait_for_contact(&self, context: &PeerContext, replica: ReplicaId) {
        let sent_ms = context.now_ms();
        let mut responses = self.responses.subscribe();
        let Some(heartbeat) = self.core.lock().probe(sent_ms, replica) else { return };
        send(context, replica, &ControlMessage::Heartbeat(heartbeat));
        while self.core.lock().answered_ms(replica).is_none_or(|answered_ms| answered_ms < sent_ms) {
            if responses.changed().await.is_err() {
                return;
            }
        }
    }

    /// The node's machine refuses connections: the process is gone, so no timeout is needed.
    pub(super) fn refused(&self, context: &PeerContext, node: NodeId) {
        if let Some(replica) = context.roster.replica_on(node) {
            self.core.lock().refused(context.now_ms(), replica);
            self.forward_events(context);
        }
    }

    fn wake(&self, context: &PeerContext, wakes: Vec<Wake>) {
        self.forward_events(context);
        for wake in wakes {
            context.events.wake(wake);
        }
    }

    fn forward_events(&self, context: &PeerContext) {
        let events = self.core.lock().take_events();
        for event in events {
            context.events.heartbeat(event);
        }
    }
}

fn send(context: &PeerContext, to: ReplicaId, message: &ControlMessage) {
    // Without a connection the heartbeat is missing, and the other side notices that.
    if let (Some(link), Ok(bytes)) = (context.roster.route_to(to), control::encode(message)) {
        let _ = link.push(Lane::Control, Outgoing::Frame { bytes, founding: false });
    }
}
