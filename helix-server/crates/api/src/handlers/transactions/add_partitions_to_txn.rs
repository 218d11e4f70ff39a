//! AddPartitionsToTxn (key 24): adds partitions to a producer's transaction, all or none.

use std::collections::BTreeSet;

use helix_broker::coordinator::transactions::call::{Join, Request};
use helix_broker::coordinator::transactions::state::Member;
use helix_kafka::batch::Producer;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::internal_topics::is_coordinated;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::handlers::context::Context;
use crate::handlers::response::errors;

/// First version with PRODUCER_FENCED (KIP-588), of AddOffsetsToTxn too.
const FENCED_FROM: i16 = 2;

pub(crate) async fn handle(
    context: &mut Context,
    request: AddPartitionsToTxnRequest,
) -> Option<AddPartitionsToTxnResponse> {
    let image = context.broker().image();
    let Some(members) = members(&image, &request) else {
        return Some(not_added(&image, &request, |_| true));
    };
    let producer =
        Producer { id: request.v3_and_below_producer_id.0, epoch: request.v3_and_below_producer_epoch };
    let code = add(context, &request.v3_and_below_transactional_id, producer, members).await?;
    Some(response(&request, |_| move |_| code))
}

/// The response to a request that is refused as a whole.
pub(crate) fn not_added(
    image: &ClusterImage,
    request: &AddPartitionsToTxnRequest,
    may_write: impl Fn(&str) -> bool,
) -> AddPartitionsToTxnResponse {
    response(request, |topic| {
        let may_write = may_write(topic);
        move |number| match may_write {
            true => member(image, topic, number).err().unwrap_or(ResponseError::OperationNotAttempted).code(),
            false => ResponseError::TopicAuthorizationFailed.code(),
        }
    })
}

/// The partitions, each once; `None` if one of them can't be added.
fn members(image: &ClusterImage, request: &AddPartitionsToTxnRequest) -> Option<Vec<Member>> {
    let mut members = BTreeSet::new();
    for topic in &request.v3_and_below_topics {
        for number in &topic.partitions {
            members.insert(member(image, &topic.name, *number).ok()?);
        }
    }
    Some(Vec::from_iter(members))
}

fn member(image: &ClusterImage, topic: &str, partition: i32) -> Result<Member, ResponseError> {
    match image.topic_named(topic) {
        Some(topic) if is_coordinated(topic) => Err(ResponseError::TopicAuthorizationFailed),
        // Even an empty transaction writes a marker. Clients retry on this code.
        Some(topic) if topic.is_mirror() => Err(ResponseError::UnknownTopicOrPartition),
        found => {
            found.and_then(|topic| Member::of(topic, partition)).ok_or(ResponseError::UnknownTopicOrPartition)
        }
    }
}

/// Returns the error code; `None` if the connection is outdated.
pub(super) async fn add(
    context: &Context,
    id: &str,
    producer: Producer,
    members: Vec<Member>,
) -> Option<i16> {
    if id.is_empty() {
        return Some(ResponseError::InvalidRequest.code());
    }
    let join = Request::Join(Join { producer, members, adds: true, known_epoch: None });
    match context.transactions().request_from(id, join, context.sender()).await {
        Ok(_) => Some(errors::NONE),
        Err(error) => errors::of_transaction(error, context.version >= FENCED_FROM).map(|error| error.code()),
    }
}

/// The response with these error codes. `of_topic` is called once for all partitions of a topic.
pub(crate) fn response<'a, F: Fn(i32) -> i16>(
    request: &'a AddPartitionsToTxnRequest,
    of_topic: impl Fn(&'a str) -> F,
) -> AddPartitionsToTxnResponse {
    let topics = request.v3_and_below_topics.iter().map(|topic| {
        let code = of_topic(&topic.name);
        let partitions = topic.partitions.iter().map(|number| {
            let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*number);
            result.with_partition_error_code(code(*number))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}
