//! SyncGroup (key 14): stores the assignments of the group's leader, and returns the member's own.

use bytes::Bytes;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::{SyncGroup, SyncResult, Synced};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::budget::charging;
use crate::handlers::response::errors;

/// First version with the protocol (KIP-559).
const PROTOCOL_FROM: i16 = 5;

pub(crate) async fn handle(context: &mut Context, request: SyncGroupRequest) -> SyncGroupResponse {
    let version = context.version;
    let refused = |error: ResponseError| SyncGroupResponse::default().with_error_code(error.code());
    if version >= PROTOCOL_FROM && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return refused(ResponseError::InconsistentGroupProtocol);
    }
    let assignments = request
        .assignments
        .iter()
        .map(|assigned| (assigned.member_id.to_string(), Bytes::copy_from_slice(&assigned.assignment)));
    let call = SyncGroup {
        group: request.group_id.to_string(),
        generation: request.generation_id,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
        protocol_type: request.protocol_type.as_ref().map(ToString::to_string),
        protocol: request.protocol_name.as_ref().map(ToString::to_string),
        assignments: assignments.collect(),
    };
    // The call has copied everything.
    drop(request);
    context.release_request();
    let group = call.group.clone();
    let bytes = |result: &SyncResult| result.as_ref().map_or(0, |synced| synced.assignment.len());
    let call = |reply| GroupCall::Sync(call, charging(context.broker(), reply, bytes));
    let answer = context.groups().call(&group, call).await;
    match answer.map(|copy| copy.map(|copy| context.response_budget.keep(copy))) {
        Ok(Some(Ok(synced))) => shape(synced, version),
        Ok(Some(Err(error))) => refused(ResponseError::from(&error)),
        // Java's consumer gives up on COORDINATOR_LOAD_IN_PROGRESS here.
        Ok(None) => refused(ResponseError::CoordinatorNotAvailable),
        Err(error) => refused(error.into()),
    }
}

fn shape(synced: Synced, version: i16) -> SyncGroupResponse {
    let out = SyncGroupResponse::default().with_error_code(errors::NONE).with_assignment(synced.assignment);
    if version < PROTOCOL_FROM {
        return out;
    }
    out.with_protocol_type(synced.protocol_type.map(StrBytes::from_string))
        .with_protocol_name(synced.protocol.map(StrBytes::from_string))
}
