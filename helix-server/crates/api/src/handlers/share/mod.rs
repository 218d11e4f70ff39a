//! The APIs of share groups. This file has what they have in common.

pub(super) mod alter_share_group_offsets;
pub(super) mod delete_share_group_offsets;
pub(super) mod describe_share_group_offsets;
mod encode;
mod session;
pub(super) mod share_acknowledge;
pub(super) mod share_fetch;
pub(super) mod share_group_describe;
pub(super) mod share_group_heartbeat;

use std::time::Duration;

use helix_broker::coordinator::CoordinatorError;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::Reply;
use helix_broker::coordinator::groups::share::call::ShareCall;
use kafka_protocol::ResponseError;

use super::context::Context;
use super::groups::consumer_group_heartbeat::MAX_TEXT_BYTES;
use super::response::errors::ApiError;

/// `invalid` is the API's error for a bad id.
pub(super) fn check(group: &str, invalid: ResponseError) -> Result<(), ApiError> {
    if group.trim().is_empty() || group.len() > MAX_TEXT_BYTES {
        return Err(ApiError::new(invalid, "the group id is empty or too long: set group.id"));
    }
    Ok(())
}

/// Refuses a request for its first fault.
pub(super) fn refuse_faults<const N: usize>(faults: [(bool, &str); N]) -> Result<(), ApiError> {
    let fault = faults.into_iter().find(|(is_faulty, _)| *is_faulty);
    fault.map_or(Ok(()), |(_, reason)| Err(ApiError::new(ResponseError::InvalidRequest, reason)))
}

/// Changes a group's offsets. That may still succeed after the timeout, on which clients retry.
pub(super) async fn change<T: Send + 'static>(
    context: &Context,
    group: &str,
    call: impl FnOnce(Reply<T>) -> ShareCall,
) -> Result<T, ApiError> {
    check(group, ResponseError::InvalidGroupId)?;
    let pending = context.groups().call(group, |reply| GroupCall::Share(group.to_owned(), call(reply)));
    let limit = Duration::from_millis(context.broker().config().offsets_commit_timeout_ms);
    Ok(tokio::time::timeout(limit, pending).await.unwrap_or(Err(CoordinatorError::NotAvailable))?)
}

/// With the text that Java's consumer shows.
pub(super) fn explained(error: ResponseError) -> ApiError {
    let text = match error {
        ResponseError::InvalidRecordState => {
            "this member does not hold the records: acknowledge within share.record.lock.duration.ms"
        }
        ResponseError::InvalidRequest => {
            "acknowledge ascending offsets, with one valid type for all or for each"
        }
        ResponseError::RequestTimedOut => {
            "the group's coordinator is away, or its disk is full: the records may be delivered again"
        }
        ResponseError::ShareSessionLimitReached => {
            "raise group.share.max.share.sessions or helix.share.locks.max.bytes"
        }
        _ => return ApiError::new(error, error.to_string()),
    };
    ApiError::new(error, text)
}
