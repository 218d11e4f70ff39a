//! OffsetCommit (key 8): stores the offsets of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::GroupError;
use helix_broker::coordinator::groups::committed::{CommitOffsets, NewOffset, OffsetKey};
use helix_broker::coordinator::groups::share::call::ShareCall;
use helix_broker::coordinator::{CoordinatorError, GroupCoordinators};
use helix_platform::ops::reports::mirror_fields::{OffsetCopy, is_tagged, tag_value};
use helix_platform::ops::reports::share_offsets::SHARE_MARK;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use crate::handlers::audit;
use crate::handlers::context::Context;
use crate::handlers::request::topic_ids::OFFSETS_BY_ID_FROM;
use crate::handlers::response::errors;
use crate::handlers::topics::mirrors;

/// Last version in which clients set the retention of offsets.
const RETENTION_UNTIL: i16 = 4;
/// First version with a separate error for an unknown group (KIP-848).
const NOT_FOUND_FROM: i16 = 9;
/// First version with the leader epoch (KIP-320).
const LEADER_EPOCH_FROM: i16 = 6;

pub(crate) async fn handle(context: &mut Context, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let (groups, version) = (context.groups(), context.version);
    let OffsetCommitRequest { group_id, generation_id_or_member_epoch, member_id, group_instance_id, .. } =
        request;
    let retention_ms = Some(request.retention_time_ms).filter(|ms| version <= RETENTION_UNTIL && *ms >= 0);
    let image = context.image();
    let mut offsets = BTreeMap::new();
    for topic in &request.topics {
        let Some(found) = image.topic_named(&topic.name) else { continue };
        let name: Arc<str> = found.name.as_str().into();
        for partition in &topic.partitions {
            let Some(incarnation) = group_of(found, partition) else { continue };
            let new = new_offset(&name, partition, incarnation, version);
            // If a partition is named more than once, the last offset counts.
            offsets.insert(new.key.clone(), new);
        }
    }
    let call = CommitOffsets {
        group: group_id.to_string(),
        generation: generation_id_or_member_epoch,
        member: member_id.to_string(),
        instance: group_instance_id.as_ref().map(ToString::to_string),
        retention_ms,
        offsets: offsets.into_values().collect(),
        transaction: None,
    };
    let has_copies = call.offsets.iter().any(|new| new.copy.is_some());
    let codes = if call.offsets.is_empty() {
        Ok(BTreeMap::new())
    } else if has_copies && mirrors::may_copy(&context.services.broker, &context.session).is_err() {
        Err(ResponseError::ClusterAuthorizationFailed)
    } else {
        commit(groups, call, version).await
    };
    let topics = request.topics.iter().map(|topic| {
        let found = image.topic_named(&topic.name).map(|topic| (topic, Arc::from(topic.name.as_str())));
        let partitions = topic.partitions.iter().map(|partition| {
            let known = found.as_ref().filter(|(topic, _)| group_of(topic, partition).is_some());
            let code = match (known, &codes) {
                (None, _) => ResponseError::UnknownTopicOrPartition.code(),
                (Some((_, name)), Ok(codes)) => {
                    codes.get(&key(name, partition.partition_index)).copied().unwrap_or(errors::NONE)
                }
                (Some(_), Err(error)) => error.code(),
            };
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = OffsetCommitResponse::default().with_topics(topics.collect());
    if member_id.is_empty() && !has_copies {
        audit::committed_from_outside(context, &group_id, &request.topics, &response);
    }
    response
}

/// Commits the offsets and returns the error code for each.
async fn commit(
    groups: &GroupCoordinators,
    call: CommitOffsets,
    version: i16,
) -> Result<BTreeMap<OffsetKey, i16>, ResponseError> {
    let group = call.group.clone();
    let is_shared =
        call.offsets.iter().all(|it| it.copy.is_some() && it.metadata == SHARE_MARK && it.offset >= 0);
    let pending = groups.call(&group, |reply| match is_shared {
        true => GroupCall::Share(group.clone(), ShareCall::Reset(call, reply)),
        false => GroupCall::CommitOffsets(call, reply),
    });
    let limit = Duration::from_millis(groups.broker().config().offsets_commit_timeout_ms);
    // The commit may still succeed after the timeout. On this code, as in Kafka, clients look up the
    // coordinator and retry.
    let answer = tokio::time::timeout(limit, pending).await.unwrap_or(Err(CoordinatorError::NotAvailable))?;
    let code = |error: &GroupError| match error {
        GroupError::GroupIdNotFound if version < NOT_FOUND_FROM => ResponseError::IllegalGeneration.code(),
        GroupError::TopicDeleted if version >= OFFSETS_BY_ID_FROM => ResponseError::UnknownTopicId.code(),
        GroupError::NoRoom { is_final: true, .. } => ResponseError::InvalidCommitOffsetSize.code(),
        error => ResponseError::from(error).code(),
    };
    Ok(answer.into_iter().map(|(key, error)| (key, error.as_ref().map_or(errors::NONE, code))).collect_map())
}

fn key(topic: &Arc<str>, partition: i32) -> OffsetKey {
    OffsetKey { topic: Arc::clone(topic), partition }
}

/// The Raft group of a partition, if the partition exists. For a copy, it must be in the expected mirror.
fn group_of(topic: &TopicImage, partition: &OffsetCommitRequestPartition) -> Option<GroupId> {
    let tags = &partition.unknown_tagged_fields;
    let is_expected = |copy: OffsetCopy| topic.is_mirror() && copy.topic_id == topic.topic_id;
    if is_tagged(tags) && !tag_value(tags).is_some_and(is_expected) {
        return None;
    }
    let number = usize::try_from(partition.partition_index).ok()?;
    Some(topic.partitions.get(number)?.group)
}

fn new_offset(
    topic: &Arc<str>,
    partition: &OffsetCommitRequestPartition,
    incarnation: GroupId,
    version: i16,
) -> NewOffset {
    NewOffset {
        key: key(topic, partition.partition_index),
        offset: partition.committed_offset,
        leader_epoch: if version >= LEADER_EPOCH_FROM { partition.committed_leader_epoch } else { -1 },
        metadata: partition.committed_metadata.as_ref().map(ToString::to_string).unwrap_or_default(),
        incarnation: Some(incarnation),
        copy: tag_value(&partition.unknown_tagged_fields),
    }
}
