//! DeleteShareGroupOffsets (key 92, KIP-932): a share group without members forgets its progress in topics.

use std::collections::BTreeSet;

use helix_broker::coordinator::groups::share::call::ShareCall;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, TopicName};

use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;
use crate::handlers::share;

pub(crate) async fn handle(
    context: &mut Context,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    delete(context, request).await.unwrap_or_else(|error| refused(&error))
}

pub(crate) fn refused(error: &ApiError) -> DeleteShareGroupOffsetsResponse {
    DeleteShareGroupOffsetsResponse::default().with_error_code(error.code).with_error_message(error.text())
}

pub(crate) fn kept(name: TopicName, error: &ApiError) -> TopicResult {
    TopicResult::default().with_topic_name(name).with_error_code(error.code).with_error_message(error.text())
}

async fn delete(
    context: &Context,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, ApiError> {
    let (image, names) =
        (context.broker().image(), request.topics.iter().map(|it| it.topic_name.to_string()).collect());
    let results = share::change(context, &request.group_id, |reply| ShareCall::Forget(names, reply)).await?;
    let deleted = results.as_ref()?.iter().map(|(key, error)| error.as_ref().map_or(Ok(&*key.topic), Err));
    let deleted = deleted.collect::<Result<BTreeSet<&str>, _>>()?;
    let missing =
        ApiError::new(ResponseError::UnknownTopicOrPartition, "the group has no offsets in this topic");
    let topics = request.topics.into_iter().map(|it| match image.topic_named(&it.topic_name) {
        Some(topic) if deleted.contains(&*topic.name) => {
            TopicResult::default().with_topic_name(it.topic_name).with_topic_id(topic.topic_id)
        }
        _ => kept(it.topic_name, &missing),
    });
    Ok(DeleteShareGroupOffsetsResponse::default().with_responses(topics.collect()))
}
