//! ShareGroupHeartbeat (key 76, KIP-932): a member joins, leaves, and learns its partitions.

use std::sync::Arc;

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::consumer::call::{ConsumerHeartbeat, JOINS, LEAVES};
use helix_broker::coordinator::groups::consumer::member::by_topic;
use helix_broker::coordinator::groups::share::call::ShareCall;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::handlers::context::Context;
use crate::handlers::groups::consumer_group_heartbeat::{MAX_TEXT_BYTES, sight};
use crate::handlers::response::errors::ApiError;
use crate::handlers::share;

pub(crate) async fn handle(
    context: &mut Context,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    beat(context, request).await.unwrap_or_else(|error| refused(&error))
}

pub(crate) fn refused(error: &ApiError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default().with_error_code(error.code).with_error_message(error.text())
}

async fn beat(
    context: &mut Context,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ApiError> {
    check(&request, context)?;
    let call = Box::new(call(request, context));
    context.release_request();
    let (group, member) = (call.group.clone(), call.member.clone());
    let call = |reply| GroupCall::Share(group.clone(), ShareCall::Heartbeat(call, reply));
    let beat = context.groups().call(&group, call).await?.map_err(|error| ApiError::from(&error))?;
    let topic = |(id, numbers)| TopicPartitions::default().with_topic_id(id).with_partitions(numbers);
    let topics = beat.partitions.map(|all| by_topic(&all).into_iter().map(topic).collect());
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(member.into()))
        .with_member_epoch(beat.epoch)
        .with_heartbeat_interval_ms(i32::try_from(beat.interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(topics.map(|all| Assignment::default().with_topic_partitions(all))))
}

fn check(request: &ShareGroupHeartbeatRequest, context: &Context) -> Result<(), ApiError> {
    share::check(&request.group_id, ResponseError::InvalidRequest)?;
    let (rack, has_no_topics) =
        (request.rack_id.as_deref(), request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty));
    let texts = [rack.unwrap_or_default(), &request.member_id, &context.session.client_id];
    share::refuse_faults([
        (request.member_id.is_empty(), "the member id must not be empty"),
        (rack == Some(""), "client.rack must be null or not empty"),
        (texts.iter().any(|text| text.len() > MAX_TEXT_BYTES), "an id is too long"),
        (
            request.subscribed_topic_names.iter().flatten().any(|name| name.len() > MAX_TEXT_BYTES),
            "the name of a topic is too long",
        ),
        (request.member_epoch == JOINS && has_no_topics, "a member that joins must send topics"),
        (request.member_epoch < LEAVES, "the member's epoch must be at least -1"),
    ])
}

fn call(request: ShareGroupHeartbeatRequest, context: &Context) -> ConsumerHeartbeat {
    let topics =
        request.subscribed_topic_names.map(|names| Arc::new(names.iter().map(|it| it.to_string()).collect()));
    ConsumerHeartbeat {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        instance: None,
        rack: request.rack_id.map(|it| it.to_string()),
        client_id: context.session.client_id.clone(),
        client_host: context.session.host.clone(),
        rebalance_timeout_ms: topics.as_ref().map(|_| 0),
        topics,
        assignor: None,
        pattern: None,
        matched: None,
        // So it never has to give a partition up first.
        owned: Some(Default::default()),
        sight: sight(context),
    }
}
