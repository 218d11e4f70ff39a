//! Looks up offsets of partitions: the first, the next, and that of a time.

use std::collections::BTreeMap;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::cluster::{Cluster, topic_name};
use super::error::{ClientError, check};
use super::retry::Retry;
use super::topics::TopicPartition;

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
                Ok(mut offsets) => {
                    offsets.retain(|_, offset| *offset >= 0);
                    return Ok(offsets);
                }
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
        let (mut found, oldest_version) =
            (Offsets::new(), if isolation == Isolation::Committed { 2 } else { 1 });
        for (node, partitions) in self.leaders(partitions).await? {
            let request = request(&partitions, time_ms).with_isolation_level(isolation as i8);
            let response = self.node(node, &request, oldest_version..=7).await?;
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let (name, index) = (topic.name.as_str(), partition.partition_index);
                    check(&format!("partition {index} of {name}"), partition.error_code, None)?;
                    found.insert((name.to_owned(), index), partition.offset);
                }
            }
        }
        Ok(found)
    }
}

fn request(partitions: &[TopicPartition], time_ms: i64) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (topic, index) in partitions {
        let wanted = ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(time_ms);
        by_topic.entry(topic).or_default().push(wanted);
    }
    let topics = by_topic.into_iter().map(|(topic, partitions)| {
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect())
}
