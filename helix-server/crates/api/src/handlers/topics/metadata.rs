//! Metadata (key 3): brokers, topics, partitions and their leaders.

use std::collections::HashMap;
use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::SubmitError;
use helix_platform::config::topic::MIRROR;
use helix_platform::ops::conditions::STUCK_TAG;
use helix_platform::ops::reports::losses::{Extent, RECOVERIES_TAG};
use helix_platform::ops::reports::mirror_fields::{is_tagged, tagged};
use helix_raft::planted;
use helix_replication::controller::commands::{BrokerRegistration, CommandError, CommandOutcome};
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage, internal_topics};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::task::consume_budget;
use uuid::Uuid;

use super::mutation_quota::MAX_NEW_PARTITIONS;
use super::{names, partition_state};
use crate::handlers::access::operations;
use crate::handlers::audit;
use crate::handlers::cluster::cordons::Cordons;
use crate::handlers::context::Context;
use crate::handlers::request::duplicates::{Occurrence, occurrences};

/// First version with topic ids in the request (KIP-516).
const BY_ID_FROM: i16 = 12;
/// First version whose clients know the error `LISTENER_NOT_FOUND`.
const LISTENER_NOT_FOUND_FROM: i16 = 6;
/// First version with authorized operations (KIP-430).
const OPERATIONS_FROM: i16 = 8;
/// Last version with authorized operations of the cluster; DescribeCluster replaces it.
const CLUSTER_OPERATIONS_UNTIL: i16 = 10;

pub(crate) async fn handle(context: &mut Context, mut request: MetadataRequest) -> MetadataResponse {
    let (broker, version) = (&Arc::clone(&context.services.broker), context.version);
    if version < BY_ID_FROM && has_topic_ids(request.topics.as_deref()) {
        return refused(request, version);
    }
    request.topics = request.topics.map(distinct);
    let auto_create = request.allow_auto_topic_creation && broker.config().auto_create_topics_enable;
    let image = image_with_leaders(broker, request.topics.as_deref(), version).await;
    // Version 0 has no null: an empty list means all topics.
    let mut topics = match request.topics.filter(|requested| version > 0 || !requested.is_empty()) {
        None => all_topics(context, &image).await,
        Some(requested) => named_topics(context, &image, requested, auto_create).await,
    };
    let image = broker.image();
    let brokers = visible_brokers(broker, &image)
        .into_iter()
        .filter_map(|registered| {
            let (host, port) = broker.endpoint(&image, registered.node, &context.session.listener)?;
            let out = MetadataResponseBroker::default()
                .with_node_id(BrokerId(registered.node.0))
                .with_host(StrBytes::from_string(host.to_owned()))
                .with_port(i32::from(port))
                .with_rack(registered.rack.clone().map(StrBytes::from_string));
            Some(out)
        })
        .collect();
    if (OPERATIONS_FROM..).contains(&version) && request.include_topic_authorized_operations {
        topics.iter_mut().for_each(|topic| topic.topic_authorized_operations = operations::on_topic(true));
    }
    let out = MetadataResponse::default();
    let out = if (OPERATIONS_FROM..=CLUSTER_OPERATIONS_UNTIL).contains(&version) {
        let allowed = operations::on_cluster(request.include_cluster_authorized_operations);
        out.with_cluster_authorized_operations(allowed)
    } else {
        out
    };
    let mut out = if is_tagged(&request.unknown_tagged_fields) {
        name_mirrors(&image, &mut topics);
        out.with_unknown_tagged_fields(tagged(&()))
    } else {
        out
    };
    if request.unknown_tagged_fields.contains_key(&RECOVERIES_TAG) {
        name_losses(&image, &mut topics);
        out.unknown_tagged_fields
            .extend(image.recoveries().is_holding().then(|| (RECOVERIES_TAG, Default::default())));
    }
    if request.unknown_tagged_fields.contains_key(&STUCK_TAG) && broker.health().stalls().metadata {
        out.unknown_tagged_fields.insert(STUCK_TAG, Default::default());
    }
    out.with_brokers(brokers)
        .with_cluster_id(Some(StrBytes::from_string(broker.cluster_id().to_string())))
        .with_controller_id(BrokerId(broker.controller_node().0))
        .with_topics(topics)
}

