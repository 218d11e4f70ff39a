//! Tests what many clients, and requests for many partitions, can make a node hold.

use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::Decodable;
use tokio::io::AsyncWriteExt;

use super::*;
use crate::support::node::response;
use crate::support::requests::{encoded, framed};

const SMALL_NODE: [&str; 2] = ["--set", "helix.memory.bytes=16777216"];

async fn used(node: &Node, budget: &str) -> f64 {
    node.metric(&format!("helix_budget_used{{budget=\"{budget}\"}}")).await.unwrap()
}

#[tokio::test]
async fn connections_without_memory_for_a_buffer_are_served_and_idle_ones_give_it_back() {
    let directory = tempfile::tempdir().unwrap();
    let (node, _) = node_with_topic(directory.path(), &SMALL_NODE).await;
    let limit = node.metric("helix_budget_limit{budget=\"connection_buffers\"}").await.unwrap();
    let request = framed(ApiKey::Produce, 7, &encoded(&produce_request("t", batch(10_000, None)), 7));
    let (first_half, second_half) = request.split_at(5000);
    let mut connections = Vec::new();
    for _ in 0..60 {
        connections.push(node.connect().await);
        connections.last_mut().unwrap().write_all(first_half).await.unwrap();
    }
    until("a full budget", async || {
        (used(&node, "connection_buffers").await + 65_536.0 > limit).then_some(())
    })
    .await;
    assert!(used(&node, "connection_buffers").await <= limit);
    for connection in &mut connections {
        connection.write_all(&[second_half, &request].concat()).await.unwrap();
    }
    let mut offsets = Vec::new();
    for connection in &mut connections {
        for _ in 0..2 {
            let produced = ProduceResponse::decode(&mut response(connection).await.unwrap(), 7).unwrap();
            offsets.push(produced.responses[0].partition_responses[0].base_offset);
        }
    }
    offsets.sort_unstable();
    assert_eq!(offsets, Vec::from_iter(1..=120));
    until("small buffers", async || (used(&node, "connection_buffers").await == 0.0).then_some(())).await;
    node.end().await;
}

#[tokio::test]
async fn requests_for_many_partitions_are_answered_whole_and_in_order() {
    const PARTITIONS: i32 = 600;
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    assert_eq!(client.create("wide", PARTITIONS, 1, &[]).await.topics[0].error_code, NONE);
    let all = MetadataRequest::default().with_topics(None);
    let metadata: MetadataResponse = call(&mut client.connection, ApiKey::Metadata, 12, &all).await;
    let sizes = metadata.topics.iter().map(|it| (it.name.as_ref().unwrap().as_str(), it.partitions.len()));
    assert_eq!(Vec::from_iter(sizes.filter(|(name, _)| !name.starts_with('_'))), [("t", 1), ("wide", 600)]);

    let mut request = produce_request("wide", batch(10, None));
    let one = request.topic_data[0].partition_data[0].clone();
    request.topic_data[0].partition_data = (0..PARTITIONS).map(|it| one.clone().with_index(it)).collect();
    client.connection.write_all(&framed(ApiKey::Produce, 7, &encoded(&request, 7)).repeat(3)).await.unwrap();
    for round in 0..3 {
        let produced =
            ProduceResponse::decode(&mut response(&mut client.connection).await.unwrap(), 7).unwrap();
        let results = produced.responses[0]
            .partition_responses
            .iter()
            .map(|it| (it.index, it.error_code, it.base_offset));
        assert_eq!(Vec::from_iter(results), Vec::from_iter((0..PARTITIONS).map(|it| (it, NONE, round))));
    }
    assert_eq!(used(&node, "large_responses").await, 0.0);
    node.end().await;
}
