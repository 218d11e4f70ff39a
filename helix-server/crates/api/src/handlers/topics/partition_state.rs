//! The state of a partition in responses: its leader, and the replicas that keep up.

use helix_broker::broker::Broker;
use helix_replication::controller::image::{ClusterImage, PartitionImage};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;

use crate::handlers::response::errors;

/// What Metadata and DescribeTopicPartitions report of a partition.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) error_code: i16,
    /// -1 if there is no leader that the client can reach.
    pub(super) leader: BrokerId,
    /// -1 if this node has never heard of a leader.
    pub(super) leader_epoch: i32,
    pub(super) replicas: Vec<BrokerId>,
    pub(super) in_sync: Vec<BrokerId>,
    pub(super) offline: Vec<BrokerId>,
}

/// The state of a partition as far as this node knows, for a client of this listener.
pub(super) fn of(
    broker: &Broker,
    image: &ClusterImage,
    partition: &PartitionImage,
    listener: &str,
) -> PartitionState {
    let known = broker.leaders().get(partition.group);
    let node_of = |replica| image.broker_of_replica(replica).map(|b| b.node);
    let leader = broker.running_leader(partition.group);
    let in_sync = match &known {
        Some(info) if !info.in_sync.is_empty() => {
            info.in_sync.iter().filter_map(|r| node_of(*r)).map(|n| BrokerId(n.0)).collect()
        }
        _ => leader.map(|n| BrokerId(n.0)).into_iter().collect(),
    };
    let has_listener = |node| broker.endpoint(image, node, listener).is_some();
    let offline = image.holders(partition).filter(|r| {
        !broker.is_running(r.node)
            || !has_listener(r.node)
            || broker.health().is_offline(r.replica, partition.group)
    });
    let (error_code, leader) = match leader {
        None => (ResponseError::LeaderNotAvailable.code(), -1),
        Some(node) if has_listener(node) => (errors::NONE, node.0),
        Some(_) => (ResponseError::ListenerNotFound.code(), -1),
    };
    PartitionState {
        error_code,
        leader: BrokerId(leader),
        leader_epoch: known.map_or(-1, |info| image.epoch_numbering(partition.group).epoch_of(info.term)),
        replicas: image.holders(partition).map(|r| BrokerId(r.node.0)).collect(),
        in_sync,
        offline: offline.map(|r| BrokerId(r.node.0)).collect(),
    }
}
