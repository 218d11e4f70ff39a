//! Tests the responses to producers and the fate of their records, on whole nodes.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    ApiKey, BrokerId, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::Record;
use tokio::net::TcpStream;

use crate::support::node::{Node, call};
use crate::support::records::{batch, record};

const TOPIC: &str = "topic";
const TIMEOUT_MS: i32 = 30_000;
const PRODUCER_ID: i64 = 77;
const HEADER_BYTES: usize = 61;

fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

/// A batch with one record of the idempotent producer.
fn idempotent(sequence: i32) -> Bytes {
    let from =
        Record { producer_id: PRODUCER_ID, producer_epoch: 0, sequence, ..record(0, 1000, Some("key")) };
    batch(&[from])
}

async fn produce(connection: &mut TcpStream, batch: Bytes) -> PartitionProduceResponse {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic_name()).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
    let mut response: ProduceResponse = call(connection, ApiKey::Produce, 11, &request).await;
    response.responses.remove(0).partition_responses.remove(0)
}

#[tokio::test]
async fn an_idempotent_producer_continues_after_its_topic_was_created_again() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    for sequence in 0..3 {
        let response = produce(&mut connection, idempotent(sequence)).await;
        assert_eq!((response.error_code, response.base_offset), (0, i64::from(sequence)));
    }
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![topic_name()]).with_timeout_ms(TIMEOUT_MS);
    let deleted: DeleteTopicsResponse = call(&mut connection, ApiKey::DeleteTopics, 4, &request).await;
    assert_eq!(deleted.responses[0].error_code, 0);
    let mut connection = node.connect_to(TOPIC).await;
    // The new partition can't know whether an earlier batch was refused recently, so it may ask for one
    // retry.
    let first = produce(&mut connection, idempotent(3)).await;
    assert_eq!(first.error_code, ResponseError::NotEnoughReplicas.code());
    for (offset, sequence) in (0..).zip(3..6) {
        let response = produce(&mut connection, idempotent(sequence)).await;
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
    drop(connection);
    node.end().await;
}

#[tokio::test]
async fn new_records_under_old_sequences_are_refused() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    for sequence in 0..8 {
        assert_eq!(produce(&mut connection, idempotent(sequence)).await.error_code, 0);
    }
    let repeated = produce(&mut connection, idempotent(7)).await;
    assert_eq!((repeated.error_code, repeated.base_offset), (0, 7));
    let refused = produce(&mut connection, idempotent(0)).await;
    assert_eq!(refused.error_code, ResponseError::OutOfOrderSequenceNumber.code());
    assert_eq!(refused.log_start_offset, 0, "the Java client needs this to decide what to do");
    drop(connection);
    node.end().await;
}

#[tokio::test]
async fn a_producer_is_told_which_records_are_invalid() {
    let node = Node::alone(&[]);
    let mut connection = node.connect().await;
    let compacted = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("cleanup.policy"))
        .with_value(Some(StrBytes::from_static_str("compact")));
    let topic = CreatableTopic::default()
        .with_name(topic_name())
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![compacted]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let created: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 5, &request).await;
    assert_eq!(created.topics[0].error_code, 0);
    let mut connection = node.connect_to(TOPIC).await;
    let keys = [Some("a"), None, Some("b"), None];
    let records: Vec<Record> = (0..).zip(keys).map(|(offset, key)| record(offset, 1000, key)).collect();
    let refused = produce(&mut connection, batch(&records)).await;
    assert_eq!(refused.error_code, ResponseError::InvalidRecord.code());
    assert!(refused.error_message.unwrap().starts_with("2 records of the batch are invalid"));
    let invalid: Vec<i32> = refused.record_errors.iter().map(|record| record.batch_index).collect();
    assert_eq!(invalid, [1, 3]);
    let reason = refused.record_errors[0].batch_index_error_message.as_ref().unwrap();
    assert!(reason.contains("no key"), "{reason}");
    drop(connection);
    node.end().await;
}

/// Compresses a batch, and sets another maximum timestamp in its header.
fn compressed(plain: &Bytes, claimed_ms: i64) -> Bytes {
    const ZSTD: u8 = 4;
    let mut batch = plain[..HEADER_BYTES].to_vec();
    batch.extend(zstd::encode_all(&plain[HEADER_BYTES..], 1).unwrap());
    let length = batch.len() as i32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[22] |= ZSTD;
    batch[35..43].copy_from_slice(&claimed_ms.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch.into()
}

#[tokio::test]
async fn compressed_records_are_found_by_time_whatever_the_batch_header_claims() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    for (claimed_ms, times) in [(-1, [1000, 2000]), (3000, [3000, 4000]), (9999, [5000, 6000])] {
        let records = [record(0, times[0], None), record(1, times[1], None)];
        assert_eq!(produce(&mut connection, compressed(&batch(&records), claimed_ms)).await.error_code, 0);
    }
    for (timestamp, offset) in [(500, 0), (1500, 1), (3500, 3), (5500, 5), (6500, -1)] {
        let partition =
            ListOffsetsPartition::default().with_current_leader_epoch(-1).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(topic_name()).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let found: ListOffsetsResponse = call(&mut connection, ApiKey::ListOffsets, 10, &request).await;
        assert_eq!(found.topics[0].partitions[0].offset, offset, "since {timestamp}");
    }
    drop(connection);
    node.end().await;
}

#[tokio::test]
async fn leader_epoch_0_is_the_first_one() {
    let node = Node::alone(&[]);
    let mut connection = node.connect_to(TOPIC).await;
    for sequence in 0..3 {
        assert_eq!(produce(&mut connection, idempotent(sequence)).await.error_code, 0);
    }
    let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(0);
    let topic = OffsetForLeaderTopic::default().with_topic(topic_name()).with_partitions(vec![partition]);
    let request =
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response: OffsetForLeaderEpochResponse =
        call(&mut connection, ApiKey::OffsetForLeaderEpoch, 4, &request).await;
    let partition = &response.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.leader_epoch, partition.end_offset), (0, 0, 3));
    drop(connection);
    node.end().await;
}
