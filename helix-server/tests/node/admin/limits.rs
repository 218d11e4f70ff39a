//! Tests the limits of what requests create.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::*;

#[tokio::test]
async fn configurations_are_limited_in_bytes() {
    const LIST: &str = "leader.replication.throttled.replicas";
    const INTERVAL: &str = "consumer.assignment.interval.ms";
    const GROUP: i8 = 32;
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    let long = ",".repeat(32_768);
    assert_eq!(client.create("u", 1, 1, &[(LIST, &long)]).await.topics[0].error_code, INVALID_CONFIG);
    assert_eq!(client.alter((TOPIC, "t"), &[(LIST, SUBTRACT, Some(&long))]).await.0, INVALID_CONFIG);
    client.set("t", LIST, &long[1..]).await;
    assert_eq!(client.alter((TOPIC, "t"), &[(LIST, APPEND, Some("0:1"))]).await.0, INVALID_CONFIG);

    let value = "0".repeat(32_500);
    let mut alter = async |group: usize, operation| {
        client.alter((GROUP, &format!("{group:032400}")), &[(INTERVAL, operation, Some(&value))]).await.0
    };
    until("the feature level", async || is(NONE, alter(0, SET).await)).await;
    for group in 1..128 {
        assert_eq!(alter(group, SET).await, NONE);
    }
    assert_eq!(alter(128, SET).await, POLICY_VIOLATION);
    assert_eq!([alter(0, SET).await, alter(0, DELETE).await, alter(128, SET).await], [NONE; 3]);
    node.end().await;
}

#[tokio::test]
async fn a_request_creates_a_limited_number_of_partitions() {
    const INVALID_PARTITIONS: i16 = 37;
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    let topics = [("a", 10_000), ("b", 50_000), ("c", 10_000), ("d", 1)].map(|(name, partitions)| {
        CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
    });
    let request = CreateTopicsRequest::default().with_topics(topics.into()).with_validate_only(true);
    let response: CreateTopicsResponse =
        call(&mut client.connection, ApiKey::CreateTopics, 7, &request).await;
    let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [NONE, INVALID_PARTITIONS, NONE, POLICY_VIOLATION]);
    node.end().await;
}

#[tokio::test]
async fn a_long_name_is_not_repeated_for_other_features() {
    let node = Node::alone(&[]);
    let updates = [&"x".repeat(10_000), "y"].map(|name| FeatureUpdateKey::default().with_feature(text(name)));
    let request = UpdateFeaturesRequest::default().with_feature_updates(updates.into());
    let response: UpdateFeaturesResponse =
        call(&mut node.connect().await, ApiKey::UpdateFeatures, 1, &request).await;
    assert!(response.results[1].error_message.as_ref().unwrap().len() < 200);
    node.end().await;
}

#[tokio::test]
async fn a_fetch_session_keeps_few_unknown_partitions() {
    const SESSION_NOT_FOUND: i16 = 70;
    let node = Node::alone(&[]);
    let mut connection = node.connect().await;
    let mut fetch = async |session, epoch, numbers: std::ops::Range<i32>| {
        let partitions = numbers.map(|number| FetchPartition::default().with_partition(number));
        let topic = FetchTopic::default()
            .with_topic(TopicName(text("missing")))
            .with_partitions(partitions.collect());
        let request = FetchRequest::default()
            .with_session_id(session)
            .with_session_epoch(epoch)
            .with_topics(vec![topic]);
        let response: FetchResponse = call(&mut connection, ApiKey::Fetch, 11, &request).await;
        (response.error_code, response.session_id)
    };
    assert_eq!(fetch(0, 0, 0..1001).await, (NONE, 0));
    let (_, session) = fetch(0, 0, 0..1000).await;
    assert_eq!(fetch(session, 1, 1000..1001).await, (NONE, 0));
    assert_eq!(fetch(session, 2, 0..0).await.0, SESSION_NOT_FOUND);
    node.end().await;
}
