//! OffsetDelete (key 47, KIP-496): deletes a group's committed offsets of partitions that it does not
//! consume.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::GroupError;
use helix_broker::coordinator::groups::committed::{DeleteOffsets, OffsetKey};
use helix_broker::coordinator::{CoordinatorError, GroupCoordinators};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::handlers::context::Context;
use crate::handlers::response::errors;

pub(crate) async fn handle(context: &mut Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let groups = context.groups();
    // As in Kafka, offsets can be committed for a group with an empty name, but not deleted.
    if request.group_id.is_empty() {
        return OffsetDeleteResponse::default().with_error_code(ResponseError::InvalidGroupId.code());
    }
    let image = groups.broker().image();
    let key = |topic: &Arc<str>, partition: i32| OffsetKey { topic: Arc::clone(topic), partition };
    let mut keys = BTreeSet::new();
    for topic in &request.topics {
        let Some(found) = image.topic_named(&topic.name) else { continue };
        let name: Arc<str> = found.name.as_str().into();
        let numbers = topic.partitions.iter().map(|partition| partition.partition_index);
        let exists =
            |number: &i32| usize::try_from(*number).is_ok_and(|number| number < found.partitions.len());
        keys.extend(numbers.filter(exists).map(|number| key(&name, number)));
    }
    let call = DeleteOffsets { group: request.group_id.to_string(), keys: keys.into_iter().collect() };
    let codes = match delete(groups, call).await {
        Ok(codes) => codes,
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
    };
    let topics = request.topics.iter().map(|topic| {
        let name = image.topic_named(&topic.name).map(|topic| Arc::from(topic.name.as_str()));
        let partitions = topic.partitions.iter().map(|partition| {
            let number = partition.partition_index;
            let unknown = ResponseError::UnknownTopicOrPartition.code();
            let code =
                name.as_ref().and_then(|name| codes.get(&key(name, number))).copied().unwrap_or(unknown);
            OffsetDeleteResponsePartition::default().with_partition_index(number).with_error_code(code)
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

async fn delete(
    groups: &GroupCoordinators,
    call: DeleteOffsets,
) -> Result<BTreeMap<OffsetKey, i16>, ResponseError> {
    let group = call.group.clone();
    let pending = groups.call(&group, |reply| GroupCall::DeleteOffsets(call, reply));
    let limit = Duration::from_millis(groups.broker().config().offsets_commit_timeout_ms);
    let answer = tokio::time::timeout(limit, pending).await.unwrap_or(Err(CoordinatorError::NotAvailable))?;
    let results = answer.map_err(|error| ResponseError::from(&error))?;
    let code = |error: Option<&GroupError>| error.map_or(errors::NONE, |e| ResponseError::from(e).code());
    Ok(results.into_iter().map(|(key, error)| (key, code(error.as_ref()))).collect_map())
}