/// Tells a copier the source of each mirror.
fn name_mirrors(image: &ClusterImage, topics: &mut [MetadataResponseTopic]) {
    for topic in topics {
        if let Some(source) = image.topic(topic.topic_id).and_then(|found| found.configs.get(MIRROR)) {
            topic.unknown_tagged_fields = tagged(source);
        }
    }
}

/// Tells a command which offsets recoveries have lost, and how far partitions have got.
fn name_losses(image: &ClusterImage, topics: &mut [MetadataResponseTopic]) {
    for topic in topics {
        let Some(found) = topic.name.as_ref().and_then(|name| image.topic_named(name)) else { continue };
        for (out, partition) in topic.partitions.iter_mut().zip(&found.partitions) {
            let extent =
                Some(image.recoveries().extent_of(partition.group)).filter(|it| *it != Extent::default());
            let json = extent.and_then(|it| serde_json::to_vec(&it).ok());
            out.unknown_tagged_fields.extend(json.map(|json| (RECOVERIES_TAG, json.into())));
        }
    }
}

/// The response to a request with topic ids in a version without them: every topic gets the error.
fn refused(request: MetadataRequest, version: i16) -> MetadataResponse {
    let topics = request.topics.unwrap_or_default().into_iter();
    let refused = |topic: MetadataRequestTopic| {
        failed(topic.name, topic.topic_id, ResponseError::InvalidRequest, version)
    };
    MetadataResponse::default()
        .with_controller_id(BrokerId(-1))
        .with_cluster_id(None)
        .with_topics(topics.map(refused).collect())
}

fn has_topic_ids(requested: Option<&[MetadataRequestTopic]>) -> bool {
    requested.into_iter().flatten().any(|topic| topic.name.is_none() || !topic.topic_id.is_nil())
}

/// Returns each topic once. If a topic has an id and a name, the id counts.
fn distinct(mut requested: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    for topic in requested.iter_mut().filter(|topic| !topic.topic_id.is_nil()) {
        topic.name = None;
    }
    let named = occurrences(requested.iter().map(|topic| (topic.name.as_ref(), topic.topic_id)));
    requested
        .into_iter()
        .zip(named)
        .filter(|(_, occurrence)| *occurrence != Occurrence::Repeated)
        .map(|(topic, _)| topic)
        .collect()
}

/// The brokers in the response: those that run. A node that is cut off lists all, since its clients may still
/// reach the others and need them to find the current leaders.
fn visible_brokers<'a>(broker: &Broker, image: &'a ClusterImage) -> Vec<&'a BrokerRegistration> {
    let is_cut_off = broker.is_cut_off();
    image.brokers().filter(|registered| is_cut_off || broker.is_running(registered.node)).collect()
}

/// The requested topics that exist.
fn requested_topics(
    image: &ClusterImage,
    requested: Option<&[MetadataRequestTopic]>,
    version: i16,
) -> Vec<Arc<TopicImage>> {
    let found = |topic: &MetadataRequestTopic| match &topic.name {
        Some(name) if topic.topic_id.is_nil() => image.topic_named(name).cloned(),
        _ => image.topic(topic.topic_id).cloned(),
    };
    match requested {
        Some(requested) if !(requested.is_empty() && version == 0) => {
            requested.iter().filter_map(found).collect()
        }
        _ => image.topics().cloned().collect(),
    }
}

/// Waits briefly for leaders. A later image could have new partitions, which have none yet.
async fn image_with_leaders(
    broker: &Broker,
    topics: Option<&[MetadataRequestTopic]>,
    version: i16,
) -> Arc<ClusterImage> {
    let before = broker.image();
    let requested = requested_topics(&before, topics, version);
    broker.wait_for_first_leaders(&requested).await;
    broker.wait_for_failover(&requested).await;
    let image = broker.image();
    if !Arc::ptr_eq(&before, &image) && !planted("new-partitions-not-awaited") {
        broker.wait_for_first_leaders(&requested_topics(&image, topics, version)).await;
    }
    image
}

