//! DescribeGroups (key 15): members and assignments of consumer groups.

use helix_broker::coordinator::GroupCoordinators;
use helix_broker::coordinator::groups::{GroupCall, call};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::operations;
use crate::handlers::context::Context;
use crate::handlers::response::budget::{Copied, RESPONSE_TOO_LARGE, charging, part_bytes};
use crate::handlers::response::errors;

/// First version that reports an unknown group as an error (KIP-1043).
const NOT_FOUND_FROM: i16 = 6;
/// First version with error messages.
const MESSAGE_FROM: i16 = 6;
/// First version with the instance ids of static members.
const INSTANCE_FROM: i16 = 4;

pub(crate) async fn handle(context: &mut Context, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let Context { services, version, response_budget, .. } = context;
    let (groups, version) = (&*services.groups, *version);
    let allowed = operations::on_group(request.include_authorized_operations);
    let mut described = Vec::with_capacity(request.groups.len());
    for id in request.groups {
        let bytes = |group: &DescribedGroup| {
            part_bytes::<_, DescribedGroupMember>(group, group.members.len(), version)
        };
        let group = response_budget.hold(describe(groups, id.clone(), version, allowed), bytes).await;
        described.push(group.unwrap_or_else(|| response_too_large(id, version)));
        tokio::task::consume_budget().await;
    }
    DescribeGroupsResponse::default().with_groups(described)
}

async fn describe(groups: &GroupCoordinators, id: GroupId, version: i16, allowed: i32) -> DescribedGroup {
    let call = |reply| GroupCall::Describe(id.to_string(), charging(groups.broker(), reply, copied_bytes));
    let Some(found) = groups.call(&id, call).await.transpose() else {
        return response_too_large(id, version);
    };
    match found.map(Copied::into_inner) {
        Ok(Some(group)) => shape(id, group, version).with_authorized_operations(allowed),
        // Older versions describe an unknown group as one without members.
        Ok(None) if version < NOT_FOUND_FROM => dead(id, errors::NONE).with_authorized_operations(allowed),
        Ok(None) => missing(id),
        Err(error) => dead(id, ResponseError::from(error).code()),
    }
}

/// The copy shares subscriptions and assignments with the group.
fn copied_bytes(group: &Option<call::DescribedGroup>) -> usize {
    let members = group.iter().flat_map(|group| &group.members);
    members.map(|it| size_of_val(it) + 2 * it.id.len() + it.client_id.len()).sum()
}

/// The result for a group that does not fit into the response. On this error, clients retry these groups
/// only.
fn response_too_large(id: GroupId, version: i16) -> DescribedGroup {
    let out = dead(id, ResponseError::CoordinatorLoadInProgress.code());
    if version >= MESSAGE_FROM {
        out.with_error_message(Some(StrBytes::from_static_str(RESPONSE_TOO_LARGE)))
    } else {
        out
    }
}

fn shape(id: GroupId, group: call::DescribedGroup, version: i16) -> DescribedGroup {
    let members = group.members.into_iter().map(|member| {
        let out = DescribedGroupMember::default()
            .with_member_id(StrBytes::from_string(member.id))
            .with_client_id(StrBytes::from_string(member.client_id))
            .with_client_host(StrBytes::from_string(member.client_host))
            .with_member_metadata(member.metadata)
            .with_member_assignment(member.assignment);
        if version >= INSTANCE_FROM {
            out.with_group_instance_id(member.instance.map(StrBytes::from_string))
        } else {
            out
        }
    });
    DescribedGroup::default()
        .with_error_code(errors::NONE)
        .with_group_id(id)
        .with_group_state(StrBytes::from_static_str(group.state))
        .with_protocol_type(StrBytes::from_string(group.protocol_type))
        .with_protocol_data(StrBytes::from_string(group.protocol))
        .with_members(members.collect())
}

fn missing(id: GroupId) -> DescribedGroup {
    let message = format!("Group {} not found.", id.as_str());
    dead(id, ResponseError::GroupIdNotFound.code()).with_error_message(Some(StrBytes::from_string(message)))
}

pub(crate) fn dead(id: GroupId, code: i16) -> DescribedGroup {
    let state =
        if code == errors::NONE || code == ResponseError::GroupIdNotFound.code() { "Dead" } else { "" };
    DescribedGroup::default()
        .with_error_code(code)
        .with_group_id(id)
        .with_group_state(StrBytes::from_static_str(state))
        .with_authorized_operations(operations::NOT_REQUESTED)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn the_error_for_a_full_response_exists_in_every_version() {
        for version in 0..=6 {
            let group = response_too_large(GroupId(StrBytes::from_static_str("g")), version);
            assert_eq!(group.error_message.is_some(), version >= MESSAGE_FROM);
            group.encode(&mut BytesMut::new(), version).expect("valid");
        }
    }
}
