//! ListGroups (key 16): the consumer groups that this node coordinates.

use std::collections::HashSet;

use helix_broker::coordinator::groups::{GroupCall, call};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::budget::Copies;

/// First version with the group's state (KIP-518).
const STATE_FROM: i16 = 4;
/// First version with the group's type (KIP-848).
const TYPE_FROM: i16 = 5;

pub(crate) async fn handle(context: &mut Context, request: ListGroupsRequest) -> ListGroupsResponse {
    let (groups, version) = (context.groups(), context.version);
    let refused = |error: ResponseError| ListGroupsResponse::default().with_error_code(error.code());
    // Each id is held twice: as a value and encoded.
    let bytes = |listed: &Vec<call::ListedGroup>| {
        listed.iter().map(|it| size_of::<ListedGroup>() + 2 * (it.id.len() + it.protocol_type.len())).sum()
    };
    let copies = Copies::of(&context.broker().budgets().answers);
    let listed = groups.call_all(|reply| GroupCall::List(copies.charging(reply, bytes))).await;
    let listed = match listed.map(Option::<Vec<_>>::from_iter) {
        Ok(Some(listed)) => listed,
        Ok(None) => return refused(ResponseError::CoordinatorLoadInProgress),
        Err(error) => return refused(error.into()),
    };
    let (states, types) = (Filter::of(&request.states_filter), Filter::of(&request.types_filter));
    let listed = listed
        .into_iter()
        .flat_map(|part| context.response_budget.keep(part))
        .filter(|group| states.accepts(group.state) && types.accepts(group.kind))
        .map(|group| {
            let mut out = ListedGroup::default()
                .with_group_id(GroupId(StrBytes::from_string(group.id)))
                .with_protocol_type(StrBytes::from_string(group.protocol_type));
            if version >= STATE_FROM {
                out.group_state = StrBytes::from_static_str(group.state);
            }
            if version >= TYPE_FROM {
                out.group_type = StrBytes::from_static_str(group.kind);
            }
            out
        });
    ListGroupsResponse::default().with_groups(listed.collect())
}

/// Accepts the given words, ignoring case as in Kafka. Without words, it accepts everything.
struct Filter(HashSet<String>);

impl Filter {
    fn of(words: &[StrBytes]) -> Self {
        Self(words.iter().map(|word| word.to_ascii_lowercase()).collect())
    }

    fn accepts(&self, value: &str) -> bool {
        self.0.is_empty() || self.0.contains(&value.to_ascii_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_ignore_case_and_an_empty_filter_accepts_everything() {
        let filter = Filter::of(&["sTABLE", "Dead"].map(StrBytes::from_static_str));
        assert!(filter.accepts("Stable") && filter.accepts("Dead") && !filter.accepts("Empty"));
        assert!(Filter::of(&[]).accepts("Empty"));
    }
}
