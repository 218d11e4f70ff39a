//! Tests that requests with many items cost few syncs of the log.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    MetadataRequest, MetadataResponse,
};

use super::*;

const TOPICS: usize = 200;
/// If changes were written one after the other, each would need its own sync.
const MAX_SYNCS: f64 = TOPICS as f64 / 4.0;
const TIMEOUT_MS: i32 = 30_000;

fn names(prefix: &str) -> Vec<TopicName> {
    (0..TOPICS).map(|number| TopicName(text(&format!("{prefix}-{number}")))).collect()
}

/// A node, and the number of syncs of its log at the last check.
struct SyncCounter {
    node: Node,
    client: Client,
    syncs: f64,
}

impl SyncCounter {
    async fn new() -> Self {
        let node = Node::alone(&["num.partitions=1", "offsets.topic.num.partitions=1"]);
        let client = Client::of(&node).await;
        let mut counter = Self { node, client, syncs: 0.0 };
        until("a topic", async || is(NONE, counter.client.create("t", 1, 1, &[]).await.topics[0].error_code))
            .await;
        counter.count().await;
        counter
    }

    /// The number of syncs since the last check.
    async fn count(&mut self) -> f64 {
        let syncs = self.node.metric("helix_wal_syncs_total").await.unwrap();
        syncs - std::mem::replace(&mut self.syncs, syncs)
    }

    async fn check(&mut self, what: &str, codes: impl Iterator<Item = i16>) {
        let codes: Vec<i16> = codes.collect();
        assert_eq!(codes, vec![NONE; TOPICS], "{what}");
        let syncs = self.count().await;
        assert!(syncs < MAX_SYNCS, "{what}: {syncs} syncs for {TOPICS} topics");
    }
}

#[tokio::test]
async fn all_changes_of_a_request_are_written_together() {
    let mut counter = SyncCounter::new().await;
    let topic =
        |name| CreatableTopic::default().with_name(name).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(names("created").into_iter().map(topic).collect())
        .with_timeout_ms(TIMEOUT_MS);
    let response: CreateTopicsResponse =
        call(&mut counter.client.connection, ApiKey::CreateTopics, 7, &request).await;
    counter.check("CreateTopics", response.topics.iter().map(|topic| topic.error_code)).await;

    let named = |name| MetadataRequestTopic::default().with_name(Some(name));
    let request = MetadataRequest::default()
        .with_topics(Some(names("asked").into_iter().map(named).collect()))
        .with_allow_auto_topic_creation(true);
    let response: MetadataResponse =
        call(&mut counter.client.connection, ApiKey::Metadata, 8, &request).await;
    counter.check("Metadata", response.topics.iter().map(|topic| topic.error_code)).await;

    let topic = |name| CreatePartitionsTopic::default().with_name(name).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(names("created").into_iter().map(topic).collect())
        .with_timeout_ms(TIMEOUT_MS);
    let response: CreatePartitionsResponse =
        call(&mut counter.client.connection, ApiKey::CreatePartitions, 2, &request).await;
    counter.check("CreatePartitions", response.results.iter().map(|topic| topic.error_code)).await;

    let config =
        AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text("86400000")));
    let resource = |name: TopicName| {
        AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(name.0)
            .with_configs(vec![config.clone()])
    };
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(names("created").into_iter().map(resource).collect());
    let response: IncrementalAlterConfigsResponse =
        call(&mut counter.client.connection, ApiKey::IncrementalAlterConfigs, 1, &request).await;
    counter.check("IncrementalAlterConfigs", response.responses.iter().map(|one| one.error_code)).await;

    let topic = |name| DeleteTopicState::default().with_name(Some(name));
    let request = DeleteTopicsRequest::default()
        .with_topics(names("created").into_iter().map(topic).collect())
        .with_timeout_ms(TIMEOUT_MS);
    let response: DeleteTopicsResponse =
        call(&mut counter.client.connection, ApiKey::DeleteTopics, 6, &request).await;
    counter.check("DeleteTopics", response.responses.iter().map(|topic| topic.error_code)).await;
    counter.node.end().await;
}

#[tokio::test]
async fn colliding_names_in_one_request_are_refused() {
    let mut counter = SyncCounter::new().await;
    let topic = |name: &str| {
        CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic("a.b"), topic("a_b"), topic("a-b")])
        .with_timeout_ms(TIMEOUT_MS);
    let response: CreateTopicsResponse =
        call(&mut counter.client.connection, ApiKey::CreateTopics, 7, &request).await;
    let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [NONE, INVALID_TOPIC, NONE]);
    counter.node.end().await;
}
