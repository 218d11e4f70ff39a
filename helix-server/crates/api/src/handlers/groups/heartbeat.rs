//! Heartbeat (key 12): keeps a member in its consumer group, and tells it about rebalances.

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::Heartbeat;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::handlers::context::Context;
use crate::handlers::response::errors;

pub(crate) async fn handle(context: &mut Context, request: HeartbeatRequest) -> HeartbeatResponse {
    let groups = context.groups();
    let call = Heartbeat {
        group: request.group_id.to_string(),
        generation: request.generation_id,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
    };
    let group = call.group.clone();
    let code = match groups.call(&group, |reply| GroupCall::Heartbeat(call, reply)).await {
        Ok(Ok(())) => errors::NONE,
        Ok(Err(error)) => ResponseError::from(&error).code(),
        Err(error) => ResponseError::from(error).code(),
    };
    HeartbeatResponse::default().with_error_code(code)
}
