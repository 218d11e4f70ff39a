//! Changes of topics. Each is a Kafka request, so the log names them like those of other clients.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use serde::Deserialize;

use super::configs::TOPIC;
use super::question;
use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::config::units::plain_value;
use crate::controller::internal_topics::{self, GROUPS_TOPIC, TRANSACTIONS_TOPIC};

const CREATE_VERSION: i16 = 7;
const DELETE_VERSION: i16 = 6;
const ALTER_VERSION: i16 = 1;
const PARTITIONS_VERSION: i16 = 3;
const TIMEOUT_MS: i32 = 10_000;
/// The operations on a value of the configuration.
const SET: i8 = 0;
const DELETE: i8 = 1;

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// A new topic. -1 stands for the cluster's default.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTopic {
    topic: String,
    #[serde(default = "default_number")]
    partitions: i32,
    #[serde(default = "default_number")]
    replicas: i32,
    #[serde(default, deserialize_with = "question::short_map")]
    configs: BTreeMap<String, String>,
}

const fn default_number() -> i32 {
    -1
}

pub(super) async fn create_topic(viewer: &Viewer, new: NewTopic) -> Result<(), Refusal> {
    viewer.check_changes()?;
    let replicas = i16::try_from(new.replicas).map_err(|_| Refusal::invalid("too many replicas"))?;
    let config = |(name, value): (String, String)| {
        let value = plain_value(&name, value.trim()).map_err(Refusal::invalid)?;
        Ok(CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into())))
    };
    let topic = CreatableTopic::default()
        .with_name(name(&new.topic))
        .with_num_partitions(new.partitions)
        .with_replication_factor(replicas)
        .with_configs(new.configs.into_iter().map(config).collect::<Result<_, Refusal>>()?);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = viewer.call(CREATE_VERSION, &request).await?;
    let created = response.topics.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(created.error_code, created.error_message.as_deref())
}

/// Names a topic.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OldTopic {
    topic: String,
}

pub(super) async fn delete_topic(viewer: &Viewer, old: &OldTopic) -> Result<(), Refusal> {
    check_topic(viewer, &old.topic)?;
    let topic = DeleteTopicState::default().with_name(Some(name(&old.topic)));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = viewer.call(DELETE_VERSION, &request).await?;
    let deleted = response.responses.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(deleted.error_code, deleted.error_message.as_deref())
}

/// New values for the configuration of a topic. `None` stands for the cluster's default.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewConfigs {
    topic: String,
    #[serde(deserialize_with = "question::short_map")]
    configs: BTreeMap<String, Option<String>>,
    /// Only checks them.
    #[serde(default)]
    preview: bool,
}

/// Returns the values as they are stored.
pub(super) async fn alter_topic(viewer: &Viewer, new: NewConfigs) -> Result<Vec<Option<String>>, Refusal> {
    check_topic(viewer, &new.topic)?;
    let (mut configs, mut stored) = (Vec::new(), Vec::new());
    for (name, value) in new.configs {
        let value =
            value.map(|value| plain_value(&name, value.trim())).transpose().map_err(Refusal::invalid)?;
        stored.push(value.clone());
        let config =
            AlterableConfig::default().with_config_operation(if value.is_some() { SET } else { DELETE });
        configs.push(config.with_name(name.into()).with_value(value.map(StrBytes::from)));
    }
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(new.topic.into())
        .with_configs(configs);
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(new.preview);
    let response = viewer.call(ALTER_VERSION, &request).await?;
    let altered = response.responses.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(altered.error_code, altered.error_message.as_deref()).map(|()| stored)
}

/// The number of partitions that a topic should have.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPartitions {
    topic: String,
    partitions: i32,
    /// Only checks it.
    #[serde(default)]
    preview: bool,
}

pub(super) async fn add_partitions(viewer: &Viewer, new: &NewPartitions) -> Result<(), Refusal> {
    check_topic(viewer, &new.topic)?;
    let topic = CreatePartitionsTopic::default()
        .with_name(name(&new.topic))
        .with_count(new.partitions)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(new.preview);
    let response = viewer.call(PARTITIONS_VERSION, &request).await?;
    let grown = response.results.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(grown.error_code, grown.error_message.as_deref())
}

/// Refuses to change an internal topic, on which all groups or all transactions depend.
fn check_topic(viewer: &Viewer, topic: &str) -> Result<(), Refusal> {
    viewer.check_changes()?;
    let is_internal = match viewer.sees_topic(topic) {
        true => viewer.image.topic_named(topic).is_some_and(|topic| internal_topics::is_coordinated(topic)),
        false => [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic),
    };
    if is_internal {
        return Err(Refusal::denied(format!(
            "{topic} is an internal topic, which the console doesn't change: use helix-server topics if you must"
        )));
    }
    Ok(())
}
