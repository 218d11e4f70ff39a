//! Measures how much memory a node needs for what it reads. This is a program of its own, and its tests run
//! one after the other, because every allocation in the process counts.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

#[path = "simulation/clients/message.rs"]
#[allow(dead_code, reason = "a part of it is used here")]
mod message;
mod support;

use futures_util::future::join_all;
use helix_kafka::batch::BatchHeader;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, BrokerId, CreateTopicsRequest, CreateTopicsResponse, FetchRequest, FetchResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use message::{MessageId, NOT_IDEMPOTENT};
use support::allocations::{held, take_peak, take_totals};
use support::node::{ANY_TIME, Node, call, until};
use support::records::expanding;
use tokio::net::TcpStream;

const TOPIC: &str = "topic";
const PARTITIONS: i32 = 50;
const MIB: usize = 1 << 20;

/// Lets one test run at a time.
static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

/// Writes one batch with one record to each partition, and returns whether all were accepted.
async fn write_to_all(connection: &mut TcpStream, record_bytes: usize) -> bool {
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 1, record_bytes, NOT_IDEMPOTENT, -1);
    write(connection, PARTITIONS, &batch).await
}

async fn write(connection: &mut TcpStream, partitions: i32, batch: &bytes::Bytes) -> bool {
    let partition =
        |index| PartitionProduceData::default().with_index(index).with_records(Some(batch.clone()));
    let topic = TopicProduceData::default()
        .with_name(topic_name())
        .with_partition_data((0..partitions).map(partition).collect());
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response: ProduceResponse = call(connection, ApiKey::Produce, 11, &request).await;
    response.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0)
}

/// Reads all partitions from these offsets on and advances the offsets. Returns the bytes of the records.
async fn read_all(connection: &mut TcpStream, offsets: &mut [i64]) -> usize {
    let partition = |(index, offset): (i32, &i64)| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(*offset)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(1 << 20)
    };
    let topic = FetchTopic::default()
        .with_topic(topic_name())
        .with_partitions((0..).zip(&*offsets).map(partition).collect());
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let response: FetchResponse = call(connection, ApiKey::Fetch, 12, &request).await;
    let mut bytes = 0;
    for partition in &response.responses[0].partitions {
        let records = partition.records.clone().unwrap_or_default();
        bytes += records.len();
        let found = message::messages(records).unwrap();
        let offset = &mut offsets[partition.partition_index as usize];
        assert!(found.iter().map(|(at, ..)| *at).eq(*offset..*offset + found.len() as i64));
        *offset += found.len() as i64;
    }
    bytes
}

#[tokio::test]
async fn reading_small_records_of_many_partitions_needs_little_memory() {
    const RECORDS: i64 = 300;
    const READERS: usize = 6;
    let _alone = ALONE.lock().await;
    let node = Node::alone(&[ANY_TIME, "num.partitions=50", "helix.tail.max.bytes=1048576"]);
    let mut connection = node.connect_to(TOPIC).await;
    until("leaders of all partitions", async || write_to_all(&mut connection, 88).await.then_some(())).await;
    for _ in 0..RECORDS {
        assert!(write_to_all(&mut connection, 88).await);
    }
    let before = held();
    take_peak();
    let reader = async || {
        let mut connection = node.connect().await;
        let (mut offsets, mut bytes) = ([0; PARTITIONS as usize], 0);
        while offsets.iter().any(|offset| *offset < RECORDS) {
            bytes += read_all(&mut connection, &mut offsets).await;
        }
        bytes
    };
    let readers: [_; READERS] = std::array::from_fn(|_| reader());
    let bytes: usize = join_all(readers).await.into_iter().sum();
    let used = take_peak() - before;
    // Each byte is both in the response and in the decoded copy of the client.
    assert!(used < 3 * bytes + 32 * MIB, "{} MiB for {} MiB of records", used / MIB, bytes / MIB);
    node.end().await;
}

