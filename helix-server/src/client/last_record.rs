//! Finds the last records of partitions. Markers and aborted records may follow them.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

use super::cluster::{Cluster, topic_name};
use super::consumer::{fetch_request, records_of};
use super::error::ClientError;
use super::offsets::{Isolation, Offsets};
use super::topics::TopicPartition;
use crate::partition::last_record::{Batches, Search};

/// The right to read, among a topic's authorized operations.
const READ_BIT: i32 = 1 << 3;

impl Cluster {
    /// For each partition, the offset after its last record, searched from `ends` back to `from`. The end stays
    /// if a transaction is open there, or if the user may not read the topic.
    pub(crate) async fn records_ends(
        &mut self,
        from: &Offsets,
        ends: &Offsets,
    ) -> Result<Offsets, ClientError> {
        let search =
            |(key, end): (&TopicPartition, &i64)| Some((key.clone(), Search::new(*from.get(key)?..*end)));
        let mut searches: BTreeMap<TopicPartition, Search> = ends.iter().filter_map(search).collect();
        let unfinished = searches.iter().filter(|(_, search)| search.wanted().is_some());
        let unfinished: Vec<TopicPartition> = unfinished.map(|(key, _)| key.clone()).collect();
        let unfinished = self.readable(unfinished).await;
        if !unfinished.is_empty() {
            for (leader, partitions) in self.leaders(&unfinished).await? {
                self.search_on(leader, partitions, &mut searches).await?;
            }
        }
        Ok(searches.into_iter().map(|(key, search)| (key, search.records_end())).collect())
    }

    /// Leaves out what the user may not read. Brokers would log each attempt as denied.
    async fn readable(&mut self, mut partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        let names: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        let topics =
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        // Brokers without these versions refuse the read instead.
        let topics = self.any(&request, 8..=9).await.map(|response| response.topics).unwrap_or_default();
        let denied = topics.iter().filter(|topic| topic.topic_authorized_operations & READ_BIT == 0);
        let denied: BTreeSet<&str> = denied.filter_map(|topic| Some(topic.name.as_ref()?.as_str())).collect();
        partitions.retain(|(topic, _)| !denied.contains(topic.as_str()));
        partitions
    }

    async fn search_on(
        &mut self,
        leader: i32,
        mut partitions: Vec<TopicPartition>,
        searches: &mut BTreeMap<TopicPartition, Search>,
    ) -> Result<(), ClientError> {
        while !partitions.is_empty() {
            let reads = partitions.iter().filter_map(|key| Some((key, searches.get(key)?.wanted()?)));
            let response = self.node(leader, &fetch_request(reads, Isolation::Committed), 4..=11).await?;
            partitions.clear();
            let mut has_batches = false;
            for topic in response.responses {
                for data in topic.partitions {
                    let key = (topic.topic.to_string(), data.partition_index);
                    has_batches |= data.records.as_ref().is_some_and(|batches| !batches.is_empty());
                    if searches.get_mut(&key).is_some_and(|search| goes_on(search, data)) {
                        partitions.push(key);
                    }
                }
            }
            if !has_batches {
                break;
            }
        }
        Ok(())
    }
}

/// Takes the response for a partition. Returns whether its search needs another one.
fn goes_on(search: &mut Search, data: PartitionData) -> bool {
    if data.error_code != 0 || data.last_stable_offset < search.end() {
        return false;
    }
    let bytes = data.records.as_ref().map_or(0, |batches| batches.len());
    let read = records_of(data, 0);
    // Other partitions may have filled the response.
    let Some(next_offset) = read.next_offset else { return !search.is_probing() };
    if !read.errors.is_empty() {
        return false;
    }
    let last = read.records.iter().rfind(|record| record.offset < search.end());
    search.take(Batches { record_end: last.map(|record| record.offset + 1), next_offset, bytes });
    search.wanted().is_some()
}
