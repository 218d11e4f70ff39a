//! DeleteTopics (key 20).

use std::collections::HashSet;
use std::time::Duration;

use helix_replication::controller::commands::{BaseCommand, CommandOutcome};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC_ID;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use tokio::time::Instant;
use uuid::Uuid;

use super::mutation_quota::MutationQuota;
use crate::handlers::context::Context;
use crate::handlers::request::duplicates::{Occurrence, occurrences};
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::errors::ApiError;

/// First version with topic ids.
const ID_FROM: i16 = 6;
/// First version with error messages, and whose clients know that a quota can be exceeded.
const MESSAGE_FROM: i16 = 5;

pub(crate) const NOT_HOSTED: &str = "this server does not host this topic";
pub(crate) const NAMED_TWICE: &str = "the request names this topic more than once";

/// How a client names a topic: by name, or by id.
type TopicRef = (Option<TopicName>, Uuid);

pub(crate) async fn handle(context: &mut Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let (broker, version) = (context.broker(), context.version);
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let mut topics = request.topics;
    topics.extend(request.topic_names.into_iter().map(|n| DeleteTopicState::default().with_name(Some(n))));
    let topics: Vec<TopicRef> = topics.into_iter().map(|topic| (topic.name, topic.topic_id)).collect();
    let checked = check(topics, &broker.image());
    let image = broker.image();
    let is_enabled = broker.live_config().get().delete_topic_enable;
    let (topics, found): (Vec<TopicRef>, Vec<_>) = checked
        .into_iter()
        .map(|(topic, refused)| match refused {
            _ if !is_enabled => {
                let reason = "delete.topic.enable is false on this broker";
                (topic, Err(ApiError::new(ResponseError::TopicDeletionDisabled, reason)))
            }
            Some(reason) => (topic, Err(ApiError::new(ResponseError::InvalidRequest, reason))),
            None => find(&image, topic),
        })
        .unzip();
    let mut quota = MutationQuota::of(context, MESSAGE_FROM);
    let partitions = |topic: &Uuid| image.topic(*topic).map_or(0, |topic| topic.partitions.len());
    let found: Vec<_> = found.into_iter().map(|topic| quota.admit(context, topic, partitions)).collect();
    let delete = |topics: Vec<Uuid>| {
        let commands = topics.into_iter().map(|topic_id| BaseCommand::DeleteTopic { topic_id });
        broker.controller().submit_all(commands, deadline)
    };
    let outcomes = submit_valid(found, delete).await;
    let responses = topics.into_iter().zip(outcomes).map(|(topic, outcome)| shape(topic, outcome, version));
    DeleteTopicsResponse::default().with_responses(responses.collect()).with_throttle_time_ms(quota.wait_ms())
}

/// Returns each topic once, with an error if the request names it wrongly.
fn check(topics: Vec<TopicRef>, image: &ClusterImage) -> Vec<(TopicRef, Option<&'static str>)> {
    let named = occurrences(&topics);
    let ids: HashSet<Uuid> = topics.iter().filter(|(name, _)| name.is_none()).map(|(_, id)| *id).collect();
    let by_id = |name: &str| {
        let id = image.topic_named(name).map(|topic| topic.topic_id)?;
        ids.contains(&id).then_some(id)
    };
    let twice: HashSet<Uuid> = topics.iter().filter_map(|(name, _)| by_id(name.as_ref()?)).collect();
    let mut out = Vec::new();
    for (mut topic, occurrence) in topics.into_iter().zip(named) {
        let (name, id) = &topic;
        // The result for its name covers its id too.
        if name.is_none() && twice.contains(id) || occurrence == Occurrence::Repeated {
            continue;
        }
        let refused = match name {
            None if id.is_nil() => Some("neither a topic name nor a topic id is given"),
            Some(_) if !id.is_nil() => Some("give either a topic name or a topic id, not both"),
            _ if occurrence == Occurrence::First => Some(NAMED_TWICE),
            Some(name) if by_id(name).is_some() => Some("the request names this topic by its id too"),
            _ => None,
        };
        if let Some(id) = name.as_ref().and_then(|name| by_id(name)) {
            topic.1 = id;
        }
        out.push((topic, refused));
    }
    out
}

/// Finds a topic and completes its name and id.
fn find(image: &ClusterImage, topic: TopicRef) -> (TopicRef, Result<Uuid, ApiError>) {
    let (found, missing) = match &topic.0 {
        Some(name) => (image.topic_named(name), ResponseError::UnknownTopicOrPartition),
        None => (image.topic(topic.1), ResponseError::UnknownTopicId),
    };
    match found {
        Some(found) if found.topic_id == TRANSACTIONS_TOPIC_ID => (
            topic,
            Err(ApiError::new(
                ResponseError::InvalidRequest,
                "without this topic, open transactions would never end",
            )),
        ),
        Some(found) if found.is_registry() => {
            let reason = "the schema registry keeps all schemas in this topic: first run `helix-server schemas release`";
            (topic, Err(ApiError::new(ResponseError::PolicyViolation, reason)))
        }
        Some(topic) => ((Some(TopicName(topic.name.clone().into())), topic.topic_id), Ok(topic.topic_id)),
        None => (topic, Err(ApiError::new(missing, NOT_HOSTED))),
    }
}

fn shape(
    (name, topic_id): TopicRef,
    outcome: Result<CommandOutcome, ApiError>,
    version: i16,
) -> DeletableTopicResult {
    let mut result = DeletableTopicResult::default().with_name(name);
    if version >= ID_FROM {
        result.topic_id = topic_id;
    }
    if let Err(error) = outcome {
        result.error_code = error.code;
        if version >= MESSAGE_FROM {
            result.error_message = error.text();
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str, id: u128) -> TopicRef {
        (Some(TopicName(name.to_owned().into())), Uuid::from_u128(id))
    }

    fn refusals(topics: Vec<TopicRef>) -> Vec<bool> {
        check(topics, &ClusterImage::default()).into_iter().map(|(_, refused)| refused.is_some()).collect()
    }

    #[test]
    fn a_topic_named_twice_gets_one_error() {
        assert_eq!(refusals(vec![named("a", 0), named("b", 0), named("a", 0)]), [true, false]);
        let id: TopicRef = (None, Uuid::from_u128(7));
        assert_eq!(refusals(vec![id.clone(), id]), [true]);
    }

    #[test]
    fn a_topic_is_named_by_its_name_or_by_its_id() {
        assert_eq!(refusals(vec![(None, Uuid::nil())]), [true]);
        assert_eq!(refusals(vec![named("a", 7)]), [true]);
        assert_eq!(refusals(vec![named("a", 0), (None, Uuid::from_u128(7))]), [false, false]);
    }
}
