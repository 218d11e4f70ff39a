//! A transactional producer that has one call in progress at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId, TransactionalId,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::records::Record;

use super::brokers::{Brokers, Coordinator, text};
use super::error::{RequestError, TransactionError};
use crate::wire::{self, topic_name};

pub(super) const INIT_PRODUCER_ID_VERSION: i16 = 5;
/// Later versions are for brokers.
const ADD_PARTITIONS_VERSION: i16 = 3;
const ADD_OFFSETS_VERSION: i16 = 4;

/// The partition, key and value of a record.
type Keyed = (i32, Option<Bytes>, Bytes);

/// The protocol of transactions, numbered as Kafka's `transaction.version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// The producer adds partitions and groups to the transaction before it writes, and keeps its epoch.
    V1,
    /// KIP-890: the brokers add them, and each transaction has a new epoch.
    V2,
}

impl Protocol {
    fn produce_version(self) -> i16 {
        if self == Self::V1 { 11 } else { 12 }
    }

    /// The version of TxnOffsetCommit and of EndTxn.
    fn commit_version(self) -> i16 {
        if self == Self::V1 { 4 } else { 5 }
    }
}

/// A producer with a transactional id. The first write begins a transaction. After a cancelled call,
/// initialise a new producer.
#[derive(Debug, Clone)]
pub struct Producer {
    id: TransactionalId,
    protocol: Protocol,
    timeout: Duration,
    producer_id: ProducerId,
    epoch: i16,
    /// The next sequence number, by topic and partition.
    sequences: BTreeMap<(String, i32), i32>,
    transaction: Transaction,
}

/// What the producer knows of its current transaction.
#[derive(Debug, Clone, Default)]
struct Transaction {
    /// Whether the coordinator has to be told of its end.
    begun: bool,
    /// The partitions that AddPartitionsToTxn has added.
    partitions: BTreeSet<(String, i32)>,
    /// The write that failed. The transaction can't be committed then.
    failure: Option<TransactionError>,
}

impl Producer {
    /// Takes over a transactional id: fences earlier producers and ends their transaction. The coordinator
    /// aborts a transaction that takes longer than `timeout`.
    pub async fn init(
        brokers: &mut Brokers,
        id: &str,
        protocol: Protocol,
        timeout: Duration,
    ) -> Result<Self, TransactionError> {
        let mut producer = Self {
            id: TransactionalId(text(id)),
            protocol,
            timeout,
            producer_id: ProducerId(-1),
            epoch: -1,
            sequences: BTreeMap::new(),
            transaction: Transaction::default(),
        };
        producer.renew_epoch(brokers).await?;
        Ok(producer)
    }

    /// The transactional id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The current producer id and epoch.
    pub fn identity(&self) -> (i64, i16) {
        (self.producer_id.0, self.epoch)
    }

    /// Writes values to partitions of a topic, one batch to each, and waits for the acknowledgements. Returns
    /// the offset of each partition's batch.
    pub async fn send(
        &mut self,
        brokers: &mut Brokers,
        topic: &str,
        values: &[(i32, Bytes)],
    ) -> Result<BTreeMap<i32, i64>, TransactionError> {
        let records: Vec<Keyed> =
            values.iter().map(|(partition, value)| (*partition, None, value.clone())).collect();
        self.send_keyed(brokers, topic, &records).await
    }

    /// The same with keys: each record is partition, key and value.
    pub async fn send_keyed(
        &mut self,
        brokers: &mut Brokers,
        topic: &str,
        values: &[Keyed],
    ) -> Result<BTreeMap<i32, i64>, TransactionError> {
        self.check_usable()?;
        let outcome = self.produce(brokers, topic, values).await;
        self.note_failure(outcome)
    }

    /// Adds a group's offsets for partitions of a topic to the transaction, without being a member.
    pub async fn send_offsets(
        &mut self,
        brokers: &mut Brokers,
        group: &str,
        topic: &str,
        offsets: &[(i32, i64)],
    ) -> Result<(), TransactionError> {
        self.check_usable()?;
        let outcome = self.commit_offsets(brokers, group, topic, offsets).await;
        self.note_failure(outcome)
    }

    /// Commits the transaction. Readers may see it a little later.
    pub async fn commit(&mut self, brokers: &mut Brokers) -> Result<(), TransactionError> {
        self.check_usable()?;
        self.end(brokers, true).await
    }

    /// Aborts the transaction.
    pub async fn abort(&mut self, brokers: &mut Brokers) -> Result<(), TransactionError> {
        self.end(brokers, false).await
    }

    fn check_usable(&self) -> Result<(), TransactionError> {
        self.transaction.failure.clone().map_or(Ok(()), Err)
    }

    fn note_failure<T>(&mut self, outcome: Result<T, RequestError>) -> Result<T, TransactionError> {
        outcome.map_err(|error| self.transaction.failure.insert(TransactionError::of_write(error)).clone())
    }

