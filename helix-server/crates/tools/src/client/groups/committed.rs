//! The offsets that a group has committed.

use helix_platform::ops::reports::transactions::HOLDER_TAG;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::cluster::{Cluster, text, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::records::offsets::Offsets;
use crate::client::topics::TopicPartition;

/// Reads the offsets of all partitions for which the group has one.
pub(crate) async fn read(cluster: &mut Cluster, group: &str) -> Result<Offsets, ClientError> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let code = |response: &OffsetFetchResponse| response.error_code;
    let response = cluster.group(group, &request, 2..=7, code).await?;
    check(&format!("group {group}"), response.error_code, None)?;
    let mut offsets = Offsets::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            check(&format!("group {group}"), partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                let key = (topic.name.as_str().to_owned(), partition.partition_index);
                offsets.insert(key, partition.committed_offset);
            }
        }
    }
    Ok(offsets)
}

/// Commits offsets as the member with this id and generation, or for a group without members.
pub(crate) async fn write(
    cluster: &mut Cluster,
    group: &str,
    member: Option<(&StrBytes, i32)>,
    offsets: &Offsets,
) -> Result<(), ClientError> {
    let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
    for ((topic, index), offset) in offsets {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(*index)
            .with_committed_offset(*offset);
        match topics.last_mut().filter(|last| last.name.as_str() == topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(
                OffsetCommitRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(vec![partition]),
            ),
        }
    }
    let mut request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(topics);
    if let Some((id, generation)) = member {
        request = request.with_member_id(id.clone()).with_generation_id_or_member_epoch(generation);
    }
    let code = |response: &OffsetCommitResponse| {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.next().map_or(0, |first| first.error_code)
    };
    let response = cluster.group(group, &request, 2..=8, code).await?;
    for topic in &response.topics {
        for partition in &topic.partitions {
            let what = format!("partition {} of {}", partition.partition_index, topic.name.as_str());
            check(&what, partition.error_code, None)?;
        }
    }
    Ok(())
}

/// The partitions whose offsets an open transaction holds, each with its producer id if the broker tells it.
pub(crate) async fn pending(
    cluster: &mut Cluster,
    group: &str,
) -> Result<Vec<(TopicPartition, Option<i64>)>, ClientError> {
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(None)
        .with_require_stable(true)
        .with_unknown_tagged_field(HOLDER_TAG, Default::default());
    let response = cluster.group(group, &request, 7..=7, |it: &OffsetFetchResponse| it.error_code).await?;
    check(&format!("group {group}"), response.error_code, None)?;
    let mut found = Vec::new();
    for topic in &response.topics {
        for partition in
            topic.partitions.iter().filter(|it| it.error_code == ResponseError::UnstableOffsetCommit.code())
        {
            let holder =
                partition.unknown_tagged_fields.get(&HOLDER_TAG).and_then(|id| id[..].try_into().ok());
            found.push((
                (topic.name.as_str().to_owned(), partition.partition_index),
                holder.map(i64::from_be_bytes),
            ));
        }
    }
    Ok(found)
}
