//! The contents of a stored cluster: the same messages for every version, written in rounds.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use helix_workload::client::{ClusterClient, TopicSpec, reader_config};
use helix_workload::cluster::Cluster;
use helix_workload::table::Table;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, ApiKey, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes, encode_request_header_into_buffer};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::support::OrPanic;

/// A topic with uncompressed batches, enough of them for several segments.
const PLAIN: &str = "plain";
/// A topic with compressed batches, whose first records are deleted.
const CUT: &str = "cut";
/// A topic that is written to and deleted in the first round.
const DELETED: &str = "deleted";
/// A topic with two replicas, one of whose disks was replaced.
const PAIR: &str = "pair";
const GROUP: &str = "readers";
const USER: &str = "alice";
pub(crate) const PARTITIONS: i32 = 2;
/// Messages in each partition of each topic per round.
pub(crate) const MESSAGES: i64 = 800;
const FIRST_KEPT: i64 = 150;
const COMMITTED: i64 = 300;
const DEADLINE: Duration = Duration::from_secs(60);

fn value(topic: &str, partition: i32, offset: i64) -> String {
    format!("{topic}-{partition} at {offset} {}", "-".repeat(1_000))
}

/// Writes the first round: topics, messages, a deleted topic, deleted records and committed offsets.
pub(crate) fn found(cluster: &Cluster) {
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    for topic in [PLAIN, CUT, DELETED] {
        let settings = vec![("retention.ms".into(), "-1".into())];
        let spec = TopicSpec { settings, ..TopicSpec::new(topic, PARTITIONS.unsigned_abs(), None) };
        client.ensure_topic(&spec, DEADLINE).or_panic();
    }
    write(cluster, DELETED, 0);
    client.delete_topic(DELETED).or_panic();
    write_round(cluster, 0);
    delete_records(cluster);
    let readers = readers(cluster);
    readers.commit(&positions(PLAIN, COMMITTED), CommitMode::Sync).or_panic();
    create_user(cluster);
    limit_user(cluster);
}

/// The lowest format version in which clusters store users.
const USERS_FROM: u32 = 3;
/// The lowest format version in which clusters store quotas.
const QUOTAS_FROM: u32 = 4;

/// The lowest format version in which clusters store takeovers, and give topics three replicas by default.
const TAKEOVERS_FROM: u32 = 5;

/// Replaces a disk under partitions with two replicas, if the cluster has several nodes.
pub(crate) fn take_over(cluster: &mut Cluster) {
    if cluster.ids().len() == 1 {
        return;
    }
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    client.ensure_topic(&TopicSpec::new(PAIR, PARTITIONS.unsigned_abs(), Some(2)), DEADLINE).or_panic();
    write(cluster, PAIR, 0);
    let leader = client.view(PAIR).or_panic().partitions[0].leader.unsigned_abs();
    cluster.lose_disk(leader).or_panic();
    cluster.start_node(leader).or_panic();
    cluster.await_ready().or_panic();
    client.await_in_sync(PAIR, DEADLINE).or_panic();
    cluster.await_members().or_panic();
}

/// Checks the default number of replicas, and the partitions that were taken over, in data of this version.
pub(crate) fn check_replicas(cluster: &Cluster, version: u32) {
    let is_newer = version >= TAKEOVERS_FROM && cluster.ids().len() > 1;
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    client.create_topic(&TopicSpec::new("by-default", 1, None), DEADLINE).or_panic();
    let view = client.await_leaders("by-default", DEADLINE).or_panic();
    assert_eq!(view.partitions[0].replicas, if is_newer { 3 } else { 1 });
    if is_newer {
        client.await_in_sync(PAIR, DEADLINE).or_panic();
        (0..PARTITIONS).for_each(|partition| read(cluster, PAIR, partition, 0..MESSAGES));
    }
}

/// The lowest format version in which clusters compact topics.
pub(crate) const COMPACTION_FROM: u32 = 6;
pub(crate) const TABLE_UPDATES: u64 = 3000;

