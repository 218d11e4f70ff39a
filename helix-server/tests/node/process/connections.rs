//! Tests connections of clients on whole nodes: when they are accepted, how much memory they may use, that a
//! stopping node answers the requests that it has read, and that requests of disconnected clients end.

use std::io::ErrorKind;
use std::process::Command;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, DescribeGroupsRequest, DescribeGroupsResponse, FetchRequest, FetchResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, JoinGroupRequest, MetadataResponse,
    ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::message::{self, MessageId, NOT_IDEMPOTENT};
use crate::support::node::{ANY_TIME, Node, call, connect, free_address, metric_of, response, until, within};
use crate::support::process::{Process, place};
use crate::support::requests::{encoded, framed};

const TOPIC: &str = "topic";
/// Longer than any deadline.
const ENDLESS_MS: i32 = 24 * 60 * 60 * 1000;
const FETCH_VERSION: i16 = 11;
/// The last version in which members join without an id.
const JOIN_VERSION: i16 = 3;
const GROUP: GroupId = GroupId(StrBytes::from_static_str("group"));

/// A fetch that is never satisfied. It names an empty partition so many times.
fn endless_fetch(mentions: usize) -> Vec<u8> {
    let partition =
        FetchPartition::default().with_partition(0).with_fetch_offset(0).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(vec![partition; mentions]);
    let request = FetchRequest::default()
        .with_max_wait_ms(ENDLESS_MS)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    framed(ApiKey::Fetch, FETCH_VERSION, &encoded(&request, FETCH_VERSION))
}

/// Sends a fetch that waits for records, and returns once it has arrived.
async fn wait_in_fetch(node: &Node, connection: &mut TcpStream) {
    connection.write_all(&endless_fetch(1)).await.unwrap();
    until("the fetch to arrive", async || {
        node.metric("helix_requests_total{api=\"Fetch\"}").await.filter(|count| *count >= 1.0)
    })
    .await;
}

#[tokio::test]
async fn a_stopping_node_answers_what_it_has_read() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::single(directory.path(), &[]);
    let mut connection = node.connect_to(TOPIC).await;
    wait_in_fetch(&node, &mut connection).await;
    node.stop.send_replace(true);
    let mut body =
        within("the response", response(&mut connection)).await.expect("a response before the end");
    FetchResponse::decode(&mut body, FETCH_VERSION).unwrap();
    assert_eq!(within("the end", response(&mut connection)).await, None);
    node.end().await;
}

#[tokio::test]
async fn a_fetch_ends_with_its_connection() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::single(directory.path(), &[]);
    let mut connection = node.connect_to(TOPIC).await;
    wait_in_fetch(&node, &mut connection).await;
    assert_eq!(node.metric("helix_connections").await, Some(1.0));
    drop(connection);
    until("the connection's end", async || {
        node.metric("helix_connections").await.filter(|open| *open == 0.0)
    })
    .await;
    node.end().await;
}

/// Returns once requests hold more than this much of the node's memory.
async fn requests_hold(node: &Node, bytes: usize) {
    until("the memory of requests", async || {
        node.metric("helix_budget_used{budget=\"requests\"}").await.filter(|used| *used > bytes as f64)
    })
    .await;
}

/// Describes a group so many times. Each takes 7 bytes, and hundreds in memory.
async fn describe_many(connection: &mut TcpStream, mentions: usize) {
    let request = DescribeGroupsRequest::default().with_groups(vec![GROUP; mentions]);
    let described: DescribeGroupsResponse =
        within("the response", call(connection, ApiKey::DescribeGroups, 0, &request)).await;
    assert_eq!(described.groups.len(), mentions);
}

#[tokio::test]
async fn a_large_fetch_counts_as_decoded_and_gives_way_to_large_requests() {
    let node = Node::alone(&["helix.request.max.pending.bytes=1048576"]);
    let (mut connection, mut other) = (node.connect_to(TOPIC).await, node.connect().await);
    let fetch = endless_fetch(20_000);
    connection.write_all(&fetch).await.unwrap();
    requests_hold(&node, 2 * fetch.len()).await;
    describe_many(&mut other, 1).await;
    requests_hold(&node, 2 * fetch.len()).await;
    describe_many(&mut other, 1000).await;
    within("the fetch", response(&mut connection)).await.unwrap();
    node.end().await;
}

#[tokio::test]
async fn a_large_request_behind_a_waiting_one_takes_no_memory_from_others() {
    let node = Node::alone(&["helix.request.max.pending.bytes=1048576"]);
    let mut connection = node.connect_to(TOPIC).await;
    let large = encoded(&DescribeGroupsRequest::default().with_groups(vec![GROUP; 1000]), 0);
    connection
        .write_all(&[endless_fetch(1), framed(ApiKey::DescribeGroups, 0, &large)].concat())
        .await
        .unwrap();
    wait_in_fetch(&node, &mut connection).await;
    describe_many(&mut node.connect().await, 10_000).await;
    assert_eq!(node.metric("helix_requests_total{api=\"DescribeGroups\"}").await, Some(1.0));
    node.end().await;
}

