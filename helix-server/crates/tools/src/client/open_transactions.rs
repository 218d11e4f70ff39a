//! Transactions as the leaders of partitions see them.

use std::collections::BTreeMap;

use helix_broker::coordinator::transactions::fate::Fate;
use helix_platform::ops::reports::transactions::{FATE_TAG, ONLY_OPEN_TAG};
use helix_platform::versioned;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerId, WriteTxnMarkersRequest,
};

use super::cluster::{Cluster, topic_name};
use super::error::{ClientError, check};
use super::topics::{Topic, TopicPartition};

/// A response of Apache Kafka has all producers of each partition.
const PARTITIONS_PER_REQUEST: usize = 500;

/// A transaction that is open in a partition.
#[derive(Debug, Clone)]
pub(crate) struct Open {
    pub(crate) partition: TopicPartition,
    pub(crate) start_offset: i64,
    pub(crate) producer_id: i64,
    /// The timestamp of its last record, if that has one.
    pub(crate) last_written_ms: Option<i64>,
    /// What the coordinators have told the leader, if it was to ask them and all have responded.
    pub(crate) fate: Option<Fate>,
    leader: i32,
    producer_epoch: i16,
    coordinator_epoch: i32,
}

impl Open {
    pub(crate) fn is(&self, other: &Self) -> bool {
        (&self.partition, self.start_offset) == (&other.partition, other.start_offset)
    }
}

/// What leaders have said.
#[derive(Debug, Default)]
pub(crate) struct Search {
    pub(crate) open: Vec<Open>,
    /// Why partitions are missing: once for each node, and for each error code.
    pub(crate) errors: Vec<ClientError>,
}

impl Search {
    fn refused(&mut self, topic: &str, number: i32, code: i16) {
        if !self.errors.iter().any(|error| error.kafka_error().is_some_and(|known| known.code() == code)) {
            self.errors.push(ClientError::refused(&format!("partition {number} of {topic}"), code, None));
        }
    }

    fn take(&mut self, leader: i32, response: &DescribeProducersResponse) {
        for topic in &response.topics {
            for partition in &topic.partitions {
                if partition.error_code != 0 {
                    self.refused(&topic.name, partition.partition_index, partition.error_code);
                }
                let open = partition.active_producers.iter().filter(|one| one.current_txn_start_offset >= 0);
                self.open.extend(open.map(|one| Open {
                    partition: (topic.name.to_string(), partition.partition_index),
                    start_offset: one.current_txn_start_offset,
                    producer_id: one.producer_id.0,
                    last_written_ms: Some(one.last_timestamp).filter(|time_ms| *time_ms >= 0),
                    fate: one.unknown_tagged_fields.get(&FATE_TAG).and_then(|it| versioned::decode(it).ok()),
                    leader,
                    producer_epoch: i16::try_from(one.producer_epoch).unwrap_or(-1),
                    coordinator_epoch: one.coordinator_epoch.max(0),
                }));
            }
        }
    }
}

fn request(partitions: &[(&str, i32)], wants_fates: bool) -> DescribeProducersRequest {
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|of_topic| {
        let numbers = of_topic.iter().map(|(_, number)| *number).collect();
        TopicRequest::default().with_name(topic_name(of_topic[0].0)).with_partition_indexes(numbers)
    });
    let mut request = DescribeProducersRequest::default().with_topics(topics.collect());
    request.unknown_tagged_fields.insert(ONLY_OPEN_TAG, bytes::Bytes::new());
    request.unknown_tagged_fields.extend(wants_fates.then(|| (FATE_TAG, bytes::Bytes::new())));
    request
}

impl Cluster {
    /// What is open in the wanted partitions of these topics. It waits for no leader.
    pub(crate) async fn open_transactions(
        &mut self,
        topics: &[Topic],
        is_wanted: impl Fn(&str, i32) -> bool,
    ) -> Search {
        self.search_open(topics, is_wanted, false).await
    }

    /// The same with fates, for which the leaders ask all coordinators.
    pub(crate) async fn open_with_fates(
        &mut self,
        topics: &[Topic],
        is_wanted: impl Fn(&str, i32) -> bool,
    ) -> Search {
        self.search_open(topics, is_wanted, true).await
    }

    async fn search_open(
        &mut self,
        topics: &[Topic],
        is_wanted: impl Fn(&str, i32) -> bool,
        wants_fates: bool,
    ) -> Search {
        let (mut search, mut unasked) = (Search::default(), BTreeMap::<i32, Vec<(&str, i32)>>::new());
        for topic in topics {
            for partition in topic.partitions.iter().filter(|one| is_wanted(&topic.name, one.index)) {
                match partition.leader {
                    Some(leader) => unasked.entry(leader).or_default().push((&topic.name, partition.index)),
                    None => {
                        search.refused(
                            &topic.name,
                            partition.index,
                            ResponseError::LeaderNotAvailable.code(),
                        );
                    }
                }
            }
        }
        while !unasked.is_empty() {
            let requests = unasked.iter_mut().map(|(leader, partitions)| {
                let next = partitions.split_off(partitions.len().saturating_sub(PARTITIONS_PER_REQUEST));
                (*leader, request(&next, wants_fates))
            });
            for (leader, response) in self.each(requests.collect(), 0..=0).await {
                match response {
                    Ok(response) => search.take(leader, &response),
                    Err(error) => {
                        search.errors.push(error);
                        unasked.remove(&leader);
                    }
                }
            }
            unasked.retain(|_, partitions| !partitions.is_empty());
        }
        search
    }

    /// Asks the leader to write a marker that ends the transaction in this partition alone.
    pub(crate) async fn write_marker(&mut self, open: &Open, is_commit: bool) -> Result<(), ClientError> {
        let (name, number) = &open.partition;
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![*number]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(ProducerId(open.producer_id))
            .with_producer_epoch(open.producer_epoch)
            .with_coordinator_epoch(open.coordinator_epoch)
            .with_transaction_result(is_commit)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response = self.node(open.leader, &request, 1..=1).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|one| check(&format!("partition {number} of {name}"), one.error_code, None))
    }
}