/// A compacted topic with old values and tombstones. These never expire, so that archives don't change with age.
pub(crate) fn table(cluster: &Cluster) -> Table {
    let settings =
        [("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1"), ("delete.retention.ms", "9000000000000")];
    Table::small("table", cluster.ids().len() as u32, &settings)
}

/// Creates that topic, and writes its first updates.
pub(crate) fn write_table(cluster: &Cluster) {
    table(cluster).create(&cluster.bootstrap()).or_panic();
    table(cluster).write(&cluster.bootstrap(), 0..TABLE_UPDATES, None).or_panic();
}

/// Waits until each key of so many updates has exactly its newest record.
pub(crate) fn check_table(cluster: &Cluster, updates: u64) {
    let found = table(cluster).await_compacted(&cluster.bootstrap()).or_panic();
    assert_eq!((found.end, found.records), (updates, found.keys));
}

/// Checks the compacted table, and again after more updates.
pub(crate) fn update_table(cluster: &Cluster) {
    check_table(cluster, TABLE_UPDATES);
    table(cluster).write(&cluster.bootstrap(), TABLE_UPDATES..2 * TABLE_UPDATES, None).or_panic();
    check_table(cluster, 2 * TABLE_UPDATES);
}

/// Sets a quota that no test reaches.
fn limit_user(cluster: &Cluster) {
    let user = EntityData::default()
        .with_entity_type(StrBytes::from_static_str("user"))
        .with_entity_name(Some(StrBytes::from_static_str(USER)));
    let operation =
        OpData::default().with_key(StrBytes::from_static_str("producer_byte_rate")).with_value(1e9);
    let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![operation]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let answer: AlterClientQuotasResponse = call(cluster, ApiKey::AlterClientQuotas, &request);
    assert_eq!(answer.entries[0].error_code, 0, "{answer:?}");
}

/// Checks the quotas in data of this format version.
pub(crate) fn check_quotas(cluster: &Cluster, version: u32) {
    let request = DescribeClientQuotasRequest::default();
    let answer: DescribeClientQuotasResponse = call(cluster, ApiKey::DescribeClientQuotas, &request);
    let values = answer.entries.iter().flatten().flat_map(|entry| &entry.values);
    let values: Vec<f64> = values.map(|value| value.value).collect();
    assert_eq!(values, if version >= QUOTAS_FROM { vec![1e9] } else { vec![] });
}

/// Creates a user.
fn create_user(cluster: &Cluster) {
    let user = ScramCredentialUpsertion::default()
        .with_name(StrBytes::from_static_str(USER))
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(Bytes::from_static(b"salt"))
        .with_salted_password(Bytes::from_static(b"salted"));
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    let answer: AlterUserScramCredentialsResponse =
        call(cluster, ApiKey::AlterUserScramCredentials, &request);
    assert_eq!(answer.results[0].error_code, 0, "{answer:?}");
}

/// Checks the users in data of this format version.
pub(crate) fn check_users(cluster: &Cluster, version: u32) {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let answer: DescribeUserScramCredentialsResponse =
        call(cluster, ApiKey::DescribeUserScramCredentials, &request);
    let names: Vec<&str> = answer.results.iter().map(|user| user.user.as_str()).collect();
    assert_eq!(names, if version >= USERS_FROM { vec![USER] } else { vec![] });
}

/// Sends a request of version 0 that librdkafka doesn't have.
fn call<T: Decodable>(cluster: &Cluster, api: ApiKey, request: &impl Encodable) -> T {
    let mut frame = BytesMut::new();
    let header = RequestHeader::default().with_request_api_key(api as i16);
    encode_request_header_into_buffer(&mut frame, &header).or_panic();
    request.encode(&mut frame, 0).or_panic();
    let bootstrap = cluster.bootstrap();
    let mut connection = TcpStream::connect(bootstrap.split(',').next().unwrap_or_default()).or_panic();
    connection.write_all(&u32::try_from(frame.len()).or_panic().to_be_bytes()).or_panic();
    connection.write_all(&frame).or_panic();
    let mut length = [0; 4];
    connection.read_exact(&mut length).or_panic();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    connection.read_exact(&mut response).or_panic();
    let mut response = Bytes::from(response);
    ResponseHeader::decode(&mut response, api.response_header_version(0)).or_panic();
    T::decode(&mut response, 0).or_panic()
}

