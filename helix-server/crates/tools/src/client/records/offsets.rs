//! Looks up offsets of partitions: the first, the next, and that of a time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse};

use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::retry::Retry;
use crate::client::topics::TopicPartition;

/// Stands for the end of a partition in place of a time.
pub(crate) const LATEST: i64 = -1;
/// Stands for the beginning of a partition in place of a time.
pub(crate) const EARLIEST: i64 = -2;

/// An offset for each partition.
pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// Which records of transactions a reader gets, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

impl Cluster {
    /// The first offset whose record is from `time_ms` or later, for each partition that has one.
    pub(crate) async fn offsets_at(
        &mut self,
        partitions: &[TopicPartition],
        time_ms: i64,
    ) -> Result<Offsets, ClientError> {
        self.list_offsets(partitions, time_ms, Isolation::Uncommitted).await
    }

    /// The same for a reader with this isolation.
    pub(crate) async fn list_offsets(
        &mut self,
        partitions: &[TopicPartition],
        time_ms: i64,
        isolation: Isolation,
    ) -> Result<Offsets, ClientError> {
        let mut retry = Retry::new();
        loop {
            match self.try_offsets_at(partitions, time_ms, isolation).await {
                Ok(offsets) => return Ok(offsets),
                Err(error) => {
                    let is_retriable = error.is_retriable_if_idempotent();
                    retry.after(error, is_retriable).await?;
                }
            }
        }
    }

    async fn try_offsets_at(
        &mut self,
        partitions: &[TopicPartition],
        time_ms: i64,
        isolation: Isolation,
    ) -> Result<Offsets, ClientError> {
        let mut found = Offsets::new();
        for (node, partitions) in self.leaders(partitions).await? {
            let request = request(&partitions, time_ms, isolation);
            take(&self.node(node, &request, versions(isolation)).await?, &mut found)?;
        }
        Ok(found)
    }

    /// The offsets that leaders give promptly, and why the others are missing.
    pub(crate) async fn offsets_now(
        &mut self,
        partitions: &[TopicPartition],
        time_ms: i64,
        isolation: Isolation,
    ) -> (Offsets, Vec<ClientError>) {
        let (mut found, mut wanted, mut retry) = (Offsets::new(), partitions.to_vec(), Retry::brief());
        loop {
            let (by_leader, without) = match self.leaders_now(&wanted).await {
                Ok(leaders) => leaders,
                Err(error) => return (found, vec![error]),
            };
            let requests = by_leader.iter().map(|(node, led)| (*node, request(led, time_ms, isolation)));
            let responses = self.each(requests.collect(), versions(isolation)).await.into_iter();
            let taken = responses.map(|(_, response)| take(&response?, &mut found));
            let mut errors: Vec<ClientError> = taken.filter_map(Result::err).collect();
            if retry.is_over() || !errors.iter().any(ClientError::is_retriable) {
                if !without.is_empty() {
                    errors.push(self.without_leader(&without).await);
                }
                return (found, errors);
            }
            wanted.retain(|partition| !found.contains_key(partition));
            retry.pause().await;
        }
    }
}

fn versions(isolation: Isolation) -> RangeInclusive<i16> {
    if isolation == Isolation::Committed { 2..=7 } else { 1..=7 }
}

/// Takes all offsets of a response. Fails if a partition has an error.
fn take(response: &ListOffsetsResponse, found: &mut Offsets) -> Result<(), ClientError> {
    let mut outcome = Ok(());
    for topic in &response.topics {
        for partition in &topic.partitions {
            let (name, index) = (topic.name.as_str(), partition.partition_index);
            if partition.error_code != 0 {
                outcome = check(&format!("partition {index} of {name}"), partition.error_code, None);
            } else if partition.offset >= 0 {
                found.insert((name.to_owned(), index), partition.offset);
            }
        }
    }
    outcome
}

pub(crate) fn request(
    partitions: &[TopicPartition],
    time_ms: i64,
    isolation: Isolation,
) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (topic, index) in partitions {
        let wanted = ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(time_ms);
        by_topic.entry(topic).or_default().push(wanted);
    }
    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    });
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation as i8)
        .with_topics(topics.collect())
}
