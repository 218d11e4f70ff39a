//! InitProducerId (key 22): assigns an id to an idempotent producer, or the next epoch to a transactional
//! one.

use helix_broker::broker::Broker;
use helix_broker::coordinator::transactions::call::{Init, Origin, Request};
use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use crate::handlers::context::Context;
use crate::handlers::response::errors;

const NO_PRODUCER: Producer = Producer { id: -1, epoch: -1 };
/// First version with PRODUCER_FENCED (KIP-588).
const FENCED_FROM: i16 = 4;

pub(crate) async fn handle(context: &mut Context, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let (code, producer) = match init(context, &request).await {
        Ok(producer) => (errors::NONE, producer),
        Err(error) => (error.code(), NO_PRODUCER),
    };
    if let (errors::NONE, Some(id)) = (code, &request.transactional_id) {
        crate::handlers::audit::producer_replaced(context, id);
    }
    InitProducerIdResponse::default()
        .with_error_code(code)
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
}

async fn init(context: &Context, request: &InitProducerIdRequest) -> Result<Producer, ResponseError> {
    let (broker, had) =
        (context.broker(), Producer { id: request.producer_id.0, epoch: request.producer_epoch });
    let is_storable = |id: &str| (1..=i16::MAX as usize).contains(&id.len());
    // A client sends either both the id and the epoch that it had, or neither.
    if (had.id == NO_PRODUCER.id) != (had.epoch == NO_PRODUCER.epoch)
        || request.transactional_id.as_ref().is_some_and(|id| !is_storable(id))
    {
        return Err(ResponseError::InvalidRequest);
    }
    // Without a transactional id, a producer that asks again (KIP-360) gets a new id, as in Kafka.
    let Some(id) = &request.transactional_id else {
        return Ok(Producer { id: new_id(broker).await?, epoch: 0 });
    };
    let timeout_ms = request.transaction_timeout_ms;
    if !(1..=broker.config().transaction_max_timeout_ms).contains(&timeout_ms) {
        return Err(ResponseError::InvalidTransactionTimeout);
    }
    let init =
        Init { producer: (had != NO_PRODUCER).then_some(had), timeout_ms, spare_id: new_id(broker).await? };
    let answer =
        context.transactions().request(id, Request::Init(init), Origin::Client(context.sender())).await;
    let code = |error| errors::of_transaction(error, context.version >= FENCED_FROM);
    Ok(answer.map_err(|error| code(error).unwrap_or(ResponseError::CoordinatorNotAvailable))?.producer)
}

/// An unused producer id. Every client retries the error.
pub(super) async fn new_id(broker: &Broker) -> Result<i64, ResponseError> {
    let ids = broker.producer_ids();
    // A node that is cut off gets no new block, and a waiting request would hold up later ones.
    let id = if broker.is_cut_off() { ids.next_at_hand().await } else { ids.next().await };
    id.ok_or(ResponseError::CoordinatorLoadInProgress)
}