async fn all_topics(context: &mut Context, image: &ClusterImage) -> Vec<MetadataResponseTopic> {
    context.reserve_for(image.topics().map(|topic| 1 + topic.partitions.len()).sum()).await;
    let mut sorted = Vec::from_iter(image.topics());
    sorted.sort_unstable_by_key(|topic| &topic.name);
    let mut topics = Vec::with_capacity(sorted.len());
    for topic in sorted {
        topics.push(describe(context, image, topic));
        consume_budget().await;
    }
    topics
}

async fn named_topics(
    context: &mut Context,
    image: &ClusterImage,
    requested: Vec<MetadataRequestTopic>,
    auto_create: bool,
) -> Vec<MetadataResponseTopic> {
    let mut missing = if auto_create { create_missing(context, &requested).await } else { HashMap::new() };
    let with_created = context.broker().image();
    let found = requested_topics(&with_created, Some(&requested), context.version);
    let partitions: usize = found.into_iter().map(|topic| topic.partitions.len()).sum();
    context.reserve_for(requested.len() + partitions).await;
    let mut topics = Vec::with_capacity(requested.len());
    for topic in requested {
        let error = topic.name.as_ref().and_then(|name| missing.remove(name));
        let is_new = auto_create && topic.name.as_ref().is_some_and(|name| image.topic_named(name).is_none());
        topics.push(one_topic(context, if is_new { &with_created } else { image }, topic, error));
        consume_budget().await;
    }
    topics
}

/// Creates the requested topics that do not exist, concurrently. Returns the error for each topic in case it
/// still does not exist.
async fn create_missing(
    context: &Context,
    requested: &[MetadataRequestTopic],
) -> HashMap<TopicName, ResponseError> {
    let broker = context.broker();
    let image = broker.image();
    let names = requested.iter().filter_map(|topic| topic.name.as_ref());
    let missing = |name: &&TopicName| {
        image.topic_named(name).is_none()
            && names::check(name).is_ok()
            && name.as_str() != names::METADATA_TOPIC
            // The metadata may have lost the topic, whose settings were not the defaults.
            && (!image.recoveries().is_holding() || [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&name.as_str()))
    };
    // The others stay unknown until the client asks again.
    let most = MAX_NEW_PARTITIONS.div_ceil(broker.partitions_or_default(-1).max(1) as usize);
    let mut missing: Vec<&TopicName> = names.filter(missing).take(most).collect();
    if missing.is_empty() {
        return HashMap::new();
    }
    let replicas = usize::try_from(broker.replication_or_default(-1)).unwrap_or(0);
    let is_cordoned = Cordons::of(&image).check_new(None, replicas).is_err();
    // Groups and transactions need their topics, even on a cordoned node.
    let is_refused =
        |name: &mut &TopicName| is_cordoned && ![GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&name.as_str());
    let refused = Vec::from_iter(missing.extract_if(.., is_refused));
    let refused = refused.into_iter().map(|name| (name.clone(), ResponseError::InvalidReplicationFactor));
    let names: Vec<&str> = missing.iter().map(|name| name.as_str()).collect();
    let outcomes = broker.auto_create(&names).await;
    let errors = missing.into_iter().zip(outcomes).map(|(name, outcome)| {
        if let Ok(CommandOutcome::TopicCreated { partitions, .. }) = outcome {
            audit::created_on_use(context, name, partitions);
        }
        let error = match outcome {
            Err(SubmitError::Refused(CommandError::InvalidReplicationFactor { .. })) => {
                ResponseError::InvalidReplicationFactor
            }
            // This node does not know the topic yet, or no controller could take the command. Clients retry.
            _ => ResponseError::LeaderNotAvailable,
        };
        (name.clone(), error)
    });
    errors.chain(refused).collect()
}

/// Describes a topic or returns an error: `refused` if creating it failed.
fn one_topic(
    context: &Context,
    image: &ClusterImage,
    requested: MetadataRequestTopic,
    refused: Option<ResponseError>,
) -> MetadataResponseTopic {
    let version = context.version;
    let Some(name) = requested.name else {
        return match image.topic(requested.topic_id) {
            Some(topic) => describe(context, image, topic),
            None => failed(None, requested.topic_id, ResponseError::UnknownTopicId, version),
        };
    };
    if let Some(topic) = image.topic_named(&name) {
        return describe(context, image, topic);
    }
    let error = match names::check(&name) {
        // The topic may be newer than what this node knows.
        Ok(()) if context.broker().health().stalls().metadata => ResponseError::LeaderNotAvailable,
        Ok(()) => refused.unwrap_or(ResponseError::UnknownTopicOrPartition),
        Err(_) => ResponseError::InvalidTopicException,
    };
    failed(Some(name), Uuid::nil(), error, version)
}

