//! Notices that the nodes of `--peers` belong to another cluster, as after a first start without `--peers`,
//! or that they run a release which this one does not talk to.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use helix_platform::config::ServerConfig;
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::levels::Level;
use helix_replication::controller::image::ClusterImage;
use helix_replication::peers::handshake::hello::{OUTDATED, Refusal};
use helix_replication::peers::{PeerState, PeersHandle};
use parking_lot::Mutex;

pub(crate) struct ForeignPeers {
    /// `--cluster-id` says that this node is the right one.
    is_certain: bool,
    /// A node that its own list lacks was meant to join, and stays unready while the others are down.
    only_joins: bool,
    clusters: Mutex<BTreeMap<NodeId, ClusterId>>,
    peers: OnceLock<Weak<PeersHandle>>,
}

impl ForeignPeers {
    pub(crate) fn new(config: &ServerConfig) -> Self {
        let only_joins = config.peers.iter().all(|peer| peer.node != config.node_id);
        Self {
            is_certain: config.cluster_id.is_some(),
            only_joins,
            clusters: Mutex::default(),
            peers: OnceLock::new(),
        }
    }

    /// Takes the connections, which know the releases of the other nodes.
    pub(super) fn watch(&self, peers: &Arc<PeersHandle>) {
        self.peers.get_or_init(|| Arc::downgrade(peers));
    }

    /// Takes the state of the connection to a node of `--peers`.
    pub(crate) fn note(&self, node: NodeId, state: &PeerState) {
        if let PeerState::Rejected(Refusal::WrongCluster { theirs, .. }) = state {
            self.clusters.lock().insert(node, *theirs);
        } else if matches!(state, PeerState::Connected(_)) || !self.only_joins {
            self.clusters.lock().remove(&node);
        }
    }

    /// Whether this node is the mistake: it was meant to join, or several others share a cluster without it.
    pub(crate) fn is_stray(&self, image: &ClusterImage) -> bool {
        let clusters = Vec::from_iter(self.clusters.lock().values().copied());
        let is_outvoted = clusters.len() > 1 && clusters.iter().all(|cluster| *cluster == clusters[0]);
        (self.only_joins || is_outvoted) && self.other_cluster(image).is_some()
    }

    /// Why the node is not ready.
    pub(crate) fn reason(&self, image: &ClusterImage) -> Option<String> {
        self.other_cluster(image).or_else(|| self.outdated_node(image))
    }

    /// From the level of 0.4.0 on, the cluster serves without such a node.
    fn outdated_node(&self, image: &ClusterImage) -> Option<String> {
        let node = *self.peers.get()?.upgrade()?.outdated_nodes().first()?;
        (image.levels().helix() < Level::SHARED_OBJECTS).then(|| format!("node {node} {OUTDATED}"))
    }

    /// The node can't know which of the two clusters is the mistake.
    fn other_cluster(&self, image: &ClusterImage) -> Option<String> {
        let (&node, &cluster) = self
            .clusters
            .lock()
            .first_key_value()
            .filter(|_| image.brokers().count() == 1 && !self.is_certain)?;
        Some(format!(
            "this node is alone in a cluster of its own with {} topic(s), and node {node} of --peers belongs to \
             cluster {cluster}. To join that one, move this node's data directory away and start it again. If this \
             node has the data that you need, do that with node {node} instead, or correct --peers",
            image.topics().count()
        ))
    }
}
