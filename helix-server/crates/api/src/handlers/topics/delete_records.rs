//! DeleteRecords (key 21, KIP-107): moves the log start of partitions, on all replicas.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::broker::topics::delete_records::LogStartMove;
use helix_platform::ops::reports::compaction::{REPAIR_TAG, RepairRequest, Repaired};
use helix_replication::controller::image::internal_topics;
use helix_replication::partition::append::log_start_request::DeleteRecordsError;
use helix_replication::shard::repair::lost_entries::LostEntries;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use tokio::time::Instant;

use crate::handlers::audit;
use crate::handlers::context::Context;
use crate::handlers::response::errors;
use crate::handlers::steering::forwarding::Forwarded;

/// The log start in the response for a partition that was not changed.
const NO_LOW_WATERMARK: i64 = -1;
const STANDING_TIMEOUT: Duration = Duration::from_secs(3);

/// The partitions of one topic, each once, with the requested offsets.
struct RequestedTopic {
    name: TopicName,
    partitions: Vec<(i32, i64)>,
}

pub(crate) async fn handle(
    context: &mut Context,
    mut request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let forwarded = Forwarded::take(context, &mut request);
    // Each leader logs its own deletions.
    let own = async {
        let before = context.broker().image();
        let response = handle_here(context, request.clone()).await;
        audit::log(&request, &response, context, &before);
        response
    };
    forwarded.beside(own).await
}

async fn handle_here(context: &Context, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let broker = context.broker();
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let repair_request = request.unknown_tagged_fields.get(&REPAIR_TAG).cloned();
    let requested = merged(request);
    if let Some(json) = repair_request {
        let answer = serde_json::to_vec(&repair(broker, &requested, &json).await)
            .expect("numbers and texts can be written as JSON");
        return DeleteRecordsResponse::default().with_unknown_tagged_field(REPAIR_TAG, answer.into());
    }
    // Start all of them before waiting for the first.
    let moves = requested.iter().flat_map(|topic| {
        topic.partitions.iter().map(|(partition, offset)| start(broker, &topic.name, *partition, *offset))
    });
    let moves: Vec<Result<LogStartMove, DeleteRecordsError>> = moves.collect();
    let outcomes = join_all(moves.into_iter().map(async |started| match started {
        Ok(started) => started.wait(deadline).await,
        Err(error) => Err(error),
    }))
    .await;
    let mut outcomes = outcomes.into_iter();
    let topics = requested.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .zip(&mut outcomes)
            .map(|((partition, _), outcome)| result(broker, *partition, &outcome))
            .collect();
        DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions)
    });
    DeleteRecordsResponse::default().with_topics(topics.collect())
}

/// `topics drop-damaged`, which needs the same right.
async fn repair(broker: &Broker, requested: &[RequestedTopic], json: &[u8]) -> Result<Repaired, String> {
    let request: RepairRequest = serde_json::from_slice(json).map_err(|error| error.to_string())?;
    let first = requested.first().and_then(|topic| Some((&topic.name, topic.partitions.first()?.0)));
    let (topic, index) = first.ok_or("you need the right Delete on the topic")?;
    let view = broker.leading_view(topic, index, -1).map_err(|_| "its leader has changed: try again")?;

    let image = broker.image();
    let partition =
        image.topic_named(topic).and_then(|it| it.partitions.get(index as usize)).ok_or("it was deleted")?;
    // A drain is how an operator gives up a dead node.
    let is_asked =
        |node: &_| *node != broker.node() && (!image.is_draining(*node) || broker.is_running(*node));
    let others = Vec::from_iter(image.holders(partition).map(|place| place.node).filter(is_asked));
    if view.compactable().is_none() {
        let lost = LostEntries {
            repairs: broker.repairs(),
            group: view.group,
            numbering: image.epoch_numbering(view.group),
            view: Some(std::sync::Arc::clone(&view)),
            others,
            is_dry_run: request.is_dry_run,
        };
        let _turn = broker.budgets().costly_search.acquire(1).await;
        return lost.drop_some(request.from..view.high_watermark()).await.map_err(|error| error.to_string());
    }
    let until = Instant::now() + STANDING_TIMEOUT;
    let ask = async |node| {
        (node, !broker.parts.leader_requests.standings(node, vec![view.group], until).await.is_empty())
    };
    let others = join_all(others.into_iter().map(ask)).await;
    let group = view.group;
    let ask_damage_end = move |node, offset| -> futures_util::future::BoxFuture<'_, _> {
        Box::pin(async move {
            helix_broker::coordinator::node_call::Callee::new(broker, node).damage_end(group, offset).await?
        })
    };
    let _turn = broker.budgets().costly_search.acquire(1).await;
    broker
        .repairs()
        .snapshot_transfers()
        .repair(view, &others, &ask_damage_end, request)
        .await
        .map_err(|error| error.to_string())
}

