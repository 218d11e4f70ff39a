//! EndTxn (key 26): commits or aborts a transaction. The response follows the decision, not the markers.

use helix_broker::coordinator::transactions::call::{End, Origin, Request};
use helix_broker::coordinator::transactions::state::EXHAUSTED_EPOCH;
use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use super::init_producer_id::new_id;
use crate::handlers::context::Context;
use crate::handlers::response::errors;

/// First version with PRODUCER_FENCED (KIP-588).
const FENCED_FROM: i16 = 2;
/// First version whose response has the next epoch (KIP-890).
const RAISES_FROM: i16 = 5;

pub(crate) async fn handle(context: &mut Context, request: EndTxnRequest) -> Option<EndTxnResponse> {
    let (response, id) = (EndTxnResponse::default(), &request.transactional_id);
    if id.is_empty() {
        return Some(response.with_error_code(ResponseError::InvalidRequest.code()));
    }
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let raises_epoch = context.version >= RAISES_FROM;
    let needs_id = raises_epoch && producer.epoch == EXHAUSTED_EPOCH - 1;
    let spare_id = if needs_id { new_id(context.broker()).await.ok() } else { None };
    let end = Request::End(End { producer, is_commit: request.committed, raises_epoch, spare_id });
    let answer = match raises_epoch {
        true => context.transactions().request(id, end, Origin::Any).await,
        false => context.transactions().request_from(id, end, context.sender()).await,
    };
    Some(match answer.map(|granted| granted.producer) {
        Ok(next) if raises_epoch => {
            response.with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
        }
        Ok(_) => response,
        Err(error) => {
            response.with_error_code(errors::of_transaction(error, context.version >= FENCED_FROM)?.code())
        }
    })
}
