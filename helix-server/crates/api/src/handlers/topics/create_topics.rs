//! CreateTopics (key 19).

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::SubmitError;
use helix_platform::config::topic::tier_rules;
use helix_platform::config::{describe, topic};
use helix_platform::ids::NodeId;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_replication::controller::commands::{BaseCommand, CommandOutcome, NewTopic};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;

use super::mirrors::{self, ByCopier};
use super::mutation_quota::{MutationQuota, limit_new_partitions};
use super::{attachments, names};
use crate::handlers::cluster::cordons::Cordons;
use crate::handlers::configs::check_length;
use crate::handlers::context::Context;
use crate::handlers::produce::schema_rules;
use crate::handlers::request::duplicates::{Occurrence, duplicate_topic, occurrences};
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::budget::{ResponseBudget, part_bytes};
use crate::handlers::response::errors::ApiError;

/// First version whose response contains the new topic's configuration (KIP-525).
const CONFIGS_FROM: i16 = 5;
/// First version whose clients know that a quota can be exceeded.
const STRICT_QUOTA_FROM: i16 = 6;

pub(crate) async fn handle(context: &mut Context, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let services = Arc::clone(&context.services);
    let broker = &*services.broker;
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let by_copier = mirrors::by_copier(context, &request.unknown_tagged_fields);
    let (is_alone, mut history) = (request.topics.len() == 1, None);
    let named = occurrences(request.topics.iter().map(|topic| &topic.name));
    // A topic that the request names more than once gets one error.
    let requested =
        request.topics.into_iter().zip(named).filter(|(_, occurrence)| *occurrence != Occurrence::Repeated);
    let (mut topics, mut resolved, mut names) = (Vec::new(), Vec::new(), HashSet::new());
    let (cordons, mut with_default) = (Cordons::of(&broker.image()), HashSet::new());
    for (topic, occurrence) in requested {
        with_default.extend((topic.replication_factor == -1).then(|| topic.name.to_string()));
        resolved.push(match occurrence {
            Occurrence::Unique => attachments::of(broker, &topic, by_copier.clone(), is_alone)
                .map(|found| history = found)
                .and_then(|()| check_mirror(&topic, by_copier.clone()))
                .and_then(|()| resolve(broker, &topic, &mut names))
                .and_then(|new| check_cordons(broker, &cordons, &new).map(|()| new)),
            _ => Err(duplicate_topic()),
        });
        topics.push(topic);
        tokio::task::consume_budget().await;
    }
    limit_new_partitions(&mut resolved, partitions);
    let mut quota = MutationQuota::of(context, STRICT_QUOTA_FROM);
    if !request.validate_only {
        let admit = |topic| quota.admit(context, topic, partitions);
        resolved = resolved.into_iter().map(admit).collect();
    }
    let Context { services, version, response_budget, .. } = context;
    let (broker, version) = (&*services.broker, *version);
    let create = |mut topics: Vec<NewTopic>| async move {
        match history {
            _ if request.validate_only => validate(broker, topics),
            Some(history) => vec![broker.create_attached(topics.remove(0), history, timeout).await],
            None => broker.create_topics(topics, |name| with_default.contains(name), timeout).await,
        }
    };
    let outcomes = submit_valid(resolved, create).await;
    let mut results = Vec::with_capacity(topics.len());
    for (topic, outcome) in topics.into_iter().zip(outcomes) {
        results.push(shape(broker, topic, outcome, version, response_budget).await);
        tokio::task::consume_budget().await;
    }
    CreateTopicsResponse::default().with_topics(results).with_throttle_time_ms(quota.wait_ms())
}

fn check_mirror(topic: &CreatableTopic, by_copier: ByCopier) -> Result<(), ApiError> {
    let may_be_mirror = by_copier? && topic.name.as_str() != GROUPS_TOPIC;
    let of_mirrors = topic.configs.iter().find(|config| topic::OF_MIRRORS.contains(&config.name.as_str()));
    of_mirrors.filter(|_| !may_be_mirror).map_or(Ok(()), |config| Err(mirrors::reserved(&config.name)))
}

