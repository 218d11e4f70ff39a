//! Keeps a node useful while it can't reach another one that a third still reaches.
//!
//! The node asks the others about the missing one, and so learns which partitions that one leads. If the node
//! leads the metadata, it hands that over to one that reaches more nodes, so that all get the changes again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_raft::ReplicaId;
use helix_replication::cluster::leaders::{self, LeaderInfo};
use helix_replication::peers::codec::control::{ControlMessage, Testimony};
use helix_replication::peers::handshake::hello::Identity;
use tokio::time::Instant;
use tracing::{debug, info};

/// How often a node asks. It first waits as long, so that the others have noticed a death too.
const INTERVAL: Duration = Duration::from_secs(1);

/// What all witnesses together repeat of one node's partitions. Overload may be why it is missed.
const LEADERS_PER_S: u32 = 2000;
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// When each node may hear again what another one leads.
pub(super) type Repeats = BTreeMap<(NodeId, ReplicaId), Instant>;

/// Asks about every node that is out of reach. Runs until it is dropped.
pub(crate) async fn ask(broker: Arc<Broker>) {
    let cluster = &broker.parts.cluster;
    loop {
        tokio::time::sleep(INTERVAL).await;
        for replica in cluster.others() {
            if broker.liveness().is_gone_for(replica, INTERVAL) {
                cluster.broadcast(&ControlMessage::Missing(replica));
            }
        }
    }
}

/// Tells a node what this one knows of the one that it misses, if that one is in reach.
pub(super) fn testify(broker: &Broker, to: NodeId, replica: ReplicaId, repeats: &mut Repeats) {
    let reached = reached(broker);
    if !reached.contains(&replica) {
        return;
    }
    let (now, mut known) = (Instant::now(), Vec::new());
    repeats.retain(|_, at| *at > now);
    repeats.entry((to, replica)).or_insert_with(|| {
        known = [Some(replica), None].map(|leader| broker.leaders().with_leader(leader)).concat();
        now + (Duration::from_secs((known.len() * reached.len()) as u64) / LEADERS_PER_S).min(MAX_PAUSE)
    });
    for leaders in leaders::deltas(&known).chain(known.is_empty().then(Vec::new)) {
        let testimony = Testimony { replica, reached: reached.len() as u32, leaders };
        broker.parts.cluster.send_control(to, &ControlMessage::Witnessed(testimony));
    }
}

/// Takes the word of another node, unless this one has its own news by now.
pub(super) fn believe(broker: &Broker, witness: Identity, testimony: Testimony) {
    if !broker.liveness().set_witnessed(testimony.replica) {
        return;
    }
    broker.leaders().learn(testimony.leaders.into_iter().map(|delta| (delta.group, LeaderInfo::from(delta))));
    let leads_metadata = broker.leader_node(METADATA_GROUP) == Some(broker.node());
    if leads_metadata && testimony.reached as usize > reached(broker).len() {
        let shards = broker.parts.shards.clone();
        broker.env().spawn(async move {
            match shards.transfer_leadership(METADATA_GROUP, witness.replica).await {
                Ok(()) => {
                    info!(to = %witness.node, "handing the metadata over to a node that reaches more nodes");
                }
                Err(reason) => debug!(to = %witness.node, reason, "cannot hand the metadata over now"),
            }
        });
    }
}

/// The disks of the other nodes that this one reaches.
fn reached(broker: &Broker) -> Vec<ReplicaId> {
    let cluster = &broker.parts.cluster;
    let connected = cluster.nodes().into_iter().filter_map(|node| cluster.supported_by(node));
    connected.map(|(replica, _)| replica).filter(|replica| broker.liveness().is_alive(*replica)).collect()
}
