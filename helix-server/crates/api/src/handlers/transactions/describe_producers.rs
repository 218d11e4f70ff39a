//! DescribeProducers (key 61, KIP-664): the producers that a replica of a partition remembers.

use std::collections::BTreeMap;

use helix_broker::broker::Broker;
use helix_broker::coordinator::TransactionCoordinators;
use helix_broker::coordinator::transactions::hanging;
use helix_platform::ops::reports::transactions::{FATE_TAG, ONLY_OPEN_TAG};
use helix_platform::ordered::CollectOrdered;
use helix_platform::versioned;
use helix_replication::partition::producers::ProducerBatch;
use helix_replication::partition::transactions::ProducerTransactions;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::budget::{RESPONSE_TOO_LARGE, part_bytes};
use crate::handlers::response::errors::ApiError;
use crate::handlers::steering::forwarding::Forwarded;
use crate::handlers::topics::names;

/// What Helix's commands ask for beyond Kafka's request.
#[derive(Clone, Copy)]
struct Asked<'a> {
    /// These coordinators add the fates of open transactions.
    fates_from: Option<&'a TransactionCoordinators>,
    only_open: bool,
}

pub(crate) async fn handle(
    context: &mut Context,
    mut request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    Forwarded::take(context, &mut request).beside(handle_here(context, request)).await
}

async fn handle_here(context: &mut Context, request: DescribeProducersRequest) -> DescribeProducersResponse {
    let Context { services, version, response_budget, .. } = context;
    let (broker, version) = (&*services.broker, *version);
    let asked = Asked {
        fates_from: request.unknown_tagged_fields.contains_key(&FATE_TAG).then_some(&*services.transactions),
        only_open: request.unknown_tagged_fields.contains_key(&ONLY_OPEN_TAG),
    };
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for number in &topic.partition_indexes {
            let bytes = |response: &PartitionResponse| {
                part_bytes::<_, ProducerState>(response, response.active_producers.len(), version)
            };
            let response = response_budget.hold(answer(broker, asked, &topic, *number), bytes).await;
            partitions.push(response.unwrap_or_else(|| {
                PartitionResponse::default()
                    .with_partition_index(*number)
                    .with_error_code(ResponseError::InvalidRequest.code())
                    .with_error_message(Some(StrBytes::from_static_str(RESPONSE_TOO_LARGE)))
            }));
            tokio::task::consume_budget().await;
        }
        topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn answer(broker: &Broker, asked: Asked<'_>, topic: &TopicRequest, number: i32) -> PartitionResponse {
    let response = PartitionResponse::default().with_partition_index(number);
    match describe(broker, asked, topic, number).await {
        Ok(producers) => response.with_active_producers(producers),
        Err(error) => response.with_error_code(error.code).with_error_message(error.text()),
    }
}

async fn describe(
    broker: &Broker,
    asked: Asked<'_>,
    topic: &TopicRequest,
    number: i32,
) -> Result<Vec<ProducerState>, ApiError> {
    names::check(&topic.name)
        .map_err(|reason| ApiError::new(ResponseError::InvalidTopicException, reason))?;
    let refused = |error: ResponseError| {
        let message = match error {
            ResponseError::NotLeaderOrFollower => {
                "this broker has no replica of the partition: refresh the metadata"
            }
            _ => "this server does not host this topic-partition",
        };
        ApiError::new(error, message)
    };
    // Followers answer too: the search for hanging transactions asks one node about all its replicas.
    let found =
        broker.image().topic_named(&topic.name).cloned().ok_or(ResponseError::UnknownTopicOrPartition);
    let view = found.and_then(|topic| broker.view_of(&topic, number, -1)).map_err(refused)?;
    let producers = broker.producers(view.group).await.ok_or(refused(ResponseError::NotLeaderOrFollower))?;
    let last_batches = if asked.only_open {
        let transactions = view.transactions();
        let open = transactions.producers().iter().filter(|(_, standing)| standing.open.is_some());
        open.filter_map(|(id, _)| producers.last_batch(*id)).collect()
    } else {
        producers.last_batches()
    };
    let mut states: BTreeMap<i64, ProducerState> =
        last_batches.iter().map(|last| (last.producer_id, shape(last))).collect_map();
    for (id, standing) in view.transactions().producers() {
        add_transactions(states.entry(*id).or_insert_with(|| unknown(*id)), standing);
    }
    if asked.only_open {
        states.retain(|_, state| state.current_txn_start_offset >= 0);
    }
    if let Some(coordinators) = asked.fates_from {
        let fates = hanging::fates_in(coordinators, &view).await;
        for state in states.values_mut() {
            let fate = fates.get(&state.current_txn_start_offset);
            state.unknown_tagged_fields.extend(fate.map(|it| (FATE_TAG, versioned::encode(it).into())));
        }
    }
    Ok(states.into_values().collect())
}

fn unknown(producer_id: i64) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer_id))
        .with_last_sequence(-1)
        .with_last_timestamp(-1)
        .with_coordinator_epoch(-1)
        .with_current_txn_start_offset(-1)
}

fn shape(last: &ProducerBatch) -> ProducerState {
    unknown(last.producer_id)
        .with_producer_epoch(i32::from(last.epoch))
        .with_last_sequence(last.last_sequence)
        .with_last_timestamp(last.timestamp_ms)
}

fn add_transactions(state: &mut ProducerState, standing: &ProducerTransactions) {
    let epoch = standing.open.map(|open| open.epoch).or(standing.ended.map(|ended| ended.epoch));
    if let Some(epoch) = epoch.map(i32::from).filter(|epoch| *epoch > state.producer_epoch) {
        (state.producer_epoch, state.last_sequence) = (epoch, -1);
    }
    state.coordinator_epoch = standing.ended.map_or(-1, |ended| ended.coordinator_epoch);
    state.current_txn_start_offset = standing.open.map_or(-1, |open| open.first_offset);
}
