//! The state of partitions, as far as this node knows.

use std::collections::HashMap;

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_raft::ReplicaId;
use helix_replication::controller::image::{ClusterImage, PartitionImage};

use crate::login::viewer::Viewer;

/// What is the same for all partitions, looked up once.
pub(crate) struct Nodes<'a> {
    broker: &'a Broker,
    pub(crate) image: &'a ClusterImage,
    /// The nodes that this one hears, by disk.
    alive: HashMap<ReplicaId, NodeId>,
}

/// The state of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Health {
    /// `None` if no node leads it that this one hears.
    pub(crate) leader: Option<NodeId>,
    /// The nodes with a replica that keeps up.
    pub(crate) in_sync: Vec<NodeId>,
    /// How many replicas it should have.
    pub(crate) replicas: usize,
}

impl Health {
    pub(crate) fn lacks_replicas(&self) -> bool {
        self.in_sync.len() < self.replicas
    }
}

impl<'a> Nodes<'a> {
    pub(crate) fn of(viewer: &'a Viewer) -> Self {
        let broker: &Broker = viewer.broker();
        let alive = viewer.image.brokers().filter(|one| broker.is_alive(one.node));
        Self { broker, image: &viewer.image, alive: alive.map(|one| (one.replica, one.node)).collect() }
    }

    pub(crate) fn health(&self, partition: &PartitionImage) -> Health {
        let known = self.broker.leaders().get(partition.group);
        let leader = known.as_ref().and_then(|info| self.alive.get(&info.leader?).copied());
        let mut in_sync: Vec<NodeId> = known
            .iter()
            .flat_map(|info| &info.in_sync)
            .filter_map(|replica| self.alive.get(replica).copied())
            .collect();
        if in_sync.is_empty() {
            in_sync.extend(leader);
        }
        Health { leader, in_sync, replicas: self.image.expected_in_sync(partition) }
    }
}
