//! ListTransactions (key 66, KIP-664): the transactional ids that this node coordinates.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_broker::coordinator::transactions::call::{Filter, Listed, TransactionCall};
use helix_broker::coordinator::transactions::state::Phase;
use helix_kafka::pattern::{Alphabet, Expression, PatternError, Search};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::rights::Rights;
use crate::handlers::context::Context;
use crate::handlers::response::budget::{Copied, Copies};

/// Kafka's states that no transaction has here.
const OTHER_STATES: [&str; 2] = ["PrepareEpochFence", "Dead"];

pub(crate) async fn handle(
    context: &mut Context,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let filter = filter(&request, context.broker().env().unix_ms());
    let pattern = request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
    let expression = pattern.map(|text| Arc::new(Expression::new(text, Alphabet::Unicode)));
    let unknown = unknown_states(&request.state_filters);
    let unknown_bytes = unknown.iter().map(|state| size_of::<StrBytes>() + state.len()).sum();
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown);
    let bytes = |listed: &Vec<Listed>| size_of_val(&listed[..]);
    let copies = Copies::of(&context.broker().budgets().answers);
    let call = |reply| TransactionCall::List(filter.clone(), copies.charging(reply, bytes));
    let listed: Vec<Listed> =
        match context.transactions().call_all(call).await.map(Option::<Vec<_>>::from_iter) {
            Ok(Some(listed)) => listed.into_iter().flat_map(Copied::into_inner).collect(),
            Ok(None) => return response.with_error_code(ResponseError::CoordinatorNotAvailable.code()),
            Err(error) => return response.with_error_code(ResponseError::from(error).code()),
        };
    let listed = match expression {
        None => listed,
        Some(expression) => {
            // Other requests need the memory while this one waits for its turn.
            drop((request, filter));
            context.release_request();
            match matching(context, expression, listed, unknown_bytes).await {
                Ok(listed) => listed,
                Err(error) => return response.with_error_code(ResponseError::from(error).code()),
            }
        }
    };
    // Each id is held twice: as a value and encoded.
    let bytes = listed.iter().map(|one| 2 * (size_of::<TransactionState>() + one.id.len())).sum();
    let states = async { listed.iter().map(shape).collect() };
    match context.response_budget.hold(states, |_| bytes).await {
        Some(states) => response.with_transaction_states(states),
        None => response.with_error_code(ResponseError::CoordinatorNotAvailable.code()),
    }
}

/// The ids that the client may see, and that match. A client that may see none gets nothing compiled.
async fn matching(
    context: &Context,
    expression: Arc<Expression>,
    listed: Vec<Listed>,
    other_bytes: usize,
) -> Result<Vec<Listed>, PatternError> {
    let (rights, kind) =
        (Rights::of(&context.services.broker, &context.session), ResourceKind::TransactionalId);
    if rights.as_ref().is_some_and(|rights| !rights.sees_any(kind)) {
        return Ok(Vec::new());
    }
    let (user, held_bytes) = (context.session.principal.to_string(), other_bytes + size_of_val(&listed[..]));
    let select = move |search: &mut Search<'_>| {
        let sees = |id: &str| rights.as_ref().is_none_or(|it| it.sees(Operation::Describe, kind, id));
        let mut selected = Vec::new();
        for one in &listed {
            selected.extend(search.selects(&one.id, sees)?.then(|| one.clone()));
        }
        Ok(selected)
    };
    context.services.matcher.run(&user, held_bytes, expression, select).await
}

fn filter(request: &ListTransactionsRequest, now_ms: i64) -> Filter {
    let is_named = |name: &str| request.state_filters.iter().any(|state| state.as_str() == name);
    let phases = Phase::ALL.into_iter().filter(|(_, name)| is_named(name)).map(|(phase, _)| phase);
    let producer_ids: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    Filter {
        phases: (!request.state_filters.is_empty()).then(|| phases.collect()),
        producer_ids: (!producer_ids.is_empty()).then(|| producer_ids.into_iter().collect()),
        started_before_ms: (request.duration_filter >= 0)
            .then(|| now_ms.saturating_sub(request.duration_filter)),
    }
}

/// The response names them, so that a typing error does not look like an empty list.
fn unknown_states(states: &[StrBytes]) -> Vec<StrBytes> {
    let is_known =
        |state: &str| Phase::ALL.iter().any(|(_, name)| *name == state) || OTHER_STATES.contains(&state);
    let unknown: BTreeSet<_> = states.iter().filter(|state| !is_known(state)).collect_set();
    unknown.into_iter().map(|state| state.to_string().into()).collect()
}

fn shape(listed: &Listed) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(TransactionalId(listed.id.to_string().into()))
        .with_producer_id(ProducerId(listed.producer_id))
        .with_transaction_state(listed.phase.name().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_states_are_returned_once() {
        let states = ["Ongoing", "ongoing", "ongoing", "Dead"].map(StrBytes::from_static_str);
        assert_eq!(unknown_states(&states), ["ongoing"].map(StrBytes::from_static_str));
    }
}