fn failed(
    name: Option<TopicName>,
    topic_id: Uuid,
    error: ResponseError,
    version: i16,
) -> MetadataResponseTopic {
    // Before version 12, the name cannot be null.
    let name = if version < 12 { Some(name.unwrap_or_default()) } else { name };
    let out = MetadataResponseTopic::default().with_error_code(error.code()).with_name(name);
    if version >= 10 { out.with_topic_id(topic_id) } else { out }
}

fn describe(context: &Context, image: &ClusterImage, topic: &TopicImage) -> MetadataResponseTopic {
    let version = context.version;
    let mut partitions: Vec<_> = topic
        .partitions
        .iter()
        .enumerate()
        .map(|(number, partition)| describe_partition(context, image, number as i32, partition))
        .collect();
    steer(context, image, topic, &mut partitions);
    let out = MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.clone()))))
        .with_partitions(partitions)
        .with_is_internal(version >= 1 && internal_topics::is_internal(topic));
    if version >= 10 { out.with_topic_id(topic.topic_id) } else { out }
}

/// Names the followers that stand in for the leaders, if the client names its rack.
fn steer(
    context: &Context,
    image: &ClusterImage,
    topic: &TopicImage,
    described: &mut [MetadataResponsePartition],
) {
    let (broker, session) = (context.broker(), &context.session);
    let Some(rack) = broker.steered_rack(image, topic, &session.client_id) else { return };
    for (out, partition) in described.iter_mut().zip(&topic.partitions).filter(|(it, _)| it.error_code == 0) {
        if let Some(node) = broker.stand_in(topic, partition.group, rack, &session.listener) {
            out.leader_id = BrokerId(node.0);
        }
    }
}

fn describe_partition(
    context: &Context,
    image: &ClusterImage,
    number: i32,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let version = context.version;
    let mut state = partition_state::of(context.broker(), image, partition, &context.session.listener);
    if state.error_code == ResponseError::ListenerNotFound.code() && version < LISTENER_NOT_FOUND_FROM {
        state.error_code = ResponseError::LeaderNotAvailable.code();
    }
    let out = MetadataResponsePartition::default()
        .with_error_code(state.error_code)
        .with_partition_index(number)
        .with_leader_id(state.leader)
        .with_replica_nodes(state.replicas)
        .with_isr_nodes(state.in_sync);
    let out = if version >= 5 { out.with_offline_replicas(state.offline) } else { out };
    if version >= 7 { out.with_leader_epoch(state.leader_epoch) } else { out }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(name: Option<&str>, id: u128) -> MetadataRequestTopic {
        let name = name.map(|name| TopicName(StrBytes::from_string(name.to_owned())));
        MetadataRequestTopic::default().with_name(name).with_topic_id(Uuid::from_u128(id))
    }

    #[test]
    fn each_topic_is_returned_once_and_its_id_overrides_its_name() {
        let all = vec![
            requested(Some("a"), 0),
            requested(Some("b"), 7),
            requested(Some("a"), 0),
            requested(None, 7),
        ];
        assert_eq!(distinct(all), [requested(Some("a"), 0), requested(None, 7)]);
    }

    #[test]
    fn topic_ids_are_refused_in_versions_without_them() {
        assert!(has_topic_ids(Some(&[requested(Some("a"), 0), requested(None, 7)])));
        assert!(has_topic_ids(Some(&[requested(Some("a"), 7)])));
        assert!(!has_topic_ids(Some(&[requested(Some("a"), 0)])) && !has_topic_ids(None));
        let response = refused(MetadataRequest::default().with_topics(Some(vec![requested(None, 7)])), 11);
        assert_eq!(response.topics[0].error_code, ResponseError::InvalidRequest.code());
        assert!(response.brokers.is_empty());
    }
}
