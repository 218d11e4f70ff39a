//! Tests that clients with a quota are told to wait, and held back, on a whole node.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ApiKey, CreateTopicsRequest, CreateTopicsResponse,
    FetchRequest, FetchResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::Record;
use tokio::net::TcpStream;

use crate::support::node::{Node, call, until};
use crate::support::records::{batch, record};

const TOPIC: &str = "topic";
const TIMEOUT_MS: i32 = 30_000;
/// Ten seconds of this rate may be used at once.
const RATE: f64 = 1000.0;

fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

/// Limits every user. Returns the code of the response.
async fn limit(connection: &mut TcpStream, quota: &'static str, rate: f64) -> i16 {
    let everyone =
        EntityData::default().with_entity_type(StrBytes::from_static_str("user")).with_entity_name(None);
    let operation = OpData::default().with_key(StrBytes::from_static_str(quota)).with_value(rate);
    let entry = EntryData::default().with_entity(vec![everyone]).with_ops(vec![operation]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let answer: AlterClientQuotasResponse = call(connection, ApiKey::AlterClientQuotas, 1, &request).await;
    answer.entries[0].error_code
}

/// The cluster stores quotas from level 4 on.
async fn limited(node: &Node, quota: &'static str, rate: f64) {
    let mut connection = node.connect().await;
    until("the quota", async || (limit(&mut connection, quota, rate).await == 0).then_some(())).await;
}

async fn produce(connection: &mut TcpStream, bytes: usize) -> i32 {
    let value = Some(Bytes::from(vec![7; bytes]));
    let partition = PartitionProduceData::default()
        .with_records(Some(batch(&[Record { value, ..record(0, 1000, None) }])));
    let topic = TopicProduceData::default().with_name(topic_name()).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
    let response: ProduceResponse = call(connection, ApiKey::Produce, 11, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

/// How long the client has to wait, and the bytes that it gets.
async fn fetch(connection: &mut TcpStream) -> (i32, usize) {
    let partition = FetchPartition::default().with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(topic_name()).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(i32::MAX).with_topics(vec![topic]);
    let response: FetchResponse = call(connection, ApiKey::Fetch, 11, &request).await;
    let records = &response.responses[0].partitions[0].records;
    (response.throttle_time_ms, records.as_ref().map_or(0, Bytes::len))
}

#[tokio::test]
async fn producers_and_consumers_wait_once_their_quota_is_used_up() {
    let node = Node::alone(&[]);
    let (mut producer, mut consumer) = (node.connect_to(TOPIC).await, node.connect().await);
    assert_eq!(produce(&mut producer, 11_000).await, 0, "nobody has a quota yet");
    limited(&node, "consumer_byte_rate", RATE).await;
    let (wait_ms, bytes) = fetch(&mut consumer).await;
    assert!((1..=1000).contains(&wait_ms) && bytes > 11_000, "{wait_ms} {bytes}");
    // Another connection of the same user shares the quota, and gets no records until the debt is paid.
    let (wait_ms, bytes) = fetch(&mut node.connect().await).await;
    assert!(wait_ms > 0 && bytes == 0, "{wait_ms} {bytes}");
    until("records again", async || (fetch(&mut consumer).await.1 > 0).then_some(())).await;

    limited(&node, "producer_byte_rate", RATE).await;
    assert!(produce(&mut producer, 11_000).await > 0);
    assert!(node.metric("helix_clients_throttled_total").await.unwrap() >= 3.0);
    node.end().await;
}

#[tokio::test]
async fn a_consumer_with_a_large_debt_waits_briefly_and_gets_no_records() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    produce(&mut connection, 900_000).await;
    limited(&node, "consumer_byte_rate", RATE).await;
    let (wait_ms, bytes) = fetch(&mut connection).await;
    assert!(wait_ms == 1000 && bytes > 900_000, "{wait_ms} {bytes}");
    assert_eq!(fetch(&mut connection).await, (1000, 0));
    node.end().await;
}

#[tokio::test]
async fn changes_beyond_the_quota_are_refused() {
    let node = Node::alone(&[]);
    let mut connection = node.connect().await;
    limited(&node, "controller_mutation_rate", 1.0).await;
    let topic = |name, partitions| {
        let name = TopicName(StrBytes::from_static_str(name));
        CreatableTopic::default().with_name(name).with_num_partitions(partitions).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic("large", 100), topic("small", 1)]);
    let answer: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 7, &request).await;
    let codes: Vec<i16> = answer.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, ResponseError::ThrottlingQuotaExceeded.code()]);
    assert!(answer.throttle_time_ms > 0);
    // Old clients don't know the error.
    let request = request.with_topics(vec![topic("small", 1)]);
    let answer: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 5, &request).await;
    assert_eq!(answer.topics[0].error_code, 0);
    node.end().await;
}
