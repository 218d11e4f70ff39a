//! DeleteGroups (key 42): deletes consumer groups without members, and their committed offsets.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::{CoordinatorError, GroupCoordinators};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use crate::handlers::context::Context;
use crate::handlers::request::duplicates::{Occurrence, occurrences};
use crate::handlers::response::errors;

/// How many groups of a request are deleted concurrently. Their writes share entries of the coordinators'
/// logs.
const MAX_DELETIONS: usize = 256;

pub(crate) async fn handle(context: &mut Context, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let groups = context.groups();
    let limit = Duration::from_millis(groups.broker().config().offsets_commit_timeout_ms);
    let named = occurrences(&request.groups_names);
    // A group that the request names more than once gets one result.
    let requested =
        request.groups_names.iter().zip(named).filter(|(_, occurrence)| *occurrence != Occurrence::Repeated);
    let ids: Vec<GroupId> = requested.map(|(id, _)| id.clone()).collect();
    let results =
        stream::iter(ids).map(|id| delete(groups, id, limit)).buffered(MAX_DELETIONS).collect().await;
    DeleteGroupsResponse::default().with_results(results)
}

async fn delete(groups: &GroupCoordinators, id: GroupId, limit: Duration) -> DeletableGroupResult {
    let pending = groups.call(&id, |reply| GroupCall::Delete(id.to_string(), reply));
    let answer = tokio::time::timeout(limit, pending).await.unwrap_or(Err(CoordinatorError::NotAvailable));
    let code = match answer {
        Ok(Ok(())) => errors::NONE,
        Ok(Err(error)) => ResponseError::from(&error).code(),
        Err(error) => ResponseError::from(error).code(),
    };
    DeletableGroupResult::default().with_group_id(id).with_error_code(code)
}
