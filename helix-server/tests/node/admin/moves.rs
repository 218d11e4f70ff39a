//! Tests the requests that move partitions and remove nodes.

use kafka_protocol::ResponseError::{
    InvalidReplicaAssignment, InvalidRequest, NoReassignmentInProgress, UnknownTopicOrPartition,
};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};

use super::placement::{await_brokers, replicas};
use super::*;

async fn reassign(client: &mut Client, partition: i32, target: Option<&[i32]>) -> i16 {
    let replicas = target.map(|target| target.iter().copied().map(BrokerId).collect());
    let partition = ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(TopicName(text("t"))).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response: AlterPartitionReassignmentsResponse =
        call(&mut client.connection, ApiKey::AlterPartitionReassignments, 0, &request).await;
    response.responses[0].partitions[0].error_code
}

/// The replicas of the moving partition: all, those being added, and those being removed.
async fn moving(client: &mut Client) -> Option<[Vec<i32>; 3]> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let response: ListPartitionReassignmentsResponse =
        call(&mut client.connection, ApiKey::ListPartitionReassignments, 0, &request).await;
    let one = response.topics.first()?.partitions.first()?;
    Some(
        [&one.replicas, &one.adding_replicas, &one.removing_replicas]
            .map(|it| it.iter().map(|id| id.0).collect()),
    )
}

async fn arrive(client: &mut Client, target: Option<&[i32]>) -> Vec<i32> {
    assert_eq!(reassign(client, 0, target).await, NONE);
    until("the end of the move", async || moving(client).await.is_none().then_some(())).await;
    replicas(client, &["t"]).await["t"][0].clone()
}

async fn unregister(client: &mut Client, node: i32) -> i16 {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
    let response: UnregisterBrokerResponse =
        call(&mut client.connection, ApiKey::UnregisterBroker, 0, &request).await;
    response.error_code
}

#[tokio::test]
async fn a_move_to_a_dead_node_waits_until_it_is_cancelled_and_an_empty_node_can_leave() {
    let mut nodes = Node::cluster(&["a"; 4], &["num.partitions=1", "default.replication.factor=1"]);
    let client = &mut Client::of(&nodes[0]).await;
    await_brokers(client, 4).await;
    replicas(client, &["t"]).await;
    assert_eq!(arrive(client, Some(&[1])).await, [1]);
    assert_eq!(arrive(client, Some(&[3, 2])).await, [3, 2]);
    for (partition, target, error) in [
        (0, None, NoReassignmentInProgress),
        (0, Some(&[][..]), InvalidReplicaAssignment),
        (0, Some(&[1, 1]), InvalidReplicaAssignment),
        (0, Some(&[1, 9]), InvalidReplicaAssignment),
        (1, Some(&[1]), UnknownTopicOrPartition),
    ] {
        assert_eq!(reassign(client, partition, target).await, error.code(), "{target:?}");
    }
    nodes.pop().unwrap().end().await;
    until("a move", async || is(NONE, reassign(client, 0, Some(&[4, 2])).await)).await;
    assert_eq!(moving(client).await, Some([vec![4, 2, 3], vec![4], vec![3]]));
    assert_eq!(unregister(client, 4).await, InvalidRequest.code());
    assert_eq!(arrive(client, None).await, [3, 2]);
    assert_eq!(unregister(client, 4).await, NONE);
    assert_eq!(reassign(client, 0, Some(&[4])).await, InvalidReplicaAssignment.code());
    for node in nodes {
        node.end().await;
    }
}
