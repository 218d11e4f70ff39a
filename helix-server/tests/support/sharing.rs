//! The requests of the members of a share group.

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Described;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, GroupId, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, TopicName,
};
use uuid::Uuid;

pub(crate) const GROUP: &str = "workers";
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;

pub(crate) fn group() -> GroupId {
    GroupId(GROUP.into())
}

pub(crate) fn heartbeat(member: &str, epoch: i32, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id(member.to_owned().into())
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![TopicName(topic.to_owned().into())]))
}

pub(crate) fn starts() -> DescribeShareGroupOffsetsRequest {
    DescribeShareGroupOffsetsRequest::default()
        .with_groups(vec![Described::default().with_group_id(group()).with_topics(None)])
}

/// A share session with one partition.
pub(crate) struct Session {
    pub(crate) member: String,
    pub(crate) topic_id: Uuid,
    partition: i32,
    pub(crate) epoch: i32,
}

impl Session {
    pub(crate) fn new(member: &str, topic_id: Uuid, partition: i32) -> Self {
        Self { member: member.to_owned(), topic_id, partition, epoch: 0 }
    }

    pub(crate) fn fetch(&mut self, acknowledged: &[(i64, i8)], max_records: i32) -> ShareFetchRequest {
        let batch = |&(offset, kind): &_| {
            AcknowledgementBatch::default()
                .with_first_offset(offset)
                .with_last_offset(offset)
                .with_acknowledge_types(vec![kind])
        };
        let partition = FetchPartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(acknowledged.iter().map(batch).collect());
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.member.clone().into()))
            .with_share_session_epoch(self.epoch - 1)
            .with_max_records(max_records)
            .with_max_bytes(max_records.min(1) << 20)
            .with_max_wait_ms(max_records.min(1) * 200)
            .with_topics(vec![
                FetchTopic::default().with_topic_id(self.topic_id).with_partitions(vec![partition]),
            ])
    }
}

/// Adds the fields of version 2. A request without limits may renew.
pub(crate) fn second_version(request: ShareFetchRequest, is_exact: bool) -> ShareFetchRequest {
    let renews = request.max_records == 0;
    request.with_share_acquire_mode(is_exact.into()).with_is_renew_ack(renews)
}

/// The acquired offsets with their delivery counts, or the first error.
pub(crate) fn outcome(response: &ShareFetchResponse) -> Result<Vec<(i64, i16)>, i16> {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let codes = partitions.clone().flat_map(|it| [it.acknowledge_error_code, it.error_code]);
    let acquired = partitions
        .flat_map(|it| &it.acquired_records)
        .flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)));
    codes.chain([response.error_code]).find(|code| *code != 0).map_or(Ok(acquired.collect()), Err)
}