/// Collects the partitions by topic. If a partition is named more than once, the last offset counts, as in
/// Kafka.
fn merged(request: DeleteRecordsRequest) -> Vec<RequestedTopic> {
    let mut topics: Vec<RequestedTopic> = Vec::new();
    let mut topic_places: HashMap<TopicName, usize> = HashMap::new();
    let mut places: HashMap<(usize, i32), usize> = HashMap::new();
    for topic in request.topics {
        let number = *topic_places.entry(topic.name.clone()).or_insert_with(|| {
            topics.push(RequestedTopic { name: topic.name, partitions: Vec::new() });
            topics.len() - 1
        });
        let partitions = &mut topics[number].partitions;
        for requested in topic.partitions {
            let one = (requested.partition_index, requested.offset);
            match places.get(&(number, requested.partition_index)) {
                Some(&place) => partitions[place] = one,
                None => {
                    places.insert((number, requested.partition_index), partitions.len());
                    partitions.push(one);
                }
            }
        }
    }
    topics
}

fn start(
    broker: &Broker,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<LogStartMove, DeleteRecordsError> {
    if broker.image().topic_named(topic).is_some_and(|topic| internal_topics::is_coordinated(topic)) {
        return Err(DeleteRecordsError::InternalTopic);
    }
    let view = broker.leading_view(topic, partition, -1).map_err(|error| match error {
        ResponseError::UnknownTopicOrPartition => DeleteRecordsError::UnknownPartition,
        _ => DeleteRecordsError::NotLeader,
    })?;
    if !view.config().deletes {
        return Err(DeleteRecordsError::Policy);
    }
    Ok(broker.delete_records(&view, offset))
}

fn result(
    broker: &Broker,
    partition: i32,
    outcome: &Result<i64, DeleteRecordsError>,
) -> DeleteRecordsPartitionResult {
    let out = DeleteRecordsPartitionResult::default().with_partition_index(partition);
    match outcome {
        Ok(log_start) => out.with_low_watermark(*log_start).with_error_code(errors::NONE),
        Err(error) => {
            let code = ResponseError::from(error).code();
            broker.metrics().request_error(ApiKey::DeleteRecords, code);
            out.with_low_watermark(error.log_start().unwrap_or(NO_LOW_WATERMARK)).with_error_code(code)
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    #[test]
    fn the_last_offset_of_a_partition_counts() {
        let topic = |name: &'static str, partitions: &[(i32, i64)]| {
            let one = |(partition, offset): &(i32, i64)| {
                DeleteRecordsPartition::default().with_partition_index(*partition).with_offset(*offset)
            };
            DeleteRecordsTopic::default()
                .with_name(TopicName(StrBytes::from_static_str(name)))
                .with_partitions(partitions.iter().map(one).collect())
        };
        let request = DeleteRecordsRequest::default().with_topics(vec![
            topic("a", &[(0, 1), (1, 2), (0, 3)]),
            topic("b", &[(0, 4)]),
            topic("a", &[(1, 5), (2, 6)]),
        ]);
        let merged: Vec<_> =
            merged(request).into_iter().map(|t| (t.name.to_string(), t.partitions)).collect();
        let expected = [("a".to_owned(), vec![(0, 3), (1, 5), (2, 6)]), ("b".to_owned(), vec![(0, 4)])];
        assert_eq!(merged, expected);
    }
}
