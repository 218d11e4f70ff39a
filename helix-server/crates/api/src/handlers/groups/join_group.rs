//! JoinGroup (key 11): joins a consumer group, or its current rebalance.

use bytes::Bytes;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::{JoinGroup, JoinRefused, JoinResult, Joined, Protocol};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::{Context, Session};
use crate::handlers::response::budget::charging;
use crate::handlers::response::errors;

/// First version whose clients accept a member id and join again with it (KIP-394).
const MEMBER_ID_FROM: i16 = 4;
/// First version with a separate rebalance timeout.
const REBALANCE_TIMEOUT_FROM: i16 = 1;
/// First version in which a missing protocol is null instead of empty (KIP-559).
const PROTOCOL_TYPE_FROM: i16 = 7;
/// First version whose leaders can skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

pub(crate) async fn handle(context: &mut Context, request: JoinGroupRequest) -> JoinGroupResponse {
    let version = context.version;
    let member = request.member_id.to_string();
    let call = call(request, version, &context.session);
    // The call has copied everything.
    context.release_request();
    let group = call.group.clone();
    let call = |reply| GroupCall::Join(call, charging(context.broker(), reply, bytes));
    let answer = context.groups().call(&group, call).await;
    match answer.map(|copy| copy.map(|copy| context.response_budget.keep(copy))) {
        Ok(Some(Ok(joined))) => shape(joined, version),
        Ok(Some(Err(JoinRefused { error, member }))) => refused(ResponseError::from(&error), member, version),
        Ok(None) => refused(ResponseError::CoordinatorNotAvailable, member, version),
        Err(error) => refused(error.into(), member, version),
    }
}

/// The leader's response has the subscriptions of all members.
fn bytes(result: &JoinResult) -> usize {
    let members = result.iter().flat_map(|joined| &joined.members);
    members.map(|it| it.id.len() + it.instance.as_ref().map_or(0, String::len) + it.metadata.len()).sum()
}

fn call(request: JoinGroupRequest, version: i16, session: &Session) -> JoinGroup {
    let rebalance_timeout_ms = if version >= REBALANCE_TIMEOUT_FROM {
        request.rebalance_timeout_ms
    } else {
        request.session_timeout_ms
    };
    let protocols = request.protocols.into_iter().map(|protocol| Protocol {
        name: protocol.name.to_string(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });
    JoinGroup {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
        client_id: session.client_id.clone(),
        client_host: session.host.clone(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols.collect(),
        requires_known_member_id: version >= MEMBER_ID_FROM,
        can_skip_assignment: version >= SKIP_ASSIGNMENT_FROM,
    }
}

fn shape(joined: Joined, version: i16) -> JoinGroupResponse {
    let members = joined.members.into_iter().map(|member| {
        let out = JoinGroupResponseMember::default()
            .with_member_id(StrBytes::from_string(member.id))
            .with_metadata(member.metadata);
        // The encoder refuses this field in older versions.
        if version >= 5 {
            out.with_group_instance_id(member.instance.map(StrBytes::from_string))
        } else {
            out
        }
    });
    let mut out = JoinGroupResponse::default()
        .with_error_code(errors::NONE)
        .with_generation_id(joined.generation)
        .with_protocol_name(Some(StrBytes::from_string(joined.protocol.unwrap_or_default())))
        .with_leader(StrBytes::from_string(joined.leader))
        .with_member_id(StrBytes::from_string(joined.member))
        .with_members(members.collect());
    if version >= PROTOCOL_TYPE_FROM {
        out.protocol_type = joined.protocol_type.map(StrBytes::from_string);
    }
    if version >= SKIP_ASSIGNMENT_FROM {
        out.skip_assignment = joined.skip_assignment;
    }
    out
}

pub(crate) fn refused(error: ResponseError, member: String, version: i16) -> JoinGroupResponse {
    let protocol = if version >= PROTOCOL_TYPE_FROM { None } else { Some(StrBytes::default()) };
    JoinGroupResponse::default()
        .with_error_code(error.code())
        .with_generation_id(-1)
        .with_protocol_name(protocol)
        .with_member_id(StrBytes::from_string(member))
}