/// Tools create topics that may exist, and rely on the error that says so.
fn check_cordons(broker: &Broker, cordons: &Cordons, topic: &NewTopic) -> Result<(), ApiError> {
    if broker.image().topic_named(&topic.name).is_some() {
        return Ok(());
    }
    cordons.check_new(topic.assignments.as_deref(), usize::try_from(topic.replication_factor).unwrap_or(0))
}

fn partitions(topic: &NewTopic) -> usize {
    let assigned = topic.assignments.as_ref().map(Vec::len);
    assigned.unwrap_or_else(|| usize::try_from(topic.partitions).unwrap_or(0))
}

/// Applies the commands to a copy of the metadata and returns the outcomes.
fn validate(broker: &Broker, topics: Vec<NewTopic>) -> Vec<Result<CommandOutcome, SubmitError>> {
    let image = broker.image();
    let outcomes =
        topics.into_iter().map(|topic| ClusterImage::clone(&image).apply(BaseCommand::CreateTopic(topic)));
    outcomes.map(|outcome| outcome.map_err(SubmitError::Refused)).collect()
}

/// Converts a requested topic into a command, with the defaults filled in. `names` holds the names in the
/// request so far, with '_' for '.'.
fn resolve(
    broker: &Broker,
    topic: &CreatableTopic,
    names: &mut HashSet<String>,
) -> Result<NewTopic, ApiError> {
    names::check(&topic.name)
        .map_err(|reason| ApiError::new(ResponseError::InvalidTopicException, reason))?;
    // An earlier release may have created it, and tools rely on the error that says so.
    if topic.name.as_str() == names::METADATA_TOPIC && broker.image().topic_named(&topic.name).is_none() {
        return Err(ApiError::new(
            ResponseError::InvalidRequest,
            "this name is reserved for the metadata log: choose another one",
        ));
    }
    if topic.name.as_str() == TRANSACTIONS_TOPIC {
        return Err(ApiError::new(
            ResponseError::InvalidRequest,
            "the first transactional producer creates this topic",
        ));
    }
    if topic.num_partitions == 0 || topic.num_partitions < -1 {
        return Err(ApiError::new(
            ResponseError::InvalidPartitions,
            "number of partitions must be at least 1",
        ));
    }
    if topic.replication_factor == 0 || topic.replication_factor < -1 {
        return Err(ApiError::new(
            ResponseError::InvalidReplicationFactor,
            "replication factor must be at least 1, or -1 for the broker's default",
        ));
    }
    check_collision(broker, &topic.name, names)?;
    let mut configs = BTreeMap::new();
    for config in &topic.configs {
        let Some(value) = &config.value else {
            let reason = format!("{} has no value; leave it out to take the default", config.name.as_str());
            return Err(ApiError::new(ResponseError::InvalidConfig, reason));
        };
        check_length(&config.name, value)?;
        topic::check(&config.name, value)
            .map_err(|error| ApiError::new(ResponseError::InvalidConfig, error.to_string()))?;
        configs.insert(config.name.to_string(), value.trim().to_owned());
    }
    topic::check_lags(&configs, &broker.config(), |name| configs.contains_key(name))
        .and_then(|()| tier_rules::check(&configs, &broker.config(), |_| true))
        .and_then(|()| {
            broker.check_via_store(&BTreeMap::new(), &configs, topic.name.as_str() == GROUPS_TOPIC)
        })
        .and_then(|()| schema_rules::check_configs(&BTreeMap::new(), &configs, |_| false))
        .map_err(|reason| ApiError::new(ResponseError::InvalidConfig, reason))?;
    Ok(NewTopic {
        name: topic.name.to_string(),
        topic_id: broker.env().random_uuid(),
        partitions: broker.partitions_or_default(topic.num_partitions),
        replication_factor: broker.replication_or_default(topic.replication_factor),
        assignments: assignments(topic)?,
        configs: broker.new_topic_configs(&topic.name, configs),
    })
}

