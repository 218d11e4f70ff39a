//! ConsumerGroupHeartbeat (key 68, KIP-848): a member joins, leaves, and learns its partitions.

use std::sync::Arc;

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::consumer::call::{
    Beat, ConsumerHeartbeat, JOINS, Matched, Matching, PAUSES, Sight,
};
use helix_broker::coordinator::groups::consumer::member::{MAX_LISTED, Pattern, by_topic};
use helix_kafka::pattern::{Alphabet, Expression};
use helix_platform::config::group::assignment::Assignor;
use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::rights::Rights;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// First version whose clients choose their own member id (KIP-1082).
const OWN_ID_FROM: i16 = 1;
/// The longest text in a record, less the room that a classic group needs.
pub(crate) const MAX_TEXT_BYTES: usize = i16::MAX as usize - 40;

pub(crate) async fn handle(
    context: &mut Context,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    beat(context, request).await.unwrap_or_else(|error| refused(&error))
}

pub(crate) fn refused(error: &ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default().with_error_code(error.code).with_error_message(error.text())
}

async fn beat(
    context: &mut Context,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
    check(&request, context).map_err(|reason| ApiError::new(ResponseError::InvalidRequest, reason))?;
    let mut call = call(request, context)?;
    context.release_request();
    call.matched = match_new_pattern(&call, context).await?.map(Box::new);
    let (group, member) = (call.group.clone(), call.member.clone());
    let answer = context.groups().call(&group, |reply| GroupCall::ConsumerHeartbeat(call, reply)).await;

    Ok(shape(answer?.map_err(|error| ApiError::from(&error))?, member))
}

fn check(request: &ConsumerGroupHeartbeatRequest, context: &Context) -> Result<(), &'static str> {
    let (joins, optional) = (request.member_epoch == JOINS, [&request.instance_id, &request.rack_id]);
    let texts = optional.into_iter().chain([&request.subscribed_topic_regex]).flatten().map(StrBytes::as_str);
    let texts = texts.chain(request.subscribed_topic_names.iter().flatten().map(|name| name.as_str()));
    let mut texts = texts.chain([request.group_id.as_str(), &request.member_id, &context.session.client_id]);
    let owned: usize = request.topic_partitions.iter().flatten().map(|it| it.partitions.len()).sum();
    let faults = [
        (
            request.member_id.is_empty() && (!joins || context.version >= OWN_ID_FROM),
            "the member id must not be empty",
        ),
        (request.group_id.trim().is_empty(), "the group id must not be empty: set group.id"),
        (
            optional.into_iter().flatten().any(|text| text.is_empty()),
            "group.instance.id and client.rack must be null or not empty",
        ),
        (texts.any(|text| text.len() > MAX_TEXT_BYTES), "an id, a topic or the pattern is too long"),
        (joins && request.rebalance_timeout_ms < 0, "a member that joins must send its rebalance timeout"),
        (
            joins && request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()),
            "a member that joins must send an empty list of partitions",
        ),
        (
            joins && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none(),
            "a member that joins must send topics or a pattern",
        ),
        (
            request.member_epoch == PAUSES && request.instance_id.is_none(),
            "only a static member can leave and keep its place",
        ),
        (owned > MAX_LISTED, "a member can have at most 500,000 partitions"),
        (request.member_epoch < PAUSES, "the member's epoch must be at least -2"),
    ];
    faults.into_iter().find(|(is_faulty, _)| *is_faulty).map_or(Ok(()), |(_, reason)| Err(reason))
}

fn call(request: ConsumerGroupHeartbeatRequest, context: &Context) -> Result<ConsumerHeartbeat, ApiError> {
    let text = |text: StrBytes| text.to_string();
    let owned = request.topic_partitions.map(|topics| {
        topics
            .into_iter()
            .flat_map(|it| it.partitions.into_iter().map(move |number| (it.topic_id, number)))
            .collect()
    });
    Ok(ConsumerHeartbeat {
        group: request.group_id.to_string(),
        member: match request.member_id.as_str() {
            "" => context.broker().env().random_uuid().to_string(),
            id => id.to_owned(),
        },
        epoch: request.member_epoch,
        instance: request.instance_id.map(text),
        rack: request.rack_id.map(text),
        client_id: context.session.client_id.clone(),
        client_host: context.session.host.clone(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms >= 0),
        topics: request
            .subscribed_topic_names
            .map(|names| Arc::new(names.iter().map(|name| name.to_string()).collect())),
        assignor: request.server_assignor.map(|name| assignor(&name, context)).transpose()?,
        pattern: request
            .subscribed_topic_regex
            .map(|text| Pattern { text: text.to_string(), principal: context.session.principal.to_string() }),
        matched: None,
        owned,
        sight: sight(context),
    })
}

fn assignor(name: &str, context: &Context) -> Result<Assignor, ApiError> {
    let assignors = &context.broker().config().group_consumer_assignors;
    assignors.find(name).ok_or_else(|| {
        ApiError::new(
            ResponseError::UnsupportedAssignor,
            format!("set group.remote.assignor to {}", assignors.names().join(" or ")),
        )
    })
}

/// Compiles and matches a pattern that the group does not have yet.
async fn match_new_pattern(call: &ConsumerHeartbeat, context: &Context) -> Result<Option<Matched>, ApiError> {
    let Some(pattern) = call.pattern.clone().filter(|it| !it.text.is_empty() && call.epoch >= JOINS) else {
        return Ok(None);
    };
    let group = call.group.clone();
    let is_known = context
        .groups()
        .call(&group, |reply| GroupCall::HasPattern(group.clone(), pattern.clone(), reply))
        .await;
    if is_known? {
        return Ok(None);
    }
    let expression = Arc::new(Expression::new(&pattern.text, Alphabet::Ascii));
    let matching = Matching {
        group,
        pattern,
        expression,
        sight: call.sight.clone(),
        image: context.broker().image(),
        earlier: None,
    };
    match context.services.matcher.topics(matching, call.bytes()).await {
        Matched { topics: Err(error), .. } => Err(ApiError::new(error.into(), error.to_string())),
        matched => Ok(Some(matched)),
    }
}

pub(crate) fn sight(context: &Context) -> Sight {
    let metadata_index = context.broker().metadata_index();
    let rights = Rights::of(&context.services.broker, &context.session);
    let grounds = rights.as_ref().map(|rights| Arc::new(rights.grounds()));
    let sees = move |topic: &str| {
        rights.as_ref().is_none_or(|it| it.sees(Operation::Describe, ResourceKind::Topic, topic))
    };
    Sight { metadata_index, grounds, sees: Arc::new(sees) }
}

fn shape(beat: Beat, member: String) -> ConsumerGroupHeartbeatResponse {
    let assignment = beat.partitions.map(|partitions| {
        let topic = |(id, numbers)| TopicPartitions::default().with_topic_id(id).with_partitions(numbers);
        Assignment::default().with_topic_partitions(by_topic(&partitions).into_iter().map(topic).collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(member.into()))
        .with_member_epoch(beat.epoch)
        .with_heartbeat_interval_ms(i32::try_from(beat.interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(assignment)
}