#[tokio::test]
async fn a_connection_notices_its_end_while_a_request_waits_for_its_turn() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    connection.write_all(&endless_fetch(1000).repeat(2)).await.unwrap();
    connection.shutdown().await.unwrap();
    for _ in 0..2 {
        within("a response", response(&mut connection)).await.unwrap();
    }
    assert_eq!(within("the end", response(&mut connection)).await, None);
    node.end().await;
}

/// A produce request with an error for each of its partitions.
fn produce_nothing(partitions: usize, padding_bytes: usize) -> Vec<u8> {
    let partition = PartitionProduceData::default().with_records(Some(vec![0; padding_bytes].into()));
    let topic = TopicProduceData::default()
        .with_name(TopicName("missing".into()))
        .with_partition_data(vec![partition; partitions]);
    framed(
        ApiKey::Produce,
        7,
        &encoded(&ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]), 7),
    )
}

#[tokio::test]
async fn unsent_responses_to_produce_requests_are_limited() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    wait_in_fetch(&node, &mut connection).await;
    connection.write_all(&[produce_nothing(12_000, 0), produce_nothing(1, 100)].concat()).await.unwrap();
    let received = async || node.metric("helix_requests_total{api=\"Produce\"}").await;
    until("the first request", async || received().await.filter(|count| *count > 0.0)).await;
    let mut other = node.connect().await;
    other.write_all(&produce_nothing(40_000, 0)).await.unwrap();
    assert!(within("the response", response(&mut other)).await.is_some());
    other.write_all(&produce_nothing(50_000, 0)).await.unwrap();
    assert_eq!(within("the end", response(&mut other)).await, None);
    assert_eq!(received().await, Some(3.0), "the small request waits");
    node.end().await;
}

/// Starts a node whose groups wait for more members forever, and waits until it coordinates the group.
async fn coordinator_of_waiting_groups(settings: &[&str]) -> Node {
    let settings_of_groups = ["group.initial.rebalance.delay.ms=86400000", "offsets.topic.num.partitions=1"];
    let node = Node::alone(&[&settings_of_groups, settings].concat());
    let mut connection = node.connect().await;
    let find = FindCoordinatorRequest::default().with_key(GROUP.0);
    until("a coordinator", async || {
        let found: FindCoordinatorResponse = call(&mut connection, ApiKey::FindCoordinator, 0, &find).await;
        (found.error_code == 0).then_some(())
    })
    .await;
    let describe = DescribeGroupsRequest::default().with_groups(vec![GROUP]);
    until("the group", async || {
        let described: DescribeGroupsResponse =
            call(&mut connection, ApiKey::DescribeGroups, 0, &describe).await;
        (described.groups[0].error_code == 0).then_some(())
    })
    .await;
    node
}

/// The request of a new member with this much metadata.
fn join(metadata_bytes: usize) -> Vec<u8> {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str("range"))
        .with_metadata(Bytes::from(vec![0; metadata_bytes]));
    let request = JoinGroupRequest::default()
        .with_group_id(GROUP)
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(ENDLESS_MS)
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol]);
    framed(ApiKey::JoinGroup, JOIN_VERSION, &encoded(&request, JOIN_VERSION))
}

/// Sends the request of a new member, and returns once the member waits in the group.
async fn wait_in_group(node: &Node, connection: &mut TcpStream, metadata_bytes: usize, members: usize) {
    connection.write_all(&join(metadata_bytes)).await.unwrap();
    let mut other = node.connect().await;
    until("the member", async || (members_of_group(&mut other).await == members).then_some(())).await;
}

async fn members_of_group(connection: &mut TcpStream) -> usize {
    let describe = DescribeGroupsRequest::default().with_groups(vec![GROUP]);
    let described: DescribeGroupsResponse = call(connection, ApiKey::DescribeGroups, 0, &describe).await;
    described.groups[0].members.len()
}

#[tokio::test]
async fn a_client_that_has_disconnected_does_not_become_a_member() {
    let node = coordinator_of_waiting_groups(&[]).await;
    let mut connection = node.connect_to(TOPIC).await;
    wait_in_fetch(&node, &mut connection).await;
    connection.write_all(&join(100)).await.unwrap();
    until("the request after it", async || {
        node.metric("helix_requests_total{api=\"JoinGroup\"}").await.filter(|count| *count >= 1.0)
    })
    .await;
    drop(connection);
    until("the connection's end", async || {
        node.metric("helix_connections").await.filter(|open| *open == 0.0)
    })
    .await;
    let mut other = node.connect().await;
    assert_eq!(members_of_group(&mut other).await, 0);
    drop(other);
    node.end().await;
}

#[tokio::test]
async fn waiting_members_do_not_block_requests_of_others() {
    let node = coordinator_of_waiting_groups(&["helix.request.max.pending.bytes=1048576"]).await;
    let mut connections = Vec::new();
    for members in 1..=3 {
        let mut connection = node.connect().await;
        // Two such requests exceed the limit of pending bytes.
        wait_in_group(&node, &mut connection, 700_000, members).await;
        connections.push(connection);
    }
    node.end().await;
}

