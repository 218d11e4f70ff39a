//! DescribeTransactions (key 65, KIP-664): the state of transactional ids that this node coordinates.

use helix_broker::coordinator::transactions::call::TransactionCall;
use helix_broker::coordinator::transactions::state::{Member, Transaction};
use helix_replication::controller::image::internal_topics::{TRANSACTIONS_TOPIC, is_internal};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName,
};

use crate::handlers::context::{Context, Services};
use crate::handlers::response::budget::{charging, part_bytes};

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let Context { services, version, response_budget, .. } = context;
    let mut states = Vec::with_capacity(request.transactional_ids.len());
    for id in request.transactional_ids {
        let bytes = |found: &Result<TransactionState, _>| {
            found.as_ref().map_or(0, |state| part_bytes::<_, TopicData>(state, state.topics.len(), *version))
        };
        // On this error, clients ask again for these ids only.
        let found = response_budget.hold(describe(services, &id), bytes).await;
        let state = found.unwrap_or(Err(ResponseError::CoordinatorLoadInProgress));
        let state = state.unwrap_or_else(|error| TransactionState::default().with_error_code(error.code()));
        states.push(state.with_transactional_id(id));
        tokio::task::consume_budget().await;
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

async fn describe(services: &Services, id: &str) -> Result<TransactionState, ResponseError> {
    // As in Kafka, an empty id is an error of its own.
    if id.is_empty() {
        return Err(ResponseError::InvalidRequest);
    }
    // Before the first transaction there are no coordinators.
    if !services.broker.image().topic_named(TRANSACTIONS_TOPIC).is_some_and(|it| is_internal(it)) {
        return Err(ResponseError::TransactionalIdNotFound);
    }
    let bytes = |found: &Option<Transaction>| {
        found.iter().flat_map(|state| &state.members).map(|it| size_of_val(it) + it.topic.len()).sum()
    };
    let call = |reply| TransactionCall::Describe(id.to_owned(), charging(&services.broker, reply, bytes));
    let found = services.transactions.call_confirmed(id, call).await?;
    let found = found.ok_or(ResponseError::CoordinatorLoadInProgress)?.into_inner();
    found.map(shape).ok_or(ResponseError::TransactionalIdNotFound)
}

fn shape(state: Transaction) -> TransactionState {
    let members = Vec::from_iter(state.members);
    let topic = |members: &[Member]| {
        let partitions = members.iter().map(|member| member.partition).collect();
        TopicData::default()
            .with_topic(TopicName(members[0].topic.clone().into()))
            .with_partitions(partitions)
    };
    TransactionState::default()
        .with_transaction_state(state.phase.name().into())
        .with_transaction_timeout_ms(state.timeout_ms)
        .with_transaction_start_time_ms(state.started_ms)
        .with_producer_id(ProducerId(state.producer.id))
        .with_producer_epoch(state.producer.epoch)
        .with_topics(members.chunk_by(|one, next| one.topic == next.topic).map(topic).collect())
}
