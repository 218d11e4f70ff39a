//! Reads records from partitions, without a group.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use helix_kafka::batch::BatchError;
use helix_kafka::batch::codec::{FetchedBatch, committed_batches};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::offsets::{Isolation, Offsets};
use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::retry::Retry;
use crate::client::topics::TopicPartition;

/// How long brokers wait for new records.
const MAX_WAIT_MS: i32 = 250;
/// The most bytes of a response, unless a single batch is larger.
const MAX_BYTES: i32 = 16 << 20;
const MAX_PARTITION_BYTES: usize = 1 << 20;

/// Batches of a partition. They stay packed, because all their records may not fit in memory.
pub(crate) struct Polled {
    pub(crate) partition: TopicPartition,
    /// The first batch may have records before this offset.
    pub(crate) from: i64,
    pub(crate) batches: Vec<FetchedBatch>,
}

/// Reads from these positions on.
pub(crate) struct Consumer {
    positions: Offsets,
    isolation: Isolation,
    /// The leaders as of the last metadata; empty if they have to be looked up.
    leaders: BTreeMap<i32, Vec<TopicPartition>>,
}

impl Consumer {
    /// Starts at these offsets.
    pub(crate) fn new(positions: Offsets, isolation: Isolation) -> Self {
        Self { positions, isolation, leaders: BTreeMap::new() }
    }

    /// The offset of the next record of each partition.
    pub(crate) fn positions(&self) -> &Offsets {
        &self.positions
    }

    /// Reads no more from a partition.
    pub(crate) fn leave(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
        self.leaders.clear();
    }

    /// The next records. There may be none, after a short wait.
    pub(crate) async fn poll(&mut self, cluster: &mut Cluster) -> Result<Vec<Polled>, ClientError> {
        let mut retry = Retry::new();
        loop {
            let (records, error) = match self.fetch(cluster).await {
                Ok(fetched) => fetched,
                Err(error) => (Vec::new(), Some(error)),
            };
            let Some(error) = error else { return Ok(records) };
            self.leaders.clear();
            let is_retriable = error.is_retriable_if_idempotent();
            if !records.is_empty() && is_retriable {
                return Ok(records);
            }
            retry.after(error, is_retriable).await?;
        }
    }

    /// Asks all leaders at once. Returns what has arrived, and an error of those that failed.
    async fn fetch(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<(Vec<Polled>, Option<ClientError>), ClientError> {
        if self.leaders.is_empty() {
            let partitions: Vec<TopicPartition> = self.positions.keys().cloned().collect();
            self.leaders = cluster.leaders(&partitions).await?;
        }
        let mut calls = Vec::new();
        for (leader, partitions) in &self.leaders {
            let mut connection = cluster.take(*leader).await?;
            let request = self.request(partitions);
            calls.push(async move {
                let response = connection.call(&request, 4..=11).await;
                (*leader, connection, response)
            });
        }
        let (mut records, mut failed) = (Vec::new(), None);
        for (leader, connection, response) in join_all(calls).await {
            match response {
                Ok(response) => {
                    cluster.give_back(leader, connection);
                    if let Err(error) = self.take_records(response, &mut records) {
                        failed = Some(error);
                    }
                }
                Err(error) => failed = Some(error),
            }
        }
        Ok((records, failed))
    }

    fn request(&self, partitions: &[TopicPartition]) -> FetchRequest {
        let position = |partition| self.positions.get(partition).copied().unwrap_or_default();
        let reads =
            partitions.iter().map(|partition| (partition, (position(partition), MAX_PARTITION_BYTES)));
        fetch_request(reads, self.isolation).with_max_wait_ms(MAX_WAIT_MS).with_min_bytes(1)
    }

    fn take_records(
        &mut self,
        response: FetchResponse,
        records: &mut Vec<Polled>,
    ) -> Result<(), ClientError> {
        check("reading", response.error_code, None)?;
        let mut result = Ok(());
        for topic in response.responses {
            for partition in topic.partitions {
                let from = (topic.topic.as_str().to_owned(), partition.partition_index);
                let Some(position) = self.positions.get_mut(&from) else { continue };
                let what = format!("partition {} of {}", from.1, from.0);
                if partition.error_code == ResponseError::OffsetOutOfRange.code() {
                    return Err(out_of_range(&what, *position));
                }
                if let Err(error) = check(&what, partition.error_code, None) {
                    result = Err(error);
                    continue;
                }
                let start = *position;
                let mut batches = batches_of(partition)
                    .map_err(|error| ClientError::Usage(format!("{what} at offset {start}: {error}")))?;
                *position = batches.last().map_or(start, |last| last.header.next_offset().max(start));
                batches.retain(FetchedBatch::has_records);
                if !batches.is_empty() {
                    records.push(Polled { partition: from, from: start, batches });
                }
            }
        }
        result
    }
}

/// A request that does not wait, with an offset and the most bytes for each partition.
pub(super) fn fetch_request<'a>(
    reads: impl Iterator<Item = (&'a TopicPartition, (i64, usize))>,
    isolation: Isolation,
) -> FetchRequest {
    let mut by_topic: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
    for ((topic, number), (offset, max_bytes)) in reads {
        let wanted = FetchPartition::default()
            .with_partition(*number)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(i32::try_from(max_bytes).unwrap_or(MAX_BYTES));
        by_topic.entry(topic).or_default().push(wanted);
    }
    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions)
    });
    FetchRequest::default()
        .with_isolation_level(isolation as i8)
        .with_max_bytes(MAX_BYTES)
        .with_topics(topics.collect())
}

/// The whole batches of a response.
pub(crate) fn batches_of(data: PartitionData) -> Result<Vec<FetchedBatch>, BatchError> {
    each_batch(data).collect()
}

/// The same one by one.
pub(crate) fn each_batch(data: PartitionData) -> impl Iterator<Item = Result<FetchedBatch, BatchError>> {
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|aborted| (aborted.first_offset, aborted.producer_id.0)).collect();
    committed_batches(data.records.unwrap_or_default(), aborted)
}

fn out_of_range(what: &str, offset: i64) -> ClientError {
    let hint = "its records were deleted, or there are not so many; begin with --from beginning";
    ClientError::Usage(format!("{what} has no offset {offset}: {hint}"))
}
