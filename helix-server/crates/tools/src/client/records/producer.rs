//! Writes records to a topic: each once, in order, with `acks=all`.

use std::collections::{BTreeMap, HashMap};

use helix_kafka::batch::codec::{Record, Sequence, encode};
use helix_kafka::batch::{BATCH_HEADER_BYTES, StoredCompression, add_sequence};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::retry::Retry;
use crate::client::topics::TopicPartition;

/// How long the leader may wait for other replicas.
const TIMEOUT_MS: i32 = 30_000;
/// The most bytes of records that are sent at once. Brokers accept batches of 1 MiB by default.
const MAX_BATCH_BYTES: usize = 900_000;

/// Records by partition.
pub(crate) type Waiting = BTreeMap<i32, Vec<Record>>;

/// A producer whose batches are stored once, even if they are sent again.
pub(crate) struct Producer {
    topic: String,
    compression: StoredCompression,
    producer_id: i64,
    producer_epoch: i16,
    /// The number of the next record of each partition.
    sequences: HashMap<i32, i32>,
    batch_bytes: usize,
    /// The partitions that may have stored their waiting batch, with its number of records.
    in_doubt: BTreeMap<i32, usize>,
}

impl Producer {
    /// Gets a producer id for a topic.
    pub(crate) async fn new(
        cluster: &mut Cluster,
        topic: &str,
        compression: StoredCompression,
    ) -> Result<Self, ClientError> {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        let mut retry = Retry::new();
        loop {
            let response = cluster.any(&request, 0..=4).await?;
            let Err(error) = check("a producer id", response.error_code, None) else {
                return Ok(Self {
                    topic: topic.to_owned(),
                    compression,
                    producer_id: response.producer_id.0,
                    producer_epoch: response.producer_epoch,
                    sequences: HashMap::new(),
                    batch_bytes: batch_bytes(cluster, topic).await,
                    in_doubt: BTreeMap::new(),
                });
            };
            let is_retriable = error.is_retriable();
            retry.after(error, is_retriable).await?;
        }
    }

    /// The bytes of records that fit into a batch of the topic, as far as that is known.
    pub(crate) fn batch_bytes(&self) -> usize {
        self.batch_bytes
    }

    /// Whether records that [`Self::send`] has left waiting may be stored nevertheless.
    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.in_doubt.is_empty()
    }

    /// Writes these records, and removes those that the cluster has acknowledged.
    pub(crate) async fn send(
        &mut self,
        cluster: &mut Cluster,
        waiting: &mut Waiting,
    ) -> Result<(), ClientError> {
        let mut retry = Retry::new();
        while !waiting.is_empty() {
            if let Err(error) = self.try_send(cluster, waiting).await {
                let is_retriable = error.is_retriable_if_idempotent();
                retry.after(error, is_retriable).await?;
            }
        }
        Ok(())
    }

    /// Sends the next batch of each partition to its leader.
    async fn try_send(&mut self, cluster: &mut Cluster, waiting: &mut Waiting) -> Result<(), ClientError> {
        let partitions: Vec<TopicPartition> =
            waiting.keys().map(|partition| (self.topic.clone(), *partition)).collect();
        let mut result = Ok(());
        for (leader, partitions) in cluster.leaders(&partitions).await? {
            let batch = |(_, index): &TopicPartition| (*index, self.next_batch(*index, &waiting[index]));
            let batches: BTreeMap<i32, &[Record]> = partitions.iter().map(batch).collect_map();
            let counts: BTreeMap<i32, usize> =
                batches.iter().map(|(index, it)| (*index, it.len())).collect_map();
            match cluster.node(leader, &self.request(&batches), 3..=9).await {
                Ok(response) => result = self.take(&response, &counts, waiting).and(result),
                Err(error) => {
                    if matches!(error, ClientError::Broken { .. }) {
                        self.in_doubt.extend(counts);
                    }
                    result = Err(error);
                }
            }
        }
        result
    }

    /// A batch that may be stored must be sent again as it was.
    fn next_batch<'a>(&self, partition: i32, records: &'a [Record]) -> &'a [Record] {
        let mut bytes = 0;
        let fitting = records.iter().take_while(|record| {
            bytes += record.size();
            bytes <= self.batch_bytes
        });
        &records[..self.in_doubt.get(&partition).copied().unwrap_or_else(|| fitting.count().max(1))]
    }

    fn request(&self, batches: &BTreeMap<i32, &[Record]>) -> ProduceRequest {
        let data = batches.iter().map(|(index, records)| {
            let base = self.sequences.get(index).copied().unwrap_or_default();
            let sequence =
                Sequence { producer_id: self.producer_id, producer_epoch: self.producer_epoch, base };
            let batch = encode(records, sequence, self.compression);
            PartitionProduceData::default().with_index(*index).with_records(Some(batch))
        });
        let data = TopicProduceData::default()
            .with_name(topic_name(&self.topic))
            .with_partition_data(data.collect());
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![data])
    }

    /// Takes the response to batches with these numbers of records.
    fn take(
        &mut self,
        response: &ProduceResponse,
        counts: &BTreeMap<i32, usize>,
        waiting: &mut Waiting,
    ) -> Result<(), ClientError> {
        use ResponseError::{
            DuplicateSequenceNumber, MessageTooLarge, NotEnoughReplicas, RecordListTooLarge,
        };
        let mut result = Ok(());
        for partition in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
            let index = partition.index;
            let Some((&count, records)) = counts.get(&index).zip(waiting.get_mut(&index)) else { continue };
            match ResponseError::try_from_code(partition.error_code) {
                // The broker has stored the batch, even if its first response was lost.
                None | Some(DuplicateSequenceNumber) => {
                    records.drain(..count.min(records.len()));
                    let next = self.sequences.entry(index).or_default();
                    *next = add_sequence(*next, count as i32);
                    self.in_doubt.remove(&index);
                }
                Some(MessageTooLarge | RecordListTooLarge)
                    if count > 1 && !self.in_doubt.contains_key(&index) =>
                {
                    let bytes: usize = records.iter().take(count).map(Record::size).sum();
                    self.batch_bytes = self.batch_bytes.min(bytes / 2);
                }
                Some(code) => {
                    let error = self.refused(partition);
                    if error.is_retriable_if_idempotent() && code != NotEnoughReplicas {
                        self.in_doubt.insert(index, count);
                    }
                    result = Err(error);
                }
            }
        }
        waiting.retain(|_, records| !records.is_empty());
        result
    }

    fn refused(&self, partition: &PartitionProduceResponse) -> ClientError {
        let of_record = partition.record_errors.iter().find_map(|one| one.batch_index_error_message.as_ref());
        let explanation = of_record.or(partition.error_message.as_ref());
        let what = format!("partition {} of {} refuses the records", partition.index, self.topic);
        ClientError::refused(&what, partition.error_code, explanation)
    }
}

/// A user who may not see the topic's limit finds it when batches are refused.
async fn batch_bytes(cluster: &mut Cluster, topic: &str) -> usize {
    let configs = cluster.visible_configs(topic).await;
    let limit = configs.into_iter().find(|config| config.name == "max.message.bytes");
    let limit = limit.and_then(|config| config.value?.parse::<usize>().ok());
    limit.map_or(MAX_BATCH_BYTES, |limit| limit.saturating_sub(BATCH_HEADER_BYTES).min(MAX_BATCH_BYTES))
}
