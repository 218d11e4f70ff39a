//! What leaders are asked about many partitions at once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use helix_kafka::wire::guard::responses::Guarded;
use helix_platform::ops::reports::mirror_fields::{MirrorReport, tag_value, tagged};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use kafka_protocol::protocol::Request;

use super::link::{Link, Side};
use super::site::Site;
use super::topics::listing::Listing;
use crate::client::cluster::topic_name;
use crate::client::records::offsets::{self, EARLIEST, Isolation, LATEST};
use crate::client::topics::{ByLeader, TopicPartition};

pub(crate) struct Found<T> {
    side: Side,
    all: BTreeMap<TopicPartition, Result<T, String>>,
}

impl<T> Found<T> {
    const fn new(side: Side) -> Self {
        Self { side, all: BTreeMap::new() }
    }

    pub(crate) fn of(&self, partition: &TopicPartition) -> Result<&T, String> {
        let found = self
            .all
            .get(partition)
            .ok_or_else(|| self.side.says("the partition has no leader at the moment"))?;
        found.as_ref().map_err(Clone::clone)
    }

    pub(crate) fn add(&mut self, topic: &str, index: i32, code: i16, value: Option<T>) {
        let outcome = self.side.check(code, None).map(|()| value).transpose();
        self.all.extend(outcome.map(|outcome| ((topic.to_owned(), index), outcome)));
    }

    fn add_listed(
        &mut self,
        response: &ListOffsetsResponse,
        read: impl Fn(&ListOffsetsPartitionResponse) -> Option<T>,
    ) {
        for topic in &response.topics {
            topic
                .partitions
                .iter()
                .for_each(|it| self.add(&topic.name, it.partition_index, it.error_code, read(it)));
        }
    }
}

pub(crate) trait Lookup {
    type Request: Guarded;
    type Answer;
    const VERSIONS: RangeInclusive<i16>;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request;

    fn read(response: &<Self::Request as Request>::Response, found: &mut Found<Self::Answer>);

    /// Asks the node that leads all of these partitions.
    async fn over(
        &self,
        link: &mut Link,
        partitions: &[TopicPartition],
    ) -> Result<Found<Self::Answer>, String> {
        let mut found = Found::new(link.side);
        if !partitions.is_empty() {
            Self::read(&link.call(&self.request(partitions), Self::VERSIONS).await?, &mut found);
        }
        Ok(found)
    }

    /// Asks the leader of each.
    async fn at(
        &self,
        site: &mut Site,
        listing: &Listing,
        partitions: &[TopicPartition],
    ) -> Found<Self::Answer> {
        let (mut found, mut led) = (Found::new(site.side), ByLeader::new());
        for (leader, partition) in partitions.iter().filter_map(|it| Some((listing.leader(it)?, it))) {
            led.entry(leader.node).or_default().push(partition.clone());
        }
        let requests = led.iter().map(|(node, partitions)| (*node, self.request(partitions))).collect_map();
        for (node, response) in site.each(requests, Self::VERSIONS).await {
            match response {
                Ok(response) => Self::read(&response, &mut found),
                Err(error) => found.all.extend(led[&node].iter().map(|it| (it.clone(), Err(error.clone())))),
            }
        }
        found
    }
}

/// An offset of each partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    LogStart,
    LastStable,
    HighWatermark,
}

impl Lookup for Bound {
    type Request = ListOffsetsRequest;
    type Answer = i64;
    const VERSIONS: RangeInclusive<i16> = 6..=7;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request {
        let isolation = if *self == Self::LastStable { Isolation::Committed } else { Isolation::Uncommitted };
        offsets::request(partitions, if *self == Self::LogStart { EARLIEST } else { LATEST }, isolation)
    }

    fn read(response: &ListOffsetsResponse, found: &mut Found<i64>) {
        found.add_listed(response, |it| (it.offset >= 0).then_some(it.offset));
    }
}

/// The first offset from this time on, or -1.
pub(crate) struct ByTime(pub(crate) i64);

impl Lookup for ByTime {
    type Request = ListOffsetsRequest;
    type Answer = i64;
    const VERSIONS: RangeInclusive<i16> = 6..=7;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request {
        offsets::request(partitions, self.0, Isolation::Uncommitted)
    }

    fn read(response: &ListOffsetsResponse, found: &mut Found<i64>) {
        found.add_listed(response, |it| Some(it.offset));
    }
}

/// The state of each mirror. A deposed leader may tell an older one.
pub(crate) struct Reports;

impl Lookup for Reports {
    type Request = ListOffsetsRequest;
    type Answer = MirrorReport;
    const VERSIONS: RangeInclusive<i16> = 6..=7;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request {
        Bound::LogStart.request(partitions).with_unknown_tagged_fields(tagged(&()))
    }

    fn read(response: &ListOffsetsResponse, found: &mut Found<MirrorReport>) {
        found.add_listed(response, |it| tag_value(&it.unknown_tagged_fields));
    }
}

/// Where an epoch ends. Each partition has the epoch of its leader, and then that epoch.
pub(crate) struct EpochEnds(pub(crate) BTreeMap<TopicPartition, (i32, i32)>);

impl EpochEnds {
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        // An outdated leader has not heard of the epoch, which would look like a truncation.
        let current = self.0.iter().filter(|(_, (leader_epoch, epoch))| leader_epoch >= epoch);
        current.map(|(partition, _)| partition.clone()).collect()
    }
}

impl Lookup for EpochEnds {
    type Request = OffsetForLeaderEpochRequest;
    /// The last epoch up to the requested one, and its end.
    type Answer = (i32, i64);
    const VERSIONS: RangeInclusive<i16> = 3..=4;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request {
        let partition = |key: &TopicPartition| {
            let (current, epoch) = self.0[key];
            OffsetForLeaderPartition::default()
                .with_partition(key.1)
                .with_current_leader_epoch(current)
                .with_leader_epoch(epoch)
        };
        let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|of_topic| {
            OffsetForLeaderTopic::default()
                .with_topic(topic_name(&of_topic[0].0))
                .with_partitions(of_topic.iter().map(partition).collect())
        });
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect())
    }

    fn read(response: &OffsetForLeaderEpochResponse, found: &mut Found<Self::Answer>) {
        for topic in &response.topics {
            for it in &topic.partitions {
                found.add(&topic.topic, it.partition, it.error_code, Some((it.leader_epoch, it.end_offset)));
            }
        }
    }
}
