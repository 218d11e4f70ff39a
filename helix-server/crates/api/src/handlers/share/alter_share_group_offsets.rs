//! AlterShareGroupOffsets (key 91, KIP-932): sets the start offsets of a share group without members.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_broker::coordinator::groups::committed::{CommitOffsets, NewOffset, OffsetKey};
use helix_broker::coordinator::groups::share::call::ShareCall;
use helix_platform::ops::reports::share_offsets::reset_mark;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult,
    AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;
use crate::handlers::share;

pub(crate) async fn handle(
    context: &mut Context,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let (image, mut offsets) = (context.broker().image(), BTreeMap::new());
    let results = Vec::from_iter(request.topics.iter().map(|topic| {
        let name = Arc::from(topic.topic_name.as_str());
        let result = result(topic, |it| {
            new_offset(&image, &name, it).map(|new| offsets.insert(new.key.clone(), new)).err()
        });
        result.with_topic_id(image.topic_named(&name).map(|it| it.topic_id).unwrap_or_default())
    }));
    match reset(context, &request.group_id, offsets.into_values().collect()).await {
        Ok(()) => AlterShareGroupOffsetsResponse::default().with_responses(results),
        Err(error) => refused(&error),
    }
}

pub(crate) fn refused(error: &ApiError) -> AlterShareGroupOffsetsResponse {
    AlterShareGroupOffsetsResponse::default().with_error_code(error.code).with_error_message(error.text())
}

pub(crate) fn result(topic: &Topic, mut error_of: impl FnMut(&Partition) -> Option<ApiError>) -> TopicResult {
    let partitions = topic.partitions.iter().map(|it| {
        let result = error_of(it).map(|error| {
            PartitionResult::default().with_error_code(error.code).with_error_message(error.text())
        });
        result.unwrap_or_default().with_partition_index(it.partition_index)
    });
    TopicResult::default().with_topic_name(topic.topic_name.clone()).with_partitions(partitions.collect())
}

fn new_offset(image: &ClusterImage, topic: &Arc<str>, asked: &Partition) -> Result<NewOffset, ApiError> {
    let all = image.topic_named(topic).map_or(&[][..], |it| &it.partitions);
    let found = all.get(asked.partition_index as usize);
    let group = found.ok_or_else(|| share::explained(ResponseError::UnknownTopicOrPartition))?.group;
    share::refuse_faults([(asked.start_offset < 0, "the start offset must not be negative")])?;
    let key = OffsetKey { topic: Arc::clone(topic), partition: asked.partition_index };
    Ok(NewOffset {
        key,
        offset: asked.start_offset,
        leader_epoch: -1,
        metadata: reset_mark(all.len()),
        incarnation: Some(group),
        copy: None,
    })
}

async fn reset(context: &Context, group: &str, offsets: Vec<NewOffset>) -> Result<(), ApiError> {
    if offsets.is_empty() {
        return share::check(group, ResponseError::InvalidGroupId);
    }
    let call = CommitOffsets {
        group: group.to_owned(),
        generation: -1,
        member: String::new(),
        instance: None,
        retention_ms: None,
        offsets,
        transaction: None,
    };
    let results = share::change(context, group, |reply| ShareCall::Reset(call, reply)).await?;
    results.iter().find_map(|(_, error)| error.as_ref()).map_or(Ok(()), |error| Err(error.into()))
}
