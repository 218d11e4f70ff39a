//! Names the cluster's nodes again to those that have yet to register.
//!
//! A node gets that list when it connects, and the metadata only once it has registered. If the controller
//! moves to a node that has joined or changed its address in between, neither would know the other.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_raft::planted;

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub(crate) async fn repeat(broker: &Broker) {
    let cluster = &broker.parts.cluster;
    loop {
        tokio::time::sleep(INTERVAL).await;
        for node in cluster.nodes() {
            if is_unregistered(broker, node) && !planted("introduced-once") {
                cluster.introduce_others_to(node);
            }
        }
    }
}

/// Whether a process of this node is connected that the metadata doesn't have.
fn is_unregistered(broker: &Broker, node: NodeId) -> bool {
    let registered = broker.image().broker(node).map(|it| (it.replica, it.incarnation));
    broker.parts.cluster.process_on(node).is_some_and(|process| Some(process) != registered)
}
