//! What only a node knows of its users and ports, and the warnings that follow from all nodes. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::moves::Warning;
use crate::ids::NodeId;

#[derive(Debug, Serialize, Deserialize)]
pub struct NodeAccess {
    /// A hash of the names and salts in its users file.
    pub users: Vec<u8>,
    /// It has a listener with logins or TLS, and its peer port takes anyone.
    pub has_open_peer_port: bool,
    /// Always empty, but part of the encoding.
    pub waiting: Vec<String>,
}

fn named<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    Vec::from_iter(nodes.into_iter().map(NodeId::to_string)).join(", ")
}

pub fn warnings(nodes: &BTreeMap<NodeId, NodeAccess>) -> Vec<Warning> {
    let (mut all, mut by_users) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    let open = named(nodes.iter().filter(|(_, it)| it.has_open_peer_port).map(|(node, _)| node));
    all.extend((!open.is_empty()).then(|| Warning {
        title: format!("The peer port of node {open} is not authenticated"),
        advice: "Whoever reaches it can act as any user. Set helix.peer.security=tls.".to_owned(),
    }));
    nodes.iter().for_each(|(node, it)| by_users.entry(&it.users).or_default().push(node));
    if by_users.len() > 1 {
        let alike = Vec::from_iter(by_users.into_values().map(named)).join("; another on node ");
        all.push(Warning {
            title: "Nodes differ in their users".to_owned(),
            advice: format!("One helix.users.file is on node {alike}. Copy one to all nodes."),
        });
    }
    all
}
