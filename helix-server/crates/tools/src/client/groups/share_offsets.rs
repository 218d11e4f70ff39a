//! The start offsets of a share group.

use std::collections::BTreeMap;

use helix_kafka::wire::share_starts::{self, alter_code, describe_code};
use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, GroupId, OffsetFetchRequest};

use crate::client::cluster::{Cluster, text, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::records::offsets::Offsets;
use crate::client::topics::TopicPartition;

pub(crate) type Backlogs = BTreeMap<TopicPartition, Backlog>;

pub(crate) async fn read(cluster: &mut Cluster, group: &str) -> Result<Offsets, ClientError> {
    let response = cluster.group(group, &share_starts::describe(group), 0..=0, describe_code).await?;
    check(&format!("group {group}"), describe_code(&response), None)?;
    Ok(share_starts::starts(&response).collect_map())
}

/// Only Helix has them.
pub(crate) async fn backlogs(cluster: &mut Cluster, group: &str) -> Result<Backlogs, ClientError> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let response = cluster.group(group, &request, 2..=7, |it| it.error_code).await?;
    let all = response
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic.name.to_string(), it)));
    Ok(all
        .filter_map(|(topic, it)| Some(((topic, it.partition_index), Backlog::parse(it.metadata.as_ref()?)?)))
        .collect_map())
}

pub(crate) async fn write(cluster: &mut Cluster, group: &str, starts: &Offsets) -> Result<(), ClientError> {
    let starts =
        Vec::from_iter(starts.iter().map(|((topic, number), start)| (topic.as_str(), *number, *start)));
    let response = cluster.group(group, &share_starts::alter(group, &starts), 0..=0, alter_code).await?;
    check(&format!("group {group}"), alter_code(&response), response.error_message.as_ref())
}

pub(crate) async fn delete(cluster: &mut Cluster, group: &str, topic: &str) -> Result<(), ClientError> {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic))];
    let request =
        DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group))).with_topics(topics);
    let response = cluster.group(group, &request, 0..=0, |it| it.error_code).await?;
    check(&format!("group {group}"), response.error_code, response.error_message.as_ref())?;
    response
        .responses
        .iter()
        .try_for_each(|it| check(&format!("topic {topic}"), it.error_code, it.error_message.as_ref()))
}
