//! InitProducerId (key 22): assigns an id to an idempotent producer. Transactional ids are not supported.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::context::Context;

const NO_PRODUCER: i64 = -1;
const NO_EPOCH: i16 = -1;

pub(super) async fn handle(context: &mut Context, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let broker = context.broker();
    let failed = |error: ResponseError| {
        InitProducerIdResponse::default()
            .with_error_code(error.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    };
    if request.transactional_id.as_ref().is_some_and(|id| id.is_empty()) {
        return failed(ResponseError::InvalidRequest);
    }
    // A client sends either both the id and the epoch that it had, or neither.
    if (request.producer_id.0 == NO_PRODUCER) != (request.producer_epoch == NO_EPOCH) {
        return failed(ResponseError::InvalidRequest);
    }
    if request.transactional_id.is_some() {
        return failed(ResponseError::UnsupportedVersion);
    }
    // Without a transactional id, a producer that asks again (KIP-360) gets a new id, as in Kafka.
    let ids = broker.producer_ids();
    // A node that is cut off gets no new block, and a waiting request would hold up later ones.
    match if broker.is_cut_off() { ids.next_at_hand().await } else { ids.next().await } {
        Some(id) => InitProducerIdResponse::default().with_producer_id(ProducerId(id)).with_producer_epoch(0),
        // Every client retries this error.
        None => failed(ResponseError::CoordinatorLoadInProgress),
    }
}
