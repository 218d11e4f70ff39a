//! How many bytes partitions have.

use std::ops::RangeInclusive;

use helix_platform::ops::reports::tier::WHOLE_SIZE_TAG;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::client::cluster::topic_name;
use crate::client::topics::TopicPartition;
use crate::mirror::lookups::{Found, Lookup};

pub(crate) struct Sizes;

impl Lookup for Sizes {
    type Request = DescribeLogDirsRequest;
    type Answer = u64;
    const VERSIONS: RangeInclusive<i16> = 1..=4;

    fn request(&self, partitions: &[TopicPartition]) -> Self::Request {
        let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|of_topic| {
            DescribableLogDirTopic::default()
                .with_topic(topic_name(&of_topic[0].0))
                .with_partitions(of_topic.iter().map(|it| it.1).collect())
        });
        DescribeLogDirsRequest::default()
            .with_topics(Some(topics.collect()))
            .with_unknown_tagged_field(WHOLE_SIZE_TAG, Default::default())
    }

    fn read(response: &DescribeLogDirsResponse, found: &mut Found<u64>) {
        for topic in response.results.iter().flat_map(|disk| &disk.topics) {
            for it in topic.partitions.iter().filter(|it| !it.is_future_key) {
                found.add(&topic.name, it.partition_index, 0, it.partition_size.try_into().ok());
            }
        }
    }
}
