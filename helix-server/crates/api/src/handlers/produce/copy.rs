//! Produce from a copier: batches for mirrors, which keep their offsets.

use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_platform::budget::Permit;
use helix_platform::ids::GroupId;
use helix_platform::ops::reports::mirror_fields::tag_value;
use helix_replication::partition::append::request::{AppendError, append_replies};
use helix_replication::partition::mirror::copy::{CheckedCopy, MALFORMED, OVERTAKEN};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use uuid::Uuid;

use crate::handlers::context::Session;
use crate::handlers::response::errors::ApiError;
use crate::handlers::topics::mirrors;

/// Starts the copies. The future only waits for them.
pub(super) fn start(
    broker: &Arc<Broker>,
    session: &Arc<Session>,
    request: ProduceRequest,
    permits: Vec<Permit>,
) -> impl Future<Output = ProduceResponse> + use<> {
    let refusal = mirrors::may_copy(broker, session).err();
    let count = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let (replies, outcome) = append_replies(count, permits);
    let (mut replies, mut topics) = (replies.into_iter(), Vec::new());
    for topic in request.topic_data {
        for (data, reply) in topic.partition_data.iter().zip(&mut replies).filter(|_| refusal.is_none()) {
            match check(broker, topic.topic_id, data) {
                Ok((group, copy)) => broker.parts.shards.copy(group, copy, reply),
                Err(error) => reply.send(Err(error)),
            }
        }
        let partitions = topic
            .partition_data
            .iter()
            .map(|data| PartitionProduceResponse::default().with_index(data.index));
        topics.push(
            TopicProduceResponse::default()
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions.collect()),
        );
    }
    let timeout = broker.config().commit_timeout();
    async move {
        let mut results = outcome.wait(timeout).await.into_iter();
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            match results.next().unwrap_or(Err(AppendError::Timeout)) {
                Ok(copied) => {
                    (partition.base_offset, partition.log_start_offset) =
                        (copied.base_offset, copied.log_start_offset);
                }
                Err(error) => {
                    let error = refusal.clone().unwrap_or_else(|| ApiError::from(&error));
                    (partition.error_code, partition.error_message) = (error.code, error.text());
                }
            }
        }
        ProduceResponse::default().with_responses(topics)
    }
}

fn check(
    broker: &Broker,
    topic_id: Uuid,
    data: &PartitionProduceData,
) -> Result<(GroupId, CheckedCopy), AppendError> {
    let image = broker.image();
    let topic = image.topic(topic_id).ok_or(AppendError::UnknownTopicId)?;
    if !topic.is_mirror() {
        return Err(OVERTAKEN);
    }
    let view = broker.leading_view_of(topic, data.index, -1).map_err(|_| AppendError::NotLeader)?;
    let header = tag_value(&data.unknown_tagged_fields).ok_or(MALFORMED)?;
    let batches = data.records.as_deref().unwrap_or_default();
    Ok((view.group, CheckedCopy::new(header, batches, view.leadership().epoch)?))
}
