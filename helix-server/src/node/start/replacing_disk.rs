//! A blank disk of a known node waits before it takes the place of the old one.
//!
//! Several machines may start without their volumes, one after the other. If the cluster gave up each old disk
//! at once, it would soon have given up a majority of the disks that hold the data. So a blank disk waits while
//! any partition is still changing its members on other nodes.

use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_platform::config::DiskReplacement;
use helix_platform::entry::ToWal;
use helix_platform::ids::{METADATA_GROUP, NodeId, ReplicaId};
use helix_raft::planted;
use tokio::time::Instant;
use tracing::{info, warn};

use super::engine::Engine;
use crate::node::parts::Parts;

/// A node that does not respond within this time is down. What it holds can't be asked, but its groups have
/// other replicas that respond.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one question may take before it is repeated: the connection may only just have come up.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two rounds of questions.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Waits, if this disk is blank and its node had another one, until no other node reports a partition that is
/// changing its members.
pub(crate) async fn wait(parts: &Parts, engine: &Engine, broker: &Broker) {
    let (me, obstacle) = (engine.me.replica, &parts.obstacle);
    if is_known(me, broker) || parts.config.replace_disk == DiskReplacement::Now {
        return;
    }
    info!("this disk is blank: asking the other nodes whether all partitions have their replicas");
    // The disk may have registered just before a crash. Then it gets replicas, and others may wait for it.
    while !is_known(me, broker) || planted("registered-disk-waits") {
        let Some(reason) = reported(engine, broker).await else { break };
        if obstacle.get().as_ref() != Some(&reason) {
            warn!("{reason}");
            obstacle.send_replace(Some(reason));
        }
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
    obstacle.send_replace(None);
}

/// What the operator can do if the blank disk of a founder can't register. Other nodes may be blank too.
pub(crate) fn advice(parts: &Parts, engine: &Engine, broker: &Broker) -> Option<String> {
    let founded = &broker.parts.founded;
    (founded.replica_of(engine.me.node).is_some() && !is_known(engine.me.replica, broker)).then(|| {
        format!(
            "the data directory {} is blank, but this node had another disk in cluster {}, and a majority of its \
             nodes must run with their data: start them, or stop the blank nodes and mount the volumes. If those \
             are lost, run `helix-server cluster recover` on a node that has data",
            parts.config.data_dir.display(),
            founded.cluster
        )
    })
}

/// Whether the cluster has seen this disk before. A disk that comes back need not wait: it brings its data.
fn is_known(disk: ReplicaId, broker: &Broker) -> bool {
    // A disk gets metadata only after it has registered. Its image may still be empty, without a checkpoint.
    let has_metadata =
        broker.dirs().primary().wal.bounds(METADATA_GROUP.to_wal()).is_some_and(|log| log.last_index.0 > 0);
    broker.parts.founded.has_replica(disk) || (has_metadata && !planted("stand-in-is-blank"))
}

/// What the other nodes report, as a reason to wait.
async fn reported(engine: &Engine, broker: &Broker) -> Option<String> {
    let others = engine.cluster.nodes().into_iter();
    let answers = join_all(others.map(|node| ask(engine, broker, node))).await;
    let (node, (count, names)) = answers
        .into_iter()
        .flatten()
        .filter(|(_, (count, _))| *count > 0)
        .max_by_key(|(_, (count, _))| *count)?;
    let more = if count > names.len() { ", ..." } else { "" };
    Some(format!(
        "waiting with this blank disk: node {node} reports {count} partition(s) whose replicas are still being \
         replaced ({}{more}). If a volume is only not mounted, stop this node and mount it; to join at once, start it \
         with --replace-disk now",
        names.join(", ")
    ))
}

async fn ask(engine: &Engine, broker: &Broker, node: NodeId) -> Option<(NodeId, (usize, Vec<String>))> {
    let begun = Instant::now();
    let deadline = begun + ANSWER_TIMEOUT;
    // `--peers` may name nodes that are yet to start for the first time.
    let is_founder = broker.parts.founded.members.iter().any(|member| member.node == node);
    let may_exist = || is_founder || broker.is_alive(node) || begun.elapsed() < 2 * ATTEMPT_TIMEOUT;
    while Instant::now() < deadline && may_exist() {
        let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
        if let Some(answer) = engine.leader_requests.changing_members(node, engine.me.replica, until).await {
            return Some((node, answer));
        }
        tokio::time::sleep_until(until).await;
    }
    None
}
