//! The requests that read and set the start offsets of a share group.

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Group;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, GroupId, TopicName,
};

pub fn describe(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = Group::default().with_group_id(GroupId(group.to_owned().into())).with_topics(None);
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

/// The first error, or 0.
pub fn describe_code(response: &DescribeShareGroupOffsetsResponse) -> i16 {
    let partitions = response.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    response
        .groups
        .iter()
        .map(|it| it.error_code)
        .chain(partitions.map(|it| it.error_code))
        .find(|code| *code != 0)
        .unwrap_or(0)
}

pub fn starts(response: &DescribeShareGroupOffsetsResponse) -> impl Iterator<Item = ((String, i32), i64)> {
    response.groups.iter().flat_map(|it| &it.topics).flat_map(|topic| {
        let known = topic.partitions.iter().filter(|it| it.start_offset >= 0);
        known.map(|it| ((topic.topic_name.to_string(), it.partition_index), it.start_offset))
    })
}

/// `starts` has topics, partitions and offsets, in order.
pub fn alter(group: &str, starts: &[(&str, i32, i64)]) -> AlterShareGroupOffsetsRequest {
    let topics = starts.chunk_by(|one, other| one.0 == other.0).map(|same| {
        let partitions = same.iter().map(|(_, number, start)| {
            Partition::default().with_partition_index(*number).with_start_offset(*start)
        });
        Topic::default()
            .with_topic_name(TopicName(same[0].0.to_owned().into()))
            .with_partitions(partitions.collect())
    });
    AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_topics(topics.collect())
}

/// The first error, or 0.
pub fn alter_code(response: &AlterShareGroupOffsetsResponse) -> i16 {
    let mut codes = response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
    codes.find(|code| *code != 0).unwrap_or(response.error_code)
}