#[tokio::test]
async fn a_large_budget_is_used_only_while_a_consumer_needs_it() {
    let _alone = ALONE.lock().await;
    let node = Node::alone(&[ANY_TIME, "num.partitions=50", "helix.memory.bytes=2GiB"]);
    let mut connection = node.connect_to(TOPIC).await;
    until("leaders of all partitions", async || write_to_all(&mut connection, 88).await.then_some(())).await;
    let before = held();
    let tail_mib = || held().saturating_sub(before) / MIB;
    // Each round writes 5 MB.
    for _ in 0..14 {
        assert!(write_to_all(&mut connection, 100_000).await);
    }
    until("a small tail without consumers", async || (tail_mib() < 48).then_some(())).await;
    let mut offsets = [0; PARTITIONS as usize];
    let mut sizes = Vec::new();
    for _ in 0..10 {
        sizes.push(read_all(&mut connection, &mut offsets.clone()).await);
    }
    assert!((45 * MIB..=50 * MIB).contains(&sizes[9]), "responses grow to what a fetch asks for: {sizes:?}");
    while read_all(&mut connection, &mut offsets).await > 0 {}
    for _ in 0..14 {
        assert!(write_to_all(&mut connection, 100_000).await);
        read_all(&mut connection, &mut offsets.clone()).await;
    }
    assert!(tail_mib() >= 64, "{} MiB are kept for a consumer that lags by 70 MB", tail_mib());
    while read_all(&mut connection, &mut offsets).await > 0 {}
    until("a small tail once it has caught up", async || (tail_mib() < 48).then_some(())).await;
    node.end().await;
}

/// Allocations and copies take CPU time, but a busy machine does not change their number. Those of the
/// client are included.
#[tokio::test]
async fn writes_stay_within_their_budget_of_allocations_and_copies() {
    let _alone = ALONE.lock().await;
    let node = Node::alone(&[ANY_TIME, "num.partitions=50", "helix.shards=2"]);
    let mut connection = node.connect_to(TOPIC).await;
    until("leaders of all partitions", async || write_to_all(&mut connection, 88).await.then_some(())).await;
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 16, 1000, NOT_IDEMPOTENT, -1);
    // The cheapest request has none of the node's periodic work.
    let (mut calls, mut bytes) = (usize::MAX, usize::MAX);
    for _ in 0..50 {
        take_totals();
        assert!(write(&mut connection, PARTITIONS, &batch).await);
        let totals = take_totals();
        (calls, bytes) = (calls.min(totals.0), bytes.min(totals.1));
    }
    let batches = PARTITIONS as usize;
    let copies = bytes as f64 / (batches * batch.len()) as f64;
    // Measured: 13 and 7.3.
    assert!(calls <= 16 * batches, "{} allocations for a batch", calls / batches);
    assert!(copies < 8.0, "{copies:.1} bytes allocated for a byte");
    node.end().await;
}

/// Three nodes, and a connection to the first one, which leads all partitions of the topic.
async fn cluster_with_one_leader() -> (Vec<Node>, TcpStream) {
    let nodes = Node::cluster(&["a", "b", "c"], &[ANY_TIME, "auto.create.topics.enable=false"]);
    let mut connection = nodes[0].connect().await;
    let assignment = |index| {
        let replicas = [1, 2, 3].map(BrokerId).to_vec();
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas)
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..PARTITIONS).map(assignment).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(2000);
    until("a leader of all partitions", async || {
        let _: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 7, &request).await;
        write_to_all(&mut connection, 88).await.then_some(())
    })
    .await;
    (nodes, connection)
}

/// An entry is counted on its leader and both followers, with its request and the client.
#[tokio::test]
async fn a_replicated_entry_stays_within_its_budget_of_allocations() {
    let _alone = ALONE.lock().await;
    let (nodes, mut connection) = cluster_with_one_leader().await;
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 1, 200, NOT_IDEMPOTENT, -1);
    let mut counts = Vec::new();
    for _ in 0..301 {
        take_totals();
        assert!(write(&mut connection, 1, &batch).await);
        counts.push(take_totals().0);
    }
    // The median has none of the nodes' periodic work.
    counts.sort_unstable();
    let median = counts[counts.len() / 2];
    println!("{median} allocations for an entry");
    assert!(median <= 90, "{median} allocations for an entry");
    join_all(nodes.into_iter().map(Node::end)).await;
}

/// A shard needs seven rounds for all its entries of a request: three as leader, and two on each follower.
#[tokio::test]
async fn the_entries_of_a_request_share_the_rounds_of_few_shards() {
    const REQUESTS: usize = 20;
    let _alone = ALONE.lock().await;
    let (nodes, mut connection) = cluster_with_one_leader().await;
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 1, 200, NOT_IDEMPOTENT, -1);
    let rounds = async || {
        let counts = join_all(nodes.iter().map(|it| it.metric("helix_shard_round_duration_seconds_count")));
        counts.await.into_iter().sum::<Option<f64>>().unwrap()
    };
    let (entries, shards) = (8, std::thread::available_parallelism().unwrap().get().div_ceil(2));
    let max_per_entry = 9.0 * shards as f64 / f64::from(entries);
    // Ticks add rounds, and on a busy machine there are more of them for each request.
    until("few rounds for an entry", async || {
        let before = rounds().await;
        for _ in 0..REQUESTS {
            assert!(write(&mut connection, entries, &batch).await);
        }
        let per_entry = (rounds().await - before) / REQUESTS as f64 / f64::from(entries);
        println!("{per_entry:.2} rounds for an entry");
        (per_entry <= max_per_entry).then_some(())
    })
    .await;
    join_all(nodes.into_iter().map(Node::end)).await;
}

