//! TxnOffsetCommit (key 28): stores offsets of a consumer group that take effect if a transaction commits.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::coordinator::CoordinatorError;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::{GroupError, OffsetResults};
use helix_broker::coordinator::groups::committed::{CommitOffsets, InTransaction, NewOffset, OffsetKey};
use helix_broker::coordinator::transactions::call::{Join, TransactionError};
use helix_kafka::batch::Producer;
use helix_replication::controller::image::ClusterImage;
use helix_replication::partition::transactions::Permission;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use tokio::time::{Instant, timeout_at};

use crate::handlers::context::Context;
use crate::handlers::request::topic_ids::TXN_OFFSETS_BY_ID_FROM;
use crate::handlers::response::errors;

/// First version whose clients know TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_FROM: i16 = 4;
/// First version whose clients send no AddOffsetsToTxn (KIP-890).
const ADDS_FROM: i16 = 5;

pub(crate) async fn handle(
    context: &mut Context,
    request: TxnOffsetCommitRequest,
) -> Option<TxnOffsetCommitResponse> {
    if request.transactional_id.is_empty() {
        return Some(response(&request, |_, _| ResponseError::InvalidRequest.code()));
    }
    if request.group_id.is_empty() {
        return Some(response(&request, |_, _| ResponseError::InvalidGroupId.code()));
    }
    let offsets = new_offsets(&context.image(), &request);
    let mut codes: HashMap<(Arc<str>, i32), i16> = HashMap::new();
    let keys: Vec<OffsetKey> = offsets.iter().map(|offset| offset.key.clone()).collect();
    let results = if offsets.is_empty() { Ok(Vec::new()) } else { commit(context, &request, offsets).await };
    match results {
        Ok(results) => {
            for (key, error) in results {
                codes.insert(
                    (key.topic, key.partition),
                    error.map_or(Some(errors::NONE), |error| code(&error, context.version))?,
                );
            }
        }
        Err(error) => {
            let error = match error {
                TransactionError::InvalidState if context.version >= ABORTABLE_FROM => {
                    ResponseError::TransactionAbortable
                }
                error => errors::of_transaction(error, false)?,
            };
            codes.extend(keys.into_iter().map(|key| ((key.topic, key.partition), error.code())));
        }
    }
    let unknown = ResponseError::UnknownTopicOrPartition.code();
    Some(response(&request, |topic, number| {
        codes.get(&(Arc::clone(topic), number)).copied().unwrap_or(unknown)
    }))
}

/// The offsets of partitions that exist. If one is named more than once, the last offset counts.
fn new_offsets(image: &ClusterImage, request: &TxnOffsetCommitRequest) -> Vec<NewOffset> {
    let mut offsets = BTreeMap::new();
    for topic in &request.topics {
        let Some(found) = image.topic_named(&topic.name) else { continue };
        let name: Arc<str> = found.name.as_str().into();
        for partition in &topic.partitions {
            let number = usize::try_from(partition.partition_index).ok();
            let Some(image) = number.and_then(|number| found.partitions.get(number)) else { continue };
            let new = NewOffset {
                key: OffsetKey { topic: Arc::clone(&name), partition: partition.partition_index },
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.as_ref().map(ToString::to_string).unwrap_or_default(),
                incarnation: Some(image.group),
                copy: None,
            };
            offsets.insert(new.key.clone(), new);
        }
    }
    offsets.into_values().collect()
}

async fn commit(
    context: &Context,
    request: &TxnOffsetCommitRequest,
    offsets: Vec<NewOffset>,
) -> Result<OffsetResults, TransactionError> {
    let (groups, broker, adds) = (context.groups(), context.broker(), context.version >= ADDS_FROM);
    let until = Instant::now() + Duration::from_millis(broker.config().offsets_commit_timeout_ms);
    let member = groups.find_partition(&request.group_id).await?;
    if broker.leader_node(member.group) != Some(broker.node()) {
        return Err(CoordinatorError::NotCoordinator.into());
    }
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let known_epoch =
        broker.partition(member.group).and_then(|view| view.transactions().epoch_of(producer.id));
    let join = Join { producer, members: vec![member], adds, known_epoch };
    let number = context.transactions().join(&request.transactional_id, &join, until).await?;
    let permission = Permission { producer, number, starts_at_zero: false };
    let call = CommitOffsets {
        group: request.group_id.to_string(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(ToString::to_string),
        retention_ms: None,
        offsets,
        transaction: Some(InTransaction {
            permission,
            sender: (!adds).then(|| context.sender()),
            is_first: known_epoch.is_none(),
        }),
    };
    let pending = groups.call(&request.group_id, |reply| GroupCall::CommitOffsets(call, reply));
    Ok(timeout_at(until, pending).await.unwrap_or(Err(CoordinatorError::NotAvailable))?)
}

/// `None` if the connection must be closed.
fn code(error: &GroupError, version: i16) -> Option<i16> {
    let is_by_id = version >= TXN_OFFSETS_BY_ID_FROM;
    match error {
        GroupError::OutdatedConnection => None,
        GroupError::TopicDeleted if is_by_id => Some(ResponseError::UnknownTopicId.code()),
        // These errors came with the same version.
        GroupError::GroupIdNotFound | GroupError::StaleMemberEpoch if !is_by_id => {
            Some(ResponseError::IllegalGeneration.code())
        }
        error => Some(ResponseError::from(error).code()),
    }
}

/// The response with this error code for each topic and partition.
pub(crate) fn response(
    request: &TxnOffsetCommitRequest,
    code: impl Fn(&Arc<str>, i32) -> i16,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let name = Arc::from(topic.name.as_str());
        let partitions = topic.partitions.iter().map(|partition| {
            let out =
                TxnOffsetCommitResponsePartition::default().with_partition_index(partition.partition_index);
            out.with_error_code(code(&name, partition.partition_index))
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