/// Appends another round of messages.
pub(crate) fn write_round(cluster: &Cluster, round: i64) {
    write(cluster, PLAIN, round);
    write(cluster, CUT, round);
}

/// Reads everything and compares it with the messages of this many rounds.
pub(crate) fn check(cluster: &Cluster, rounds: i64) {
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    for (topic, first) in [(PLAIN, 0), (CUT, FIRST_KEPT)] {
        client.await_leaders(topic, DEADLINE).or_panic();
        for partition in 0..PARTITIONS {
            let end = rounds * MESSAGES;
            let bounds = client.watermarks(topic, partition).or_panic();
            assert_eq!(bounds, (first.unsigned_abs(), end.unsigned_abs()), "{topic}-{partition}");
            read(cluster, topic, partition, first..end);
        }
    }
    assert!(client.view(DELETED).or_panic().partitions.is_empty(), "the deleted topic exists again");
    let committed = readers(cluster).committed_offsets(positions(PLAIN, 0), DEADLINE).or_panic();
    assert_eq!(committed, positions(PLAIN, COMMITTED));
}

pub(crate) fn write(cluster: &Cluster, topic: &str, round: i64) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("enable.idempotence", "true")
        .set("compression.type", if topic == CUT { "gzip" } else { "none" })
        .set("batch.num.messages", "10")
        .create()
        .or_panic();
    for offset in round * MESSAGES..(round + 1) * MESSAGES {
        for partition in 0..PARTITIONS {
            let value = value(topic, partition, offset);
            let key = offset.to_string();
            let record = BaseRecord::to(topic).partition(partition).key(&key).payload(&value);
            producer.send(record).map_err(|(error, _)| error).or_panic();
        }
    }
    producer.flush(DEADLINE).or_panic();
}

pub(crate) fn read(cluster: &Cluster, topic: &str, partition: i32, offsets: std::ops::Range<i64>) {
    let consumer: BaseConsumer = reader_config(&cluster.bootstrap()).create().or_panic();
    let mut from = TopicPartitionList::new();
    from.add_partition_offset(topic, partition, Offset::Offset(offsets.start)).or_panic();
    consumer.assign(&from).or_panic();
    for offset in offsets {
        let message: BorrowedMessage<'_> = consumer
            .poll(DEADLINE)
            .unwrap_or_else(|| panic!("{topic}-{partition} has no message at {offset}"))
            .or_panic();
        let found = message.payload().map(String::from_utf8_lossy);
        assert_eq!((message.offset(), found.as_deref()), (offset, Some(&*value(topic, partition, offset))));
    }
}

fn delete_records(cluster: &Cluster) {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().or_panic();
    let options = AdminOptions::new().operation_timeout(Some(DEADLINE));
    let runtime = tokio::runtime::Builder::new_current_thread().build().or_panic();
    let deleted = runtime.block_on(admin.delete_records(&positions(CUT, FIRST_KEPT), &options)).or_panic();
    assert!(deleted.elements().iter().all(|partition| partition.error().is_ok()), "{deleted:?}");
}

fn readers(cluster: &Cluster) -> BaseConsumer {
    let mut config = reader_config(&cluster.bootstrap());
    config.set("group.id", GROUP).create().or_panic()
}

/// A list with the same offset for each partition of a topic.
fn positions(topic: &str, offset: i64) -> TopicPartitionList {
    let mut positions = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        positions.add_partition_offset(topic, partition, Offset::Offset(offset)).or_panic();
    }
    positions
}
