//! ConsumerGroupDescribe (key 69, KIP-848): the members of groups of the consumer protocol, with their current
//! and target assignments.

use std::sync::Arc;

use helix_broker::coordinator::GroupCoordinators;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::consumer::call::DescribedConsumers;
use helix_broker::coordinator::groups::consumer::member::{self, Partition, Subscription, by_topic};
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::operations;
use crate::handlers::context::Context;
use crate::handlers::response::budget::{Copied, RESPONSE_TOO_LARGE, charging, part_bytes};
use crate::handlers::response::errors::ApiError;

/// First version with the protocol of each member (KIP-1099).
const MEMBER_TYPE_FROM: i16 = 1;

pub(crate) async fn handle(
    context: &mut Context,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let Context { services, version, response_budget, .. } = context;
    let (groups, version) = (&*services.groups, *version);
    let allowed = operations::on_group(request.include_authorized_operations);
    let mut described = Vec::with_capacity(request.group_ids.len());
    for id in request.group_ids {
        let bytes = |group: &DescribedGroup| part_bytes::<_, Member>(group, group.members.len(), version);
        let group = response_budget.hold(describe(groups, id.clone(), version, allowed), bytes).await;
        described.push(group.unwrap_or_else(|| response_too_large(id)));
        tokio::task::consume_budget().await;
    }
    ConsumerGroupDescribeResponse::default().with_groups(described)
}

pub(crate) fn refused(id: GroupId, error: &ApiError) -> DescribedGroup {
    DescribedGroup::default().with_group_id(id).with_error_code(error.code).with_error_message(error.text())
}

/// On this error, clients retry these groups only.
fn response_too_large(id: GroupId) -> DescribedGroup {
    refused(id, &ApiError::new(ResponseError::CoordinatorLoadInProgress, RESPONSE_TOO_LARGE))
}

async fn describe(groups: &GroupCoordinators, id: GroupId, version: i16, allowed: i32) -> DescribedGroup {
    let bytes = |found: &Result<DescribedConsumers, _>| found.as_ref().map_or(0, |group| group.bytes);
    let call = |reply| GroupCall::DescribeConsumers(id.to_string(), charging(groups.broker(), reply, bytes));
    let Some(found) = groups.call(&id, call).await.transpose() else { return response_too_large(id) };
    match found.map(Copied::into_inner) {
        Ok(Ok(group)) => shape(group, &groups.broker().image(), version)
            .with_group_id(id)
            .with_authorized_operations(allowed),
        Ok(Err(error)) => refused(id, &(&error).into()),
        Err(error) => refused(id, &error.into()),
    }
}

fn shape(group: DescribedConsumers, image: &ClusterImage, version: i16) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_state(group.state.into())
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.target_epoch)
        .with_assignor_name(group.assignor.name().into())
        .with_members(group.members.into_iter().map(|one| shape_member(one, image, version)).collect())
}

fn shape_member(
    (id, subscription, assignment): (Arc<str>, Subscription, member::Assignment),
    image: &ClusterImage,
    version: i16,
) -> Member {
    let out = Member::default()
        .with_member_id(id.to_string().into())
        .with_instance_id(subscription.instance.map(StrBytes::from))
        .with_rack_id(subscription.rack.map(StrBytes::from))
        .with_member_epoch(assignment.epoch)
        .with_client_id(subscription.client_id.into())
        .with_client_host(subscription.client_host.into())
        .with_subscribed_topic_names(
            subscription.topics.iter().map(|name| TopicName(name.clone().into())).collect(),
        )
        .with_subscribed_topic_regex(Some(
            subscription.pattern.map(|pattern| pattern.text).unwrap_or_default().into(),
        ))
        .with_assignment(shape_partitions(assignment.held().collect_set(), image))
        .with_target_assignment(shape_partitions(&assignment.target, image));
    if version >= MEMBER_TYPE_FROM {
        out.with_member_type(subscription.classic.is_none().into())
    } else {
        out
    }
}

/// Leaves out deleted topics.
fn shape_partitions<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
    image: &ClusterImage,
) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, numbers)| {
        let name = TopicName(image.topic(id)?.name.clone().into());
        Some(TopicPartitions::default().with_topic_id(id).with_topic_name(name).with_partitions(numbers))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
