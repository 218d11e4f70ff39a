//! Consumers that don't take their responses.

use std::time::{Duration, Instant};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, TopicName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::client::Client;
use super::cluster::Cluster;
use crate::support::node::{call, within};
use crate::support::requests::{encoded, framed};

const RECORD_BYTES: usize = 50_000;
const RECORDS: usize = 120;
/// A node that is short of memory may disconnect a client that has read nothing for this long.
const PAUSE_AFTER: Duration = Duration::from_secs(10);

fn fetch(topic: &'static str) -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(50 << 20);
    let topic = FetchTopic::default().with_topic(TopicName(topic.into())).with_partitions(vec![partition]);
    FetchRequest::default().with_max_bytes(50 << 20).with_topics(vec![topic])
}

async fn assert_served(client: &mut Client, topic: &'static str) {
    let response: FetchResponse = call(&mut client.connection, ApiKey::Fetch, 4, &fetch(topic)).await;
    assert!(response.responses[0].partitions[0].records.as_ref().is_some_and(|records| !records.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_consumers_and_a_prompt_one_are_all_served() {
    // With this limit, responses shrink below the backlog before the node is short of memory.
    let cluster = Cluster::start(&["listen={0} helix.fetch.max.pending.bytes=67108864"]).await;
    let mut client = cluster.nodes[0].client().await;
    client.create("backlog", &[0]).await;
    client.create("live", &[0]).await;
    for _ in 0..RECORDS {
        assert_eq!(client.produce("backlog", RECORD_BYTES).await, 0);
    }
    let mut stalled = Vec::new();
    for _ in 0..200 {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        let mut connection = socket.connect(cluster.nodes[0].addresses[0].parse().unwrap()).await.unwrap();
        let asked = Instant::now();
        connection.write_all(&framed(ApiKey::Fetch, 4, &encoded(&fetch("backlog"), 4))).await.unwrap();
        let bytes = within("the start of a response", connection.read_u32()).await.unwrap() as usize;
        assert!(bytes > RECORD_BYTES);
        stalled.push((connection, bytes, asked));
    }
    assert_eq!(client.produce("live", 10).await, 0);
    assert_served(&mut client, "live").await;
    let has_shrunk = stalled.iter().any(|(_, bytes, _)| *bytes < RECORDS * RECORD_BYTES);
    for (mut connection, bytes, asked) in stalled {
        let mut rest = vec![0; bytes];
        if let Err(error) = within("the rest of a response", connection.read_exact(&mut rest)).await {
            // On a busy machine, the test itself takes that long. The consumer then connects again.
            assert!(asked.elapsed() >= PAUSE_AFTER, "the node has disconnected a consumer early: {error}");
            assert!(has_shrunk, "the node has disconnected a consumer instead of shrinking responses");
            assert_served(&mut cluster.nodes[0].client().await, "backlog").await;
        }
    }
}
