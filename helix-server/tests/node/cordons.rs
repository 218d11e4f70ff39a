//! Tests which nodes get new replicas: not those whose log directories are cordoned, nor demoted ones.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey, BrokerId,
    MetadataRequest, MetadataResponse, TopicName,
};

use crate::leader_racks::{end, start};
use crate::program::{Cluster, assert_has};
use crate::support::node::call;

/// Asks for a topic, which creates a missing one. Returns the error code, and the nodes of all its replicas.
async fn replicas(one: &Cluster, topic: &'static str) -> (i16, Vec<i32>) {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(topic.into())));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
    let response: MetadataResponse = call(&mut one.node.connect().await, ApiKey::Metadata, 8, &request).await;
    let topic = &response.topics[0];
    let mut nodes =
        Vec::from_iter(topic.partitions.iter().flat_map(|it| &it.replica_nodes).map(|node| node.0));
    nodes.sort_unstable();
    (topic.error_code, nodes)
}

async fn reassign(one: &Cluster, topic: &'static str, nodes: &[i32]) -> i16 {
    let partition =
        ReassignablePartition::default().with_replicas(Some(nodes.iter().copied().map(BrokerId).collect()));
    let topic =
        ReassignableTopic::default().with_name(TopicName(topic.into())).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response: AlterPartitionReassignmentsResponse =
        call(&mut one.node.connect().await, ApiKey::AlterPartitionReassignments, 0, &request).await;
    response.responses[0].partitions[0].error_code
}

#[tokio::test]
async fn a_cordoned_node_gets_no_new_replicas() {
    let all = start(&["default.replication.factor=3"]).await;
    // The third node applies its own change before it responds.
    let third = &all[2];
    third.run("topics create earlier --partitions 1").ok();
    third.run("configs set --broker 3 cordoned.log.dirs=*").ok();

    third.run("topics create pairs --partitions 2 --replication-factor 2").ok();
    assert_eq!(replicas(third, "pairs").await, (0, vec![1, 1, 2, 2]));
    for command in ["topics create triples", "topics alter earlier --add-partitions 1"] {
        assert_has(third.run(command).failure(), "needs node 3, whose log directories are all cordoned");
    }
    assert_has(third.run("topics create earlier").failure(), "exists");
    assert_eq!(replicas(third, "automatic").await.0, ResponseError::InvalidReplicationFactor.code());
    assert_eq!(reassign(third, "pairs", &[1, 3]).await, ResponseError::InvalidReplicaAssignment.code());
    assert_eq!(reassign(third, "earlier", &[3, 2, 1]).await, 0, "the node has this replica already");

    third.run("configs unset --broker 3 cordoned.log.dirs").ok();
    third.run("topics create triples").ok();
    end(all).await;
}

#[tokio::test]
async fn a_cordon_must_name_a_log_directory() {
    let one = Cluster::start(&[]).await;
    for broker in ["1", "all"] {
        let error = one.run(&format!("configs set --broker {broker} cordoned.log.dirs=/mnt/dsik2")).failure();
        let (_, directory) = error.trim().split_once("is no entry of log.dirs: choose from ").unwrap();
        let directory = directory.split_whitespace().next().unwrap();
        one.run(&format!("configs set --broker {broker} cordoned.log.dirs={directory}")).ok();
        assert_has(one.run("topics create orders").failure(), "all cordoned");
        one.run(&format!("configs unset --broker {broker} cordoned.log.dirs")).ok();
    }
    one.node.end().await;
}

#[tokio::test]
async fn a_demoted_node_gets_new_replicas_only_if_they_need_it() {
    let all = start(&[]).await;
    let third = &all[2];
    third.run("node demote 3").ok();
    third.run("topics create pairs --partitions 3 --replication-factor 2").ok();
    third.run("topics create triples --partitions 1 --replication-factor 3").ok();
    assert_eq!(replicas(third, "pairs").await, (0, vec![1, 1, 1, 2, 2, 2]));
    assert_eq!(replicas(third, "triples").await, (0, vec![1, 2, 3]));
    end(all).await;
}