/// Refuses a name that differs from an existing one only in '.' and '_', as Kafka does: both would be the
/// same in names of metrics.
fn check_collision(broker: &Broker, name: &str, names: &mut HashSet<String>) -> Result<(), ApiError> {
    let collision = |with: &str| {
        let reason = format!("topic name {name:?} collides with {with}: '.' and '_' are treated as equal");
        Err(ApiError::new(ResponseError::InvalidTopicException, reason))
    };
    if let Some(other) = broker.image().topic_colliding_with(name) {
        return collision(&format!("{:?}", other.name));
    }
    if names.insert(name.replace('.', "_")) { Ok(()) } else { collision("another topic in this request") }
}

fn assignments(topic: &CreatableTopic) -> Result<Option<Vec<Vec<NodeId>>>, ApiError> {
    if topic.assignments.is_empty() {
        return Ok(None);
    }
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        return Err(ApiError::new(
            ResponseError::InvalidRequest,
            "give either an assignment, or partitions and replication factor: with an assignment both must be -1",
        ));
    }
    let mut sorted: Vec<&CreatableReplicaAssignment> = topic.assignments.iter().collect();
    sorted.order_by_key(|a| a.partition_index);
    if sorted.iter().enumerate().any(|(expected, a)| a.partition_index != expected as i32) {
        return Err(ApiError::new(
            ResponseError::InvalidReplicaAssignment,
            "the assignment must name the partitions 0, 1, 2, ... without a gap",
        ));
    }
    Ok(Some(sorted.iter().map(|a| a.broker_ids.iter().map(|b| NodeId(b.0)).collect()).collect()))
}

/// The configuration that the topic has, or would have with `validate_only` (KIP-525).
fn configs(broker: &Broker, topic: &CreatableTopic) -> Vec<CreatableTopicConfigs> {
    let own = topic
        .configs
        .iter()
        .filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.trim().to_owned())));
    let own = broker.new_topic_configs(&topic.name, own.collect_map());
    let image = broker.image();
    let entries = describe::topic(broker.live_config(), &own, broker.altered(&image));
    let shape = |entry: describe::ConfigEntry| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(entry.name))
            .with_value(entry.value.map(StrBytes::from_string))
            .with_read_only(entry.read_only)
            .with_config_source(entry.source as i8)
    };
    entries.into_iter().map(shape).collect()
}

async fn shape(
    broker: &Broker,
    topic: CreatableTopic,
    outcome: Result<CommandOutcome, ApiError>,
    version: i16,
    response_budget: &mut ResponseBudget,
) -> CreatableTopicResult {
    let shown = if version >= CONFIGS_FROM && outcome.is_ok() {
        let bytes = |configs: &Vec<CreatableTopicConfigs>| {
            configs.iter().map(|one| part_bytes::<_, ()>(one, 0, version)).sum()
        };
        response_budget.hold(async { configs(broker, &topic) }, bytes).await
    } else {
        None
    };
    let result = CreatableTopicResult::default().with_name(topic.name).with_error_message(None);
    match outcome {
        Ok(CommandOutcome::TopicCreated { topic_id, partitions, replication_factor }) => {
            let result = if version >= 7 { result.with_topic_id(topic_id) } else { result };
            if version < CONFIGS_FROM {
                return result;
            }
            let result = result.with_num_partitions(partitions).with_replication_factor(replication_factor);
            match shown {
                Some(shown) => result.with_configs(Some(shown)),
                // The topic exists even though its configuration does not fit into the response.
                None => result
                    .with_configs(None)
                    .with_topic_config_error_code(ResponseError::InvalidRequest.code()),
            }
        }
        Ok(_) => result,
        Err(error) => {
            let message = error.text();
            result.with_error_code(error.code).with_error_message(message)
        }
    }
}
