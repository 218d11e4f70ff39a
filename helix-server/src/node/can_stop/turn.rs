//! Delays the stop of this node while its groups need it in place of another node that is restarting.
//! `cluster/peer_rules/turn.rs` has the rules.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_platform::ops::readiness::{ReadyClock, Turn};
use helix_raft::{GroupId, ReplicaId, planted, quorum};
use helix_replication::cluster::peer_rules::turn::{Peer, Presence, Queue};
use helix_replication::cluster::peer_rules::{PeerSnapshot, Reach};
use helix_replication::controller::commands::{BrokerRegistration, METADATA_GROUP};
use helix_replication::controller::levels::metadata_replicas;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::{LEAST_READY_TIME, RESPONSE_TIMEOUT, changing_members};

/// A node stays at least this long. Signals that were sent together arrive a little apart, and a node that is
/// gone by then looks as if it had been stopped earlier.
const GATHER_TIME: Duration = Duration::from_millis(500);
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns when it is this node's turn, or after `helix.stop.wait.ms`. `promised` are the nodes that
/// `/health/can-stop` has just counted.
pub(super) async fn wait(broker: &Broker, own: &ReadyClock, promised: BTreeSet<ReplicaId>) {
    let limit = Duration::from_millis(broker.config().stop_wait_ms);
    if limit.is_zero() || planted("nodes-stop-together") {
        return;
    }
    if timeout(limit, take_turn(broker, own, Queue::new(broker.node(), promised))).await.is_err() {
        warn!(
            "stopping out of turn, because helix.stop.wait.ms has passed: partitions may be unavailable until \
             another node is back"
        );
    }
}

async fn take_turn(broker: &Broker, own: &ReadyClock, mut queue: Queue) {
    let (gathered, mut logged) = (Instant::now() + GATHER_TIME, BTreeSet::new());
    let mut turn = Turn::Waits;
    loop {
        own.set_turn(turn);
        queue.update(turn, &ask_running(broker).await);
        if queue.all_stop() {
            return;
        }
        let awaited = awaited_disks(broker, &queue).await;
        if awaited.is_empty() && Instant::now() >= gathered {
            if turn == Turn::Stops {
                return;
            }
            turn = Turn::Stops;
            continue;
        }
        turn = Turn::Waits;
        own.set_turn(turn);
        let image = broker.image();
        for other in image.brokers().filter(|it| awaited.contains(&it.replica) && logged.insert(it.node)) {
            info!(
                "waiting for node {} to be back in sync before this node stops; a further SIGINT ends the wait",
                other.node
            );
        }
        sleep(ASK_INTERVAL).await;
    }
}

async fn ask_running(broker: &Broker) -> Vec<Peer> {
    let image = broker.image();
    let peers = PeerSnapshot::new(broker.parts.cluster.own_disk(), broker.health().view(), Reach::default());
    let running =
        image.brokers().filter(|it| it.node != broker.node() && broker.liveness().is_alive(it.replica));
    join_all(Vec::from_iter(running.map(|other| ask(broker, &peers, other)))).await
}

async fn ask(broker: &Broker, peers: &PeerSnapshot, other: &BrokerRegistration) -> Peer {
    let asking = broker.parts.leader_requests.stop_turn(other.node, Instant::now() + RESPONSE_TIMEOUT);
    // A node that ends before it responds would otherwise cost the whole timeout.
    let gone = async {
        while broker.liveness().is_alive(other.replica) {
            sleep(ASK_INTERVAL).await;
        }
    };
    let (turn, ready_for) = tokio::select! {
        biased;
        response = asking => response,
        () = gone => (Turn::Stops, None),
    };
    let presence = match ready_for {
        None => Presence::Unready,
        Some(time) if time >= LEAST_READY_TIME && peers.counts_without_me(other.replica) => Presence::Ready,
        Some(_) => Presence::Doubtful,
    };
    Peer { node: other.node, disk: other.replica, turn, presence }
}

/// The disks of the nodes that some group of this node needs back first.
async fn awaited_disks(broker: &Broker, queue: &Queue) -> BTreeSet<ReplicaId> {
    let mut awaited = BTreeSet::new();
    if !queue.awaits_any() {
        return awaited;
    }
    let (image, me) = (broker.image(), broker.parts.cluster.own_disk());
    let changing = changing_members(broker, &image).await;
    let mut add = |group: GroupId, targets: &[ReplicaId], shrinks: bool| {
        let halves = changing.get(&group).map_or([targets, &[]], |it| [&it.voters[..], &it.outgoing[..]]);
        for voters in halves.into_iter().filter(|voters| voters.contains(&me)) {
            let others = Vec::from_iter(voters.iter().copied().filter(|disk| *disk != me));
            let in_sync = broker.leaders().get(group).map(|it| it.in_sync).unwrap_or_default();
            let majority = if shrinks && voters.len() == 2 { 1 } else { quorum::majority(voters.len()) };
            let least = broker.partition(group).map_or(1, |it| it.config().min_insync_replicas as usize);
            for needed in [majority, majority.max(least)] {
                awaited.extend(queue.awaited_for(&others, &in_sync, needed));
            }
        }
    };
    add(METADATA_GROUP, &metadata_replicas(&broker.parts.founded, &image), false);
    for topic in image.topics() {
        for partition in &topic.partitions {
            add(partition.group, &partition.target_replicas(), topic.shrinks_isr());
        }
    }
    awaited
}
