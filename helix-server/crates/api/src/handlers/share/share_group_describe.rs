//! ShareGroupDescribe (key 77, KIP-932): the members of share groups, with their partitions.

use helix_broker::coordinator::GroupCoordinators;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::consumer::call::DescribedConsumers;
use helix_broker::coordinator::groups::consumer::member::by_topic;
use helix_broker::coordinator::groups::share::call::ShareCall;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName};

use crate::handlers::access::operations;
use crate::handlers::context::Context;
use crate::handlers::response::budget::{RESPONSE_TOO_LARGE, charging, part_bytes};
use crate::handlers::response::errors::ApiError;

pub(crate) async fn handle(
    context: &mut Context,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let Context { services, version, response_budget, .. } = context;
    let allowed = operations::on_group(request.include_authorized_operations);
    let mut described = Vec::with_capacity(request.group_ids.len());
    for id in request.group_ids {
        let bytes = |it: &Result<DescribedGroup, _>| {
            it.as_ref().map_or(0, |it| part_bytes::<_, Member>(it, it.members.len(), *version))
        };
        described.push(match response_budget.hold(describe(&services.groups, &id), bytes).await {
            Some(Ok(group)) => group.with_group_id(id).with_authorized_operations(allowed),
            Some(Err(error)) => refused(id, &error),
            None => refused(id, &too_large()),
        });
        tokio::task::consume_budget().await;
    }
    ShareGroupDescribeResponse::default().with_groups(described)
}

pub(crate) fn refused(id: GroupId, error: &ApiError) -> DescribedGroup {
    DescribedGroup::default().with_group_id(id).with_error_code(error.code).with_error_message(error.text())
}

/// On this error, clients retry these groups only.
pub(super) fn too_large() -> ApiError {
    ApiError::new(ResponseError::CoordinatorLoadInProgress, RESPONSE_TOO_LARGE)
}

async fn describe(groups: &GroupCoordinators, id: &str) -> Result<DescribedGroup, ApiError> {
    if id.is_empty() {
        return Err(ApiError::new(ResponseError::InvalidGroupId, "name a group"));
    }
    let bytes = |found: &Result<DescribedConsumers, _>| found.as_ref().map_or(0, |group| group.bytes);
    let call =
        |reply| GroupCall::Share(id.to_owned(), ShareCall::Describe(charging(groups.broker(), reply, bytes)));
    let found = groups.call(id, call).await?.ok_or_else(too_large)?.into_inner();
    Ok(shape(found.map_err(|error| ApiError::from(&error))?, &groups.broker().image()))
}

fn shape(group: DescribedConsumers, image: &ClusterImage) -> DescribedGroup {
    let name = |name: &String| TopicName(name.clone().into());
    let members = group.members.into_iter().map(|(id, subscription, assignment)| {
        let topics = by_topic(assignment.held()).into_iter().filter_map(|(id, numbers)| {
            Some(
                TopicPartitions::default()
                    .with_topic_id(id)
                    .with_topic_name(name(&image.topic(id)?.name))
                    .with_partitions(numbers),
            )
        });
        Member::default()
            .with_member_id(id.to_string().into())
            .with_rack_id(subscription.rack.map(Into::into))
            .with_member_epoch(assignment.epoch)
            .with_client_id(subscription.client_id.into())
            .with_client_host(subscription.client_host.into())
            .with_subscribed_topic_names(subscription.topics.iter().map(name).collect())
            .with_assignment(Assignment::default().with_topic_partitions(topics.collect()))
    });
    DescribedGroup::default()
        .with_group_state(group.state.into())
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.target_epoch)
        .with_assignor_name("simple".into())
        .with_members(members.collect())
}
