//! Decides whether a node goes on serving when another one says that the cluster has removed it.

use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::ids::NodeId;
use helix_raft::planted;
use tokio::time::Instant;

use super::survey;
use crate::broker::Broker;
use crate::coordinator::node_call::Callee;

const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Only a node of a serving majority may, and only if that doesn't drain it.
pub fn may_outlast(broker: &Broker) -> bool {
    broker.health().service.goes_on(Instant::now())
        && !broker.image().is_draining(broker.node())
        && !planted("serving-majority-stops")
}

/// A node that has restarted meanwhile relies on the others of its majority.
pub async fn outlasts(broker: &Broker, by: NodeId) -> bool {
    let others = survey::heard_nodes(broker).into_iter().filter(|node| *node != by);
    let asked = Vec::from_iter(others.map(|node| Callee::new(broker, node).has_outlasted(by, ASK_TIMEOUT)));
    let outlasts = has_outlasted(broker, by) || join_all(asked).await.contains(&Some(true));
    broker.parts.cluster.split().filter(|_| outlasts).inspect(|split| split.note_minority(by)).is_some()
}

/// Whether this node has served without a break since before it lost node `other`.
pub fn has_outlasted(broker: &Broker, other: NodeId) -> bool {
    let cluster = &broker.parts.cluster;
    let missed_for = cluster.replica_on(other).and_then(|disk| broker.liveness().down_for(disk));
    let is_known = cluster.split().is_some_and(|split| split.minority().is_some());
    may_outlast(broker)
        && (is_known
            || missed_for.is_some_and(|it| broker.health().service.has_outlasted(it, Instant::now())))
}
