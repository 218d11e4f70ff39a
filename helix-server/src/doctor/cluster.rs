//! Checks how the node and the other ones are set up together.

use std::net::IpAddr;

use helix_platform::config::ServerConfig;
use helix_platform::config::access::authorizer::PeerSecurity;

use super::finding::Finding;

/// Finds what works, but not as the operator would expect.
pub(super) fn check(config: &ServerConfig) -> impl Iterator<Item = Finding> {
    even_nodes(config.peers.len()).into_iter().chain(open_peer_port(config))
}

fn even_nodes(nodes: usize) -> Option<Finding> {
    (nodes > 0 && nodes.is_multiple_of(2)).then(|| {
        let found = format!("{nodes} nodes survive no more failures than {}", nodes - 1);
        Finding::warning("nodes", found, "create clusters with an odd number of nodes")
    })
}

fn open_peer_port(config: &ServerConfig) -> Option<Finding> {
    let address = config.peer_listen.as_ref().filter(|_| !config.peers.is_empty())?;
    let is_local =
        address.host == "localhost" || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_open = config.broker.peer_security != PeerSecurity::Tls && !is_local;
    (is_open && config.is_secured()).then(|| {
        let found = format!("clients are checked, but whoever reaches {address} can act as a node");
        Finding::warning("other nodes", found, "set helix.peer.security=tls")
    })
}
