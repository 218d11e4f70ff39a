//! Tests the names of new topics.

use super::*;

#[tokio::test]
async fn colliding_names_in_one_request_are_refused() {
    let node = Node::alone(&[]);
    let mut client = Client::of(&node).await;
    until("a topic", async || is(NONE, client.create("t", 1, 1, &[]).await.topics[0].error_code)).await;
    let topic = |name: &str| {
        CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic("a.b"), topic("a_b"), topic("a-b")])
        .with_timeout_ms(30_000);
    let response: CreateTopicsResponse =
        call(&mut client.connection, ApiKey::CreateTopics, 7, &request).await;
    let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [NONE, INVALID_TOPIC, NONE]);
    node.end().await;
}
