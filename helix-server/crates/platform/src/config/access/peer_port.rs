//! A node with logins or ACLs opens its peer port only if the operator names how it is protected. Whoever
//! reaches an open one can act as a node, and gets all records. Pure.

use crate::config::error::ConfigError;
use crate::config::note::Note;
use crate::config::restart::lines::PEER_SECURITY;
use crate::config::settings::ServerConfig;

/// It names only values that reach nodes without certificates, as a rolling upgrade needs.
pub const UNNAMED: &str = "this node has logins or ACLs, but whoever reaches its peer port could act as a \
    node and get all records. Set helix.peer.security=both, with certificates for the nodes, as the first step of \
    \"Secure a running cluster\" in the manual. If only the nodes can reach that port, set \
    helix.peer.security=plain to leave it open";

fn is_unnamed(config: &ServerConfig) -> bool {
    config.refuses_new_nodes() && !config.provenance.places.contains_key(PEER_SECURITY)
}

/// Refuses a node with other nodes. One that lists only itself runs without the port.
pub(crate) fn settle(config: &mut ServerConfig) -> Result<(), ConfigError> {
    if config.peers.is_empty() || !is_unnamed(config) {
        return Ok(());
    }
    if config.only_joins || config.peers.len() > 1 {
        return Err(ConfigError::Contradiction(UNNAMED.to_owned()));
    }
    (config.peers, config.peer_listen, config.peer_advertise) = (Vec::new(), None, None);
    let text = "the peer port stays closed, because this node has logins or ACLs: set helix.peer.security before \
                you add nodes";
    config.provenance.notes.push(Note::info(text.to_owned()));
    Ok(())
}

/// Whether [`settle`] has closed the port.
pub fn is_closed(config: &ServerConfig) -> bool {
    config.peers.is_empty() && config.provenance.places.contains_key("peers") && is_unnamed(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{parse_assignment, resolve};

    const TLS: &str = "listeners=SSL://a:1 ssl.keystore.location=k";
    const SECURED: [&str; 3] = [
        "authorizer.class.name=StandardAuthorizer",
        "listeners=PLAINTEXT://a:1,SASL_PLAINTEXT://a:2 sasl.enabled.mechanisms=SCRAM-SHA-512",
        "listeners=SSL://a:1 ssl.keystore.location=k ssl.truststore.location=t ssl.client.auth=required",
    ];

    fn node(lines: &str) -> Result<ServerConfig, String> {
        resolve(lines.split(' ').map(|it| parse_assignment(it).unwrap()).collect())
            .map_err(|it| it.to_string())
    }

    #[test]
    fn a_secured_node_with_peers_needs_the_line() {
        for peers in
            ["peers=1@127.0.0.1:1,2@127.0.0.1:2", "peers=2@b:1 peer-advertise=a:3", "peers=1@a:3 join=true"]
        {
            for secured in SECURED {
                assert_eq!(node(&format!("{peers} {secured}")).unwrap_err(), UNNAMED);
                assert!(
                    !node(&format!("{peers} {secured} helix.peer.security=plain")).unwrap().peers.is_empty()
                );
            }
            node(&format!("{peers} {TLS}")).expect("encryption alone keeps nobody out");
        }
    }

    #[test]
    fn a_secured_node_that_lists_only_itself_has_no_peer_port() {
        for secured in SECURED {
            let closed = node(&format!("peers=1@a:3 {secured}")).unwrap();
            assert!(is_closed(&closed) && closed.peer_listen.is_none());
            let named = node(&format!("peers=1@a:3 {secured} helix.peer.security=plain")).unwrap();
            assert!(!is_closed(&named) && named.peer_listen.is_some());
            assert!(!is_closed(&node(secured).unwrap()));
        }
    }
}
