//! Tests the placement of replicas for every way to create partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, MetadataRequest, MetadataResponse,
};

use super::*;

const GROUPS_TOPIC: &str = "__consumer_offsets";
const PARTITIONS: i32 = 8;

/// The replicas of each partition, preferred leader first, by topic. Creates topics that do not exist.
pub(super) async fn replicas(client: &mut Client, topics: &[&str]) -> BTreeMap<String, Vec<Vec<i32>>> {
    let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.iter().map(topic).collect()))
        .with_allow_auto_topic_creation(true);
    until("all topics", async || {
        let response: MetadataResponse = call(&mut client.connection, ApiKey::Metadata, 8, &request).await;
        let topics = response.topics.iter().map(|topic| {
            let mut partitions: Vec<_> = topic.partitions.iter().collect();
            partitions.sort_by_key(|partition| partition.partition_index);
            let nodes = partitions.iter().map(|one| one.replica_nodes.iter().map(|node| node.0).collect());
            (topic.name.as_ref().unwrap().to_string(), nodes.collect())
        });
        response.topics.iter().all(|topic| topic.error_code == NONE).then(|| topics.collect())
    })
    .await
}

/// Creates a topic by a request and adds partitions to it, and lets the node create another one and that of
/// the consumer groups automatically.
async fn create_in_every_way(client: &mut Client, run: &str) -> BTreeMap<String, Vec<Vec<i32>>> {
    let (created, auto_created) = (format!("created-{run}"), format!("auto-created-{run}"));
    until("a topic", async || {
        is(NONE, client.create(&created, PARTITIONS, 2, &[]).await.topics[0].error_code)
    })
    .await;
    let topic = CreatePartitionsTopic::default()
        .with_name(TopicName(text(&created)))
        .with_count(2 * PARTITIONS)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let grown: CreatePartitionsResponse =
        call(&mut client.connection, ApiKey::CreatePartitions, 2, &request).await;
    assert_eq!(grown.results[0].error_code, NONE);
    let all = replicas(client, &[&created, &auto_created, GROUPS_TOPIC]).await;
    assert_eq!(all[&created].len(), 2 * PARTITIONS as usize);
    all
}

/// Waits until a node lists this many brokers, which are those that are registered and up.
pub(super) async fn await_brokers(client: &mut Client, count: usize) {
    let request = MetadataRequest::default().with_topics(Some(vec![]));
    until("the brokers", async || {
        let response: MetadataResponse = call(&mut client.connection, ApiKey::Metadata, 8, &request).await;
        (response.brokers.len() == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn replicas_are_in_different_racks_and_on_nodes_that_are_up() {
    let settings = ["num.partitions=8", "default.replication.factor=2", "offsets.topic.num.partitions=8"];
    let mut nodes = Node::cluster(&["a", "a", "a", "b"], &settings);
    let mut client = Client::of(&nodes[0]).await;
    await_brokers(&mut client, 4).await;
    let all: Vec<_> = create_in_every_way(&mut client, "all-up").await.into_values().flatten().collect();
    assert!(all.iter().all(|replicas| replicas.contains(&4)), "one replica in each rack: {all:?}");
    for node in 1..=4 {
        let leads = all.iter().filter(|replicas| replicas[0] == node).count();
        assert!(leads >= all.len() / 8, "{node} would lead {leads} of {}", all.len());
    }

    nodes.remove(2).end().await;
    await_brokers(&mut client, 3).await;
    let mut all = create_in_every_way(&mut client, "one-down").await;
    // This topic already existed.
    all.remove(GROUPS_TOPIC);
    assert!(all.values().flatten().all(|replicas| !replicas.contains(&3)), "{all:?}");

    // Kafka creates such a topic too: a majority is up.
    let created = client.create("wide", 4, 4, &[]).await;
    assert_eq!(created.topics[0].error_code, NONE);
    let wide = replicas(&mut client, &["wide"]).await;
    assert!(
        wide["wide"].iter().all(|replicas| replicas[3] == 3),
        "the node that is down comes last: {wide:?}"
    );
    for node in nodes {
        node.end().await;
    }
}
