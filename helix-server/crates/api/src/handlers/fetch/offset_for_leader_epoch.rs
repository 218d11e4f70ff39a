//! OffsetForLeaderEpoch (key 23, KIP-320): returns the end offset of a leader epoch, by which consumers
//! detect truncation.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::handlers::context::Context;
use crate::handlers::steering::forwarding::{Forwarded, view_with_ends};

/// The epoch and offset in the response for an unknown epoch.
const UNDEFINED: (i32, i64) = (-1, -1);

pub(crate) async fn handle(
    context: &mut Context,
    mut request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    Forwarded::take_ends(context, &mut request).beside(async { handle_here(context, request) }).await
}

fn handle_here(context: &Context, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let topics = request
        .topics
        .into_iter()
        .map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|partition| end_offset(context, &topic.topic, partition))
                .collect();
            OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
        })
        .collect();
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}

fn end_offset(context: &Context, topic: &str, requested: &OffsetForLeaderPartition) -> EpochEndOffset {
    let out = EpochEndOffset::default().with_partition(requested.partition);
    let view = match view_with_ends(context, topic, requested.partition, requested.current_leader_epoch) {
        Ok(view) => view,
        Err(error) => return out.with_error_code(error.code()).with_leader_epoch(-1).with_end_offset(-1),
    };
    let numbering = context.broker().image().epoch_numbering(view.group);
    let found = view.epochs().end_offset_for(requested.leader_epoch, view.high_watermark(), numbering);
    let (epoch, end) = found.unwrap_or(UNDEFINED);
    out.with_leader_epoch(epoch).with_end_offset(end)
}
