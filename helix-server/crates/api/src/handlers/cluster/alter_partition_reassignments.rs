//! AlterPartitionReassignments (key 45, KIP-455): moves partitions, or cancels their moves. Helix's commands also
//! rebalance the cluster with it.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::{MOVES_TAG, MoveAction};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::{Reason, Reassignment};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use tokio::time::Instant;

use super::cordons::Cordons;
use crate::handlers::context::Context;
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::errors::ApiError;

/// Kafka's controller waits for its log however short the timeout is.
const LEAST_TIMEOUT: Duration = Duration::from_secs(1);
/// Later errors of a request have no message, so that the response stays as small as the request.
const MAX_MESSAGES: usize = 1000;
/// A list of names takes many times its JSON.
const MAX_ACTION_BYTES: usize = 64 << 10;

pub(crate) async fn handle(
    context: &mut Context,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let broker = context.broker();
    let plan = match action(&request) {
        Ok(Some(MoveAction::Resize)) => return reassign(broker, &request, Reason::Nodes).await,
        Ok(None) => return reassign(broker, &request, Reason::Operator).await,
        Ok(Some(MoveAction::Rebalance(wanted))) => broker.rebalance(&wanted).await.map(Some),
        Ok(Some(MoveAction::ReleaseHold)) => {
            broker.release_hold().await.map(|()| None).map_err(|it| it.to_string())
        }
        Err(_) => Err(
            "the action is too long, or this node does not know it: name fewer topics, or upgrade the node"
                .to_owned(),
        ),
    };
    let response = AlterPartitionReassignmentsResponse::default().with_error_message(None);
    match plan.and_then(|plan| serde_json::to_vec(&plan).map_err(|error| error.to_string())) {
        Ok(json) => response.with_unknown_tagged_field(MOVES_TAG, json.into()),
        Err(reason) => response
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_error_message(Some(reason.into())),
    }
}

pub(crate) fn action(request: &AlterPartitionReassignmentsRequest) -> serde_json::Result<Option<MoveAction>> {
    let json = request.unknown_tagged_fields.get(&MOVES_TAG);
    json.map(|json| serde_json::from_slice(&json[..json.len().min(MAX_ACTION_BYTES)])).transpose()
}

async fn reassign(
    broker: &Broker,
    request: &AlterPartitionReassignmentsRequest,
    reason: Reason,
) -> AlterPartitionReassignmentsResponse {
    let may_resize = request.allow_replication_factor_change;
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)).max(LEAST_TIMEOUT);
    let (image, mut messages) = (broker.image(), 0);
    let mut limited = |error: ApiError| {
        messages += 1;
        if messages > MAX_MESSAGES { ApiError { message: None, ..error } } else { error }
    };
    let cordons = Cordons::of(&image);
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let parts =
            topic.partitions.iter().map(|one| reassignment(&image, &cordons, &topic.name, one, may_resize));
        wanted.extend(parts.map(|part| part.map_err(&mut limited)));
    }
    let submit = async |valid: Vec<Reassignment>| {
        // The metadata can't tell the new factor of `topics alter` from a move that the cluster has planned.
        let factor =
            |it: &Reassignment| Some(((it.topic_id, it.partition), it.replicas.as_ref()?.len() as u16));
        let resized = valid.iter().filter(|_| reason != Reason::Operator).filter_map(factor);
        match broker.limit_factors(&Vec::from_iter(resized)).await {
            Ok(()) => broker.reassign(reason, valid, Instant::now() + timeout).await,
            Err(error) => vec![Err(error); valid.len()],
        }
    };
    let mut outcomes = submit_valid(wanted, submit).await.into_iter();
    let mut answered = 0;
    let mut result = |partition: &ReassignablePartition| {
        let result = ReassignablePartitionResponse::default().with_partition_index(partition.partition_index);
        let Some(Err(error)) = outcomes.next() else { return result.with_error_message(None) };
        answered += 1;
        result
            .with_error_code(error.code)
            .with_error_message(error.text().filter(|_| answered <= MAX_MESSAGES))
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(&mut result).collect();
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_resize)
        .with_error_message(None)
        .with_responses(topics.collect())
}

fn reassignment(
    image: &ClusterImage,
    cordons: &Cordons,
    topic: &str,
    wanted: &ReassignablePartition,
    may_resize: bool,
) -> Result<Reassignment, ApiError> {
    let unknown =
        |what| ApiError::new(ResponseError::UnknownTopicOrPartition, format!("there is no such {what}"));
    let topic = image.topic_named(topic).ok_or_else(|| unknown("topic"))?;
    let number = u32::try_from(wanted.partition_index).map_err(|_| unknown("partition"))?;
    let partition = topic.partitions.get(number as usize).ok_or_else(|| unknown("partition"))?;
    let now = partition.replicas.len();
    let (count, brokers) = (wanted.replicas.as_ref().map_or(now, Vec::len), image.brokers().count());
    if count > brokers {
        let message = format!("it names {count} replicas, but the cluster has {brokers} broker(s)");
        return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
    }
    if count != now && count > 0 && !may_resize {
        let message = format!("it would change the number of replicas from {now} to {count}");
        return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
    }
    let replicas =
        wanted.replicas.as_ref().map(|all| Vec::from_iter(all.iter().map(|broker| NodeId(broker.0))));
    let leaving = image.moves().of(partition.group).map_or(&[][..], |one| &one.before);
    let is_new = |node: &NodeId| partition.replicas.iter().chain(leaving).all(|place| place.node != *node);
    cordons.check_added(replicas.iter().flatten().copied().filter(is_new))?;
    Ok(Reassignment { topic_id: topic.topic_id, partition: number, replicas, expected: None })
}