    fn coordinator(&self) -> Coordinator<'_> {
        Coordinator::Transaction(&self.id)
    }

    async fn renew_epoch(&mut self, brokers: &mut Brokers) -> Result<(), TransactionError> {
        let request = init_request(&self.id, self.timeout)
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch);
        let call = brokers.call(self.coordinator(), INIT_PRODUCER_ID_VERSION, &request, |one| one.error_code);
        let response = call.await.map_err(TransactionError::of_decision)?;
        self.begin_epoch(response.producer_id, response.producer_epoch);
        Ok(())
    }

    fn begin_epoch(&mut self, producer_id: ProducerId, epoch: i16) {
        (self.producer_id, self.epoch) = (producer_id, epoch);
        self.sequences.clear();
    }

    async fn end(&mut self, brokers: &mut Brokers, commit: bool) -> Result<(), TransactionError> {
        if self.transaction.begun {
            let request = EndTxnRequest::default()
                .with_transactional_id(self.id.clone())
                .with_producer_id(self.producer_id)
                .with_producer_epoch(self.epoch)
                .with_committed(commit);
            let version = self.protocol.commit_version();
            let call = brokers.call(self.coordinator(), version, &request, |one| one.error_code);
            let response = call.await.map_err(TransactionError::of_decision)?;
            if self.protocol == Protocol::V2 {
                self.begin_epoch(response.producer_id, response.producer_epoch);
            }
            self.transaction.begun = false;
        }
        // A batch that failed may or may not have used its sequence numbers (KIP-360).
        if self.protocol == Protocol::V1 && self.transaction.failure.is_some() {
            self.renew_epoch(brokers).await?;
        }
        self.transaction = Transaction::default();
        Ok(())
    }

    async fn produce(
        &mut self,
        brokers: &mut Brokers,
        topic: &str,
        values: &[Keyed],
    ) -> Result<BTreeMap<i32, i64>, RequestError> {
        let partitions: BTreeSet<i32> = values.iter().map(|(partition, ..)| *partition).collect();
        if self.protocol == Protocol::V1 {
            self.add_partitions(brokers, topic, &partitions).await?;
        }
        self.transaction.begun |= !partitions.is_empty();
        let batches: BTreeMap<i32, Bytes> =
            partitions.iter().map(|partition| (*partition, self.batch(topic, *partition, values))).collect();
        let request = |led: &[i32]| {
            let data = led.iter().map(|partition| {
                PartitionProduceData::default()
                    .with_index(*partition)
                    .with_records(batches.get(partition).cloned())
            });
            let data =
                TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(data.collect());
            ProduceRequest::default()
                .with_transactional_id(Some(self.id.clone()))
                .with_acks(-1)
                .with_timeout_ms(wire::PRODUCE_TIMEOUT_MS)
                .with_topic_data(vec![data])
        };
        let mut offsets = BTreeMap::new();
        let outcomes = |response: ProduceResponse| {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            offsets.extend(partitions.clone().map(|one| (one.index, one.base_offset)));
            partitions.map(|one| (one.index, one.error_code)).collect()
        };
        brokers.call_leaders(topic, partitions, self.protocol.produce_version(), request, outcomes).await?;
        Ok(offsets)
    }

    /// Encodes those of the values that are for this partition, with its next sequence numbers.
    fn batch(&mut self, topic: &str, partition: i32, values: &[Keyed]) -> Bytes {
        let next = self.sequences.entry((topic.to_owned(), partition)).or_default();
        let values = values.iter().filter(|(to, ..)| *to == partition);
        let record = |(index, (_, key, value)): (i32, &Keyed)| Record {
            key: key.clone(),
            transactional: true,
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch,
            sequence: *next + index,
            ..wire::record(index.into(), value.clone())
        };
        let records: Vec<Record> = (0..).zip(values).map(record).collect();
        *next += records.len() as i32;
        wire::batch(&records).expect("a batch of less than 2 GB can be encoded")
    }

    async fn add_partitions(
        &mut self,
        brokers: &mut Brokers,
        topic: &str,
        partitions: &BTreeSet<i32>,
    ) -> Result<(), RequestError> {
        let is_new = |partition: &i32| self.transaction.partitions.insert((topic.to_owned(), *partition));
        let new: Vec<i32> = partitions.iter().copied().filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(new);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let error_code = |response: &AddPartitionsToTxnResponse| {
            let topics = response.results_by_topic_v3_and_below.iter();
            first_error(
                topics.flat_map(|topic| &topic.results_by_partition).map(|one| one.partition_error_code),
            )
        };
        brokers.call(self.coordinator(), ADD_PARTITIONS_VERSION, &request, error_code).await.map(drop)
    }

    async fn commit_offsets(
        &mut self,
        brokers: &mut Brokers,
        group: &str,
        topic: &str,
        offsets: &[(i32, i64)],
    ) -> Result<(), RequestError> {
        if self.protocol == Protocol::V1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.id.clone())
                .with_producer_id(self.producer_id)
                .with_producer_epoch(self.epoch)
                .with_group_id(GroupId(text(group)));
            brokers.call(self.coordinator(), ADD_OFFSETS_VERSION, &request, |one| one.error_code).await?;
        }
        self.transaction.begun = true;
        let partitions = offsets.iter().map(|(partition, offset)| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
        });
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_group_id(GroupId(text(group)))
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        let error_code = |response: &TxnOffsetCommitResponse| {
            first_error(response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code))
        };
        let version = self.protocol.commit_version();
        brokers.call(Coordinator::Group(group), version, &request, error_code).await.map(drop)
    }
}

/// The request of a producer that has no epoch yet.
pub(super) fn init_request(id: &str, timeout: Duration) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(id))))
        .with_transaction_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX))
}

/// The first error code, or 0. One that only points to another partition's error comes last.
pub(super) fn first_error(codes: impl Iterator<Item = i16>) -> i16 {
    let errors = codes.filter(|code| *code != 0);
    errors.min_by_key(|code| *code == ResponseError::OperationNotAttempted.code()).unwrap_or(0)
}
