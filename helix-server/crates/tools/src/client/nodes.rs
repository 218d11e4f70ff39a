//! Which nodes of a cluster are up. Metadata can't tell: it leaves out dead nodes, or lists them like the
//! others.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::config::HostPort;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{ApiVersionsRequest, DescribeQuorumRequest};
use tokio::time::timeout;

use super::cluster::{Cluster, topic_name};
use super::error::ClientError;

/// Without a leader of the metadata, a node would wait longer for one.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// A node that is a member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) address: HostPort,
    pub(crate) rack: Option<String>,
    pub(crate) state: NodeState,
}

/// What the cluster says about a node, together with whether it responds to this program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeState {
    Up,
    Down,
    /// The cluster counts it as up, but it doesn't respond.
    Unreachable,
    /// It responds, but the node that was asked has no contact with it.
    Disconnected,
}

impl NodeState {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
            Self::Disconnected => "disconnected",
        }
    }
}

impl Cluster {
    /// All nodes, in the order of their ids. Clusters older than Kafka 4 name only those that are up.
    pub(crate) async fn all_nodes(&mut self) -> Result<Vec<Node>, ClientError> {
        let (metadata, mut nodes) = (self.metadata(Some(&[])).await?, BTreeMap::new());
        let listed = metadata.brokers.into_iter().map(|it| (it.node_id, it.host, it.port, it.rack));
        let fenced = self.fenced().await.into_iter().map(|it| (it.broker_id, it.host, it.port, it.rack));
        for (id, host, port, rack) in listed.chain(fenced) {
            let address = HostPort::new(host.as_str(), u16::try_from(port).unwrap_or_default());
            self.add_node(id.0, address.clone());
            nodes.insert(id.0, (address, rack.map(|rack| rack.to_string())));
        }
        let requests = nodes.keys().map(|id| (*id, ApiVersionsRequest::default())).collect();
        let responses = self.each(requests, 0..=2).await;
        // The cluster may have noticed a silent node meanwhile.
        let fenced: Vec<i32> = self.fenced().await.iter().map(|broker| broker.broker_id.0).collect();
        let nodes = nodes.into_iter().zip(responses).map(|((id, (address, rack)), (_, response))| {
            let state = match (fenced.contains(&id), response.is_ok()) {
                (false, true) => NodeState::Up,
                (false, false) => NodeState::Unreachable,
                (true, true) => NodeState::Disconnected,
                (true, false) => NodeState::Down,
            };
            Node { id, address, rack, state }
        });
        Ok(nodes.collect())
    }

    /// Whether the metadata lacks a leader. Metadata names a controller even then.
    pub(crate) async fn lacks_controller(&mut self) -> bool {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let Ok(response) = timeout(QUORUM_TIMEOUT, self.any(&request, 0..=1)).await else { return true };
        let mut partitions = response.iter().flat_map(|it| &it.topics).flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.error_code == ResponseError::NotLeaderOrFollower.code())
    }
}
