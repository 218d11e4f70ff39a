//! The requests of a transactional producer, in both versions of the protocol.

use bytes::{Bytes, BytesMut};
use helix_kafka::batch::Producer;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, EndTxnRequest, GroupId, InitProducerIdRequest,
    OffsetFetchRequest, ProduceRequest, ProducerId, TopicName, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// APIs with their last version of the first protocol.
pub(crate) const PRODUCE: (ApiKey, i16) = (ApiKey::Produce, 11);
pub(crate) const TXN_OFFSET_COMMIT: (ApiKey, i16) = (ApiKey::TxnOffsetCommit, 4);
pub(crate) const END_TXN: (ApiKey, i16) = (ApiKey::EndTxn, 4);
/// The topic whose offset is committed.
pub(crate) const INPUT: &str = "main";
const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// A producer. It uses partition 0 of each topic, and its consumer group is named like its transactional id.
#[derive(Debug, Clone)]
pub(crate) struct Sender {
    pub(crate) id: String,
    pub(crate) producer: Producer,
    /// It follows KIP-890.
    pub(crate) raises_epoch: bool,
}

impl Sender {
    pub(crate) fn version(&self, (key, version): (ApiKey, i16)) -> (ApiKey, i16) {
        (key, version + i16::from(self.raises_epoch))
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(self.id.clone().into())
    }

    fn group(&self) -> GroupId {
        GroupId(self.id.clone().into())
    }

    pub(crate) fn init(&self, goes_on: bool, timeout_ms: i32) -> InitProducerIdRequest {
        let Producer { id, epoch } = if goes_on { self.producer } else { Producer { id: -1, epoch: -1 } };
        InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch)
    }

    pub(crate) fn add_partition(&self, topic: &'static str) -> AddPartitionsToTxnRequest {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(TopicName(topic.into())).with_partitions(vec![0]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(ProducerId(self.producer.id))
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    pub(crate) fn produce(
        &self,
        topic: &'static str,
        sequence: i32,
        records: Vec<(Bytes, Bytes)>,
    ) -> ProduceRequest {
        let record = |(delta, (key, value)): (i32, (Bytes, Bytes))| Record {
            transactional: true,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            timestamp_type: TimestampType::Creation,
            offset: delta.into(),
            sequence: sequence + delta,
            timestamp: TIMESTAMP_MS,
            key: Some(key),
            value: Some(value),
            headers: Default::default(),
        };
        let (records, mut batch) = ((0..).zip(records).map(record).collect::<Vec<_>>(), BytesMut::new());
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut batch, &records, &options).expect("valid records");
        let data = vec![PartitionProduceData::default().with_records(Some(batch.freeze()))];
        ProduceRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(8000)
            .with_topic_data(vec![
                TopicProduceData::default().with_name(TopicName(topic.into())).with_partition_data(data),
            ])
    }

    pub(crate) fn add_offsets(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(self.producer.id))
            .with_producer_epoch(self.producer.epoch)
            .with_group_id(self.group())
    }

    pub(crate) fn commit_offset(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_committed_offset(offset)];
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(INPUT.into()))
            .with_partitions(partitions);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(self.group())
            .with_producer_id(ProducerId(self.producer.id))
            .with_producer_epoch(self.producer.epoch)
            .with_topics(vec![topic])
    }

    pub(crate) fn fetch_offset(&self) -> OffsetFetchRequest {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(TopicName(INPUT.into()))
            .with_partition_indexes(vec![0]);
        OffsetFetchRequest::default()
            .with_group_id(self.group())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true)
    }

    pub(crate) fn end(&self, is_commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(self.producer.id))
            .with_producer_epoch(self.producer.epoch)
            .with_committed(is_commit)
    }
}
