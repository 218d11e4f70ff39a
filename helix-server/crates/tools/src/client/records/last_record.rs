//! Finds the last records of partitions. Markers and aborted records may follow them.

use std::collections::BTreeMap;

use helix_platform::ordered::CollectOrdered;
use helix_replication::partition::reader::last_record::{Batches, Search};
use kafka_protocol::messages::fetch_response::PartitionData;

use super::consumer::{batches_of, fetch_request};
use super::offsets::{Isolation, Offsets};
use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::topics::TopicPartition;

impl Cluster {
    /// For each partition, the offset after its last record, searched from `ends` back to `from`. The end
    /// stays if a transaction is open there, or if the user may not read the topic.
    pub(crate) async fn records_ends(
        &mut self,
        from: &Offsets,
        ends: &Offsets,
    ) -> Result<Offsets, ClientError> {
        let search =
            |(key, end): (&TopicPartition, &i64)| Some((key.clone(), Search::new(*from.get(key)?..*end)));
        let mut searches: BTreeMap<TopicPartition, Search> = ends.iter().filter_map(search).collect_map();
        let unfinished = searches.iter().filter(|(_, search)| search.wanted().is_some());
        let unfinished: Vec<TopicPartition> = unfinished.map(|(key, _)| key.clone()).collect();
        if !unfinished.is_empty() {
            let unfinished = self.readable(unfinished).await;
            for (leader, partitions) in self.leaders_now(&unfinished).await?.0 {
                self.search_on(leader, partitions, &mut searches).await?;
            }
        }
        Ok(searches.into_iter().map(|(key, search)| (key, search.records_end())).collect_map())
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
    let Ok(batches) = batches_of(data) else { return false };
    // Other partitions may have filled the response.
    let Some(next_offset) = batches.last().map(|last| last.header.next_offset()) else {
        return !search.is_probing();
    };
    let last = batches.iter().rfind(|batch| batch.has_records() && batch.header.base_offset < search.end());
    let record_end = last.map(|batch| batch.header.next_offset().min(search.end()));
    search.take(Batches { record_end, next_offset, bytes });
    search.wanted().is_some()
}
