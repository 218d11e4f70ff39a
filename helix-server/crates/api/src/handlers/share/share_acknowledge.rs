//! ShareAcknowledge (key 79, KIP-932): accepts, releases, rejects or renews records without a fetch.

use std::sync::Arc;

use kafka_protocol::messages::share_acknowledge_request::AcknowledgePartition;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::encode::ShareReply;
use super::session::Step;
use crate::handlers::context::Services;
use crate::handlers::request::{PendingOutcome, Request, Started, decode};

pub(crate) fn start(services: Arc<Services>, from: Request) -> Started {
    let started = decode(&from).map(|request| -> PendingOutcome {
        let step = Step::take(&services, &from, &as_fetch(request));
        Box::pin(async move {
            let reply = match step {
                Ok(step) => step.stored().await,
                Err(error) => ShareReply::failed(error),
            };
            reply.encode(&services.broker, from)
        })
    });
    Box::pin(std::future::ready(started))
}

/// The fetch with the same acknowledgements that wants no records.
fn as_fetch(request: ShareAcknowledgeRequest) -> ShareFetchRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(as_fetch_partition);
        FetchTopic::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
    });
    ShareFetchRequest::default()
        .with_group_id(request.group_id)
        .with_member_id(request.member_id)
        .with_share_session_epoch(request.share_session_epoch)
        .with_max_bytes(0)
        .with_is_renew_ack(request.is_renew_ack)
        .with_topics(topics.collect())
}

fn as_fetch_partition(partition: AcknowledgePartition) -> FetchPartition {
    let batches = partition.acknowledgement_batches.into_iter().map(|batch| {
        AcknowledgementBatch::default()
            .with_first_offset(batch.first_offset)
            .with_last_offset(batch.last_offset)
            .with_acknowledge_types(batch.acknowledge_types)
    });
    FetchPartition::default()
        .with_partition_index(partition.partition_index)
        .with_acknowledgement_batches(batches.collect())
}
