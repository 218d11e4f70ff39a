//! The nodes and partitions of a cluster at one moment.

use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::nodes::{Node, NodeState};
use crate::client::topics::{Partition, Topic};
use crate::commands::output::table::Table;

pub(super) struct State {
    pub(super) nodes: Vec<Node>,
    /// The node that leads the metadata, if one does.
    pub(super) controller: Option<i32>,
    pub(super) topics: Vec<Topic>,
}

impl State {
    pub(super) async fn read(cluster: &mut Cluster) -> Result<Self, ClientError> {
        let nodes = cluster.all_nodes().await?;
        let is_whole = nodes.iter().all(|node| node.state == NodeState::Up);
        let has_controller = is_whole || !cluster.lacks_controller().await;
        let mut topics = cluster.all_topics().await?;
        cluster.without_new_replicas(&mut topics).await;
        let controller = Some(cluster.controller_id()).filter(|id| has_controller && *id >= 0);
        Ok(Self { nodes, controller, topics })
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, &Partition)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (topic.name.as_str(), one)))
    }

    pub(super) fn node_table(&self) -> Table {
        let mut table = Table::new(&["node", "address", "rack", "controller", "state"]);
        for Node { id, address, rack, state } in &self.nodes {
            let (address, is_controller) = (address.to_string(), self.controller == Some(*id));
            table.row([
                (*id).into(),
                address.into(),
                rack.clone().into(),
                is_controller.into(),
                state.word().into(),
            ]);
        }
        table
    }

    /// The partitions that lack a replica or a leader.
    pub(super) fn under_replicated(&self) -> Table {
        let mut table = Table::new(&["topic", "partition", "leader", "replicas", "in_sync"]);
        for (topic, partition) in self.partitions().filter(|(_, partition)| partition.is_under_replicated()) {
            table.row([
                topic.into(),
                partition.index.into(),
                partition.leader.into(),
                partition.replicas.clone().into(),
                partition.in_sync.clone().into(),
            ]);
        }
        table
    }
}
