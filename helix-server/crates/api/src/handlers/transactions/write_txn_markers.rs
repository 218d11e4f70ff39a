//! WriteTxnMarkers (key 27): lets an operator end a hanging transaction in one partition (KIP-664).
//!
//! A transaction hangs if an unclean recovery has lost its marker or its coordinator's records. Any other one
//! has a coordinator that may still commit it elsewhere, so it is refused. So is an outcome that the
//! coordinators contradict.

use std::time::Duration;

use helix_broker::coordinator::transactions::fate::Fate;
use helix_broker::coordinator::transactions::state::Member;
use helix_broker::coordinator::transactions::{hanging, markers};
use helix_kafka::batch::{Marker, Producer};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::handlers::audit;
use crate::handlers::context::Context;
use crate::handlers::response::errors;
use crate::handlers::steering::divisible::markers_response;
use crate::handlers::steering::forwarding::Forwarded;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn handle(
    context: &mut Context,
    mut request: WriteTxnMarkersRequest,
) -> Option<WriteTxnMarkersResponse> {
    Some(Forwarded::take(context, &mut request).beside(handle_here(context, request)).await)
}

async fn handle_here(context: &Context, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let (mut codes, before) = (Vec::new(), context.broker().image());
    for marker in &request.markers {
        for topic in &marker.topics {
            for number in &topic.partition_indexes {
                codes.push(
                    end(context, marker, &topic.name, *number)
                        .await
                        .map_or_else(|error| error.code(), |()| errors::NONE),
                );
                tokio::task::consume_budget().await;
            }
        }
    }
    let response = markers_response(&request, codes.into_iter());
    audit::log(&request, &response, context, &before);
    response
}

async fn end(
    context: &Context,
    wanted: &WritableTxnMarker,
    topic: &str,
    number: i32,
) -> Result<(), ResponseError> {
    let (broker, producer) =
        (context.broker(), Producer { id: wanted.producer_id.0, epoch: wanted.producer_epoch });
    let view = broker.leading_view(topic, number, -1)?;
    let standing = view.transactions().producers().get(&producer.id).copied().unwrap_or_default();
    let open = standing.open.ok_or(ResponseError::InvalidTxnState)?;
    let age_ms = broker.env().expiry_ms().saturating_sub(standing.since_ms);
    // In this order: a transaction that ends in between has got its marker, and then the one below ends
    // nothing.
    let fate = hanging::fates_in(context.transactions(), &view).await.remove(&open.first_offset);
    if wanted.transaction_result {
        let may_be_committed = match fate {
            Some(fate) => matches!(fate, Fate::Committed | Fate::MayBeCommitted),
            // A coordinator is missing, or runs an earlier release.
            None => context.transactions().has_committed(producer.id).await,
        };
        if !may_be_committed {
            return Err(ResponseError::InvalidTxnState);
        }
    } else if fate == Some(Fate::Committed) {
        return Err(ResponseError::InvalidTxnState);
    } else if age_ms <= broker.config().transaction_max_timeout_ms.into()
        && context.transactions().may_be_open(producer.id).await
    {
        tracing::warn!(
            topic,
            partition = number,
            producer_id = producer.id,
            "not aborting a transaction in one partition, because its coordinator may still commit it: abort it by its transactional id"
        );
        return Err(ResponseError::InvalidTxnState);
    }
    if open.epoch != producer.epoch {
        return Err(ResponseError::InvalidProducerEpoch);
    }
    let marker = Marker {
        producer,
        coordinator_epoch: Marker::NO_COORDINATOR,
        is_commit: wanted.transaction_result,
        number: Marker::BY_OPERATOR,
        first_offset: Some(open.first_offset),
    };
    let member = [Member { topic: topic.to_owned(), partition: number, group: view.group }];
    match tokio::time::timeout(TIMEOUT, markers::write_here(context.groups(), marker, &member)).await {
        Ok(written) if written == [true] => Ok(()),
        Ok(_) => Err(ResponseError::NotLeaderOrFollower),
        Err(_) => Err(ResponseError::RequestTimedOut),
    }
}