#[tokio::test]
async fn a_wait_for_other_members_ends_with_its_connection() {
    let node = coordinator_of_waiting_groups(&[]).await;
    until("no connection", async || node.metric("helix_connections").await.filter(|open| *open == 0.0)).await;
    let mut connection = node.connect().await;
    wait_in_group(&node, &mut connection, 100, 1).await;
    drop(connection);
    until("the connection's end", async || {
        node.metric("helix_connections").await.filter(|open| *open == 0.0)
    })
    .await;
    node.end().await;
}

/// A refused client tries the next address, but an accepted one waits for a response.
#[tokio::test]
async fn clients_are_refused_until_the_node_can_serve_them() {
    let peers = [free_address(), free_address()];
    let peers = format!("1@{},2@{}", peers[0], peers[1]);
    let directory = tempfile::tempdir().unwrap();
    let node = Node::single(directory.path(), &["--node-id", "1", "--peers", &peers]);
    until("the node to wait for its peer", async || TcpStream::connect(&node.http).await.ok()).await;
    let refused = TcpStream::connect(&node.kafka).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let taken = std::net::TcpListener::bind(&node.kafka).unwrap_err();
    assert_eq!(taken.kind(), ErrorKind::AddrInUse, "the node has bound the port nevertheless");
    node.end().await;
}

#[tokio::test]
async fn http_requests_are_rejected_for_any_maximum_request_size() {
    let node = Node::alone(&["socket.request.max.bytes=2147483647"]);
    let mut connection = node.connect().await;
    connection.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    within("the end of the connection", connection.read_to_end(&mut Vec::new())).await.unwrap();
    node.end().await;
}

#[tokio::test]
async fn an_announced_size_reserves_no_memory() {
    let node = Node::alone(&["helix.produce.max.pending.bytes=1048576", ANY_TIME]);
    let mut producer = node.connect_to(TOPIC).await;
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 1, 1000, NOT_IDEMPOTENT, -1);
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let name = TopicName(StrBytes::from_static_str(TOPIC));
    let topic = TopicProduceData::default().with_name(name).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let mut announced = framed(ApiKey::Produce, 9, &encoded(&request, 9));
    announced[..4].copy_from_slice(&100_000_000_u32.to_be_bytes());
    let mut waiting = Vec::new();
    for _ in 0..20 {
        let mut connection = node.connect().await;
        connection.write_all(&announced[..100]).await.unwrap();
        waiting.push(connection);
        // This would be refused if there were no memory for it.
        let response: ProduceResponse = call(&mut producer, ApiKey::Produce, 9, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    drop(waiting);
    node.end().await;
}

#[tokio::test]
async fn requests_with_invalid_utf8_get_a_response() {
    let node = Node::alone(&[]);
    let mut connection = node.connect().await;
    let topic = [&[0, 0, 0, 1, 0, 4][..], b"t\xff\xfe\x80"].concat();
    connection.write_all(&framed(ApiKey::Metadata, 1, &topic)).await.unwrap();
    let mut body = within("a response", response(&mut connection)).await.expect("a response");
    let metadata = MetadataResponse::decode(&mut body, 1).unwrap();
    let name = metadata.topics[0].name.as_ref().map(|name| name.to_string());
    assert_eq!(name.as_deref(), Some("t\u{fffd}\u{fffd}\u{fffd}"));
    assert_eq!(metadata.topics[0].error_code, 17, "a topic can't have that name");
    node.end().await;
}

#[tokio::test]
async fn a_node_accepts_as_many_clients_as_the_limit_of_open_files_allows() {
    const OPEN_FILES: usize = 256;
    let directory = tempfile::tempdir().unwrap();
    let limited = format!("ulimit -n {OPEN_FILES} && exec \"$0\" \"$@\"");
    let mut command = Command::new("sh");
    command.args(["-c", &limited, env!("CARGO_BIN_EXE_helix-server")]);
    let [kafka, http] = place(&mut command, directory.path());
    let _process = Process::start(&mut command);
    let mut clients = vec![connect(&kafka).await];
    for _ in 0..OPEN_FILES {
        clients.push(TcpStream::connect(&kafka).await.unwrap());
    }
    let [open, rejected] = until("every client to be accepted or refused", async || {
        let open = metric_of(&http, "helix_connections").await?;
        let rejected = metric_of(&http, "helix_connections_rejected_total").await?;
        (open + rejected == clients.len() as f64).then_some([open, rejected])
    })
    .await;
    assert!(open > 100.0 && rejected > 0.0, "{open} accepted, {rejected} refused");
    // Accepted clients are served, and new ones are accepted when they leave.
    let all_topics = framed(ApiKey::Metadata, 1, &(-1_i32).to_be_bytes());
    clients[0].write_all(&all_topics).await.unwrap();
    within("a response", response(&mut clients[0])).await.expect("a response");
    clients.clear();
    until("a response to a new client", async || {
        let mut connection = TcpStream::connect(&kafka).await.ok()?;
        connection.write_all(&all_topics).await.ok()?;
        response(&mut connection).await
    })
    .await;
}