fn group_id(number: usize) -> GroupId {
    GroupId(StrBytes::from_string(format!("group-{number}")))
}

/// Waits until the topic with the groups exists.
async fn find_coordinator(connection: &mut TcpStream) {
    let request = FindCoordinatorRequest::default().with_key(group_id(0).0);
    until("a coordinator", async || {
        let response: FindCoordinatorResponse = call(connection, ApiKey::FindCoordinator, 3, &request).await;
        (response.error_code == 0).then_some(())
    })
    .await;
}

async fn commit(connection: &mut TcpStream, group: usize, offset: i64) -> bool {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name()).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response: OffsetCommitResponse = call(connection, ApiKey::OffsetCommit, 8, &request).await;
    response.topics[0].partitions[0].error_code == 0
}

async fn committed(connection: &mut TcpStream, group: usize) -> Option<i64> {
    let topic = OffsetFetchRequestTopics::default().with_name(topic_name()).with_partition_indexes(vec![0]);
    let group =
        OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response: OffsetFetchResponse = call(connection, ApiKey::OffsetFetch, 8, &request).await;
    let group = response.groups.first().filter(|group| group.error_code == 0)?;
    Some(group.topics[0].partitions[0].committed_offset)
}

#[tokio::test]
async fn loading_committed_offsets_needs_little_memory() {
    const GROUPS: usize = 100;
    const COMMITS: i64 = 100;
    let _alone = ALONE.lock().await;
    let directory = tempfile::tempdir().unwrap();
    let node = Node::single(directory.path(), &[]);
    find_coordinator(&mut node.connect_to(TOPIC).await).await;
    let groups = (0..GROUPS).map(async |group| {
        let mut connection = node.connect().await;
        until("a coordinator", async || commit(&mut connection, group, 0).await.then_some(())).await;
        for offset in 1..=COMMITS {
            assert!(commit(&mut connection, group, offset).await);
        }
    });
    join_all(groups).await;
    node.end().await;

    let before = held();
    take_peak();
    let node = Node::single(directory.path(), &[]);
    let mut connection = node.connect().await;
    for group in 0..GROUPS {
        let offset = until("a coordinator", async || committed(&mut connection, group).await).await;
        assert_eq!(offset, COMMITS);
    }
    let used = take_peak() - before;
    assert!(used < 32 * MIB, "{} MiB", used / MIB);
    node.end().await;
}

#[tokio::test]
async fn checks_and_passes_hold_no_whole_record() {
    let _alone = ALONE.lock().await;
    let node =
        Node::alone(&[ANY_TIME, "log.cleanup.policy=compact", "log.cleaner.backoff.ms=100", "log.roll.ms=1"]);
    let mut connection = node.connect_to(TOPIC).await;
    let batch = expanding(&["key", "key"], 1000, 40, 0);
    let before = held();
    take_peak();
    assert!(write(&mut connection, 1, &batch).await);
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(topic_name()).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    until("a filtered batch", async || {
        let response: FetchResponse = call(&mut connection, ApiKey::Fetch, 12, &request).await;
        let records = response.responses[0].partitions[0].records.as_ref()?;
        BatchHeader::parse(records).ok().filter(|header| header.record_count == 1)
    })
    .await;
    let used = take_peak() - before;
    assert!(used < 20 * MIB, "{} MiB", used / MIB);
    node.end().await;
}

/// The reason why Helix has its own parser for Avro. If this fails, try the library again.
#[tokio::test]
async fn apaches_avro_parser_expands_a_schema_a_thousandfold() {
    let _alone = ALONE.lock().await;
    let aliases = Vec::from_iter((0..300).map(|number| format!("A{number}")));
    let fields = Vec::from_iter(aliases.iter().map(|name| serde_json::json!({"name": name, "type": "int"})));
    let schema = serde_json::json!({"type": "record", "name": "R", "aliases": aliases, "fields": fields});
    let (text, before) = (schema.to_string(), held());
    take_peak();
    apache_avro::Schema::parse_str(&text).unwrap();
    let used = take_peak() - before;
    assert!(used > 1000 * text.len(), "{used} bytes for a text of {}", text.len());
}
