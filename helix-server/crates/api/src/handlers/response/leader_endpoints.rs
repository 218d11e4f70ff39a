//! The addresses of leaders, which responses include so that clients need not look them up (KIP-951).

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_replication::cluster::leaders::CurrentLeader;

/// The address of a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaderEndpoint {
    pub(crate) node: NodeId,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}

/// The distinct endpoints of the given leaders, for clients of this listener.
pub(crate) fn leader_endpoints(
    broker: &Broker,
    listener: &str,
    leaders: impl Iterator<Item = Option<CurrentLeader>>,
) -> Vec<LeaderEndpoint> {
    let mut nodes: Vec<NodeId> = leaders.flatten().map(|leader| leader.node).collect();
    if nodes.is_empty() {
        return Vec::new();
    }
    nodes.sort_unstable();
    nodes.dedup();
    let image = broker.image();
    nodes
        .into_iter()
        .filter_map(|node| {
            let (host, port) = broker.endpoint(&image, node, listener)?;
            let rack = image.broker(node)?.rack.clone();
            Some(LeaderEndpoint { node, host: host.to_owned(), port, rack })
        })
        .collect()
}
