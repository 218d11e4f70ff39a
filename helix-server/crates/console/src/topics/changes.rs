//! Changes of topics. Each is a Kafka request, so the log names them like those of other clients.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use helix_platform::config::value::units::plain_value;
use helix_platform::ids::NodeId;
use helix_platform::security::acl::Operation;
use helix_replication::controller::image::internal_topics::{self, SCHEMAS_TOPIC};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use serde::Deserialize;

use crate::http::question;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

const CREATE_VERSION: i16 = 7;
const DELETE_VERSION: i16 = 6;
const RECORDS_VERSION: i16 = 2;
const PARTITIONS_VERSION: i16 = 3;
const TIMEOUT_MS: i32 = 10_000;
/// Less than the console waits for another node.
const FORWARDED_TIMEOUT_MS: i32 = 4000;
const HIGH_WATERMARK: i64 = -1;

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// A new topic. -1 stands for the cluster's default.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewTopic {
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

pub(crate) async fn create_topic(viewer: &Viewer, new: NewTopic) -> Result<(), Refusal> {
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
pub(crate) struct OldTopic {
    topic: String,
}

pub(crate) async fn delete_topic(viewer: &Viewer, old: &OldTopic) -> Result<(), Refusal> {
    viewer.check_changes_of(&old.topic)?;
    let topic = DeleteTopicState::default().with_name(Some(name(&old.topic)));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = viewer.call(DELETE_VERSION, &request).await?;
    let deleted = response.responses.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(deleted.error_code, deleted.error_message.as_deref())
}

/// Deletes all records of a topic. Its settings and offsets stay.
pub(crate) async fn empty_topic(viewer: &Viewer, old: &OldTopic) -> Result<(), Refusal> {
    viewer.check_changes_of(&old.topic)?;
    let topic = viewer.topic(Operation::Delete, &old.topic)?;
    if topic.is_mirror() || topic.name == SCHEMAS_TOPIC {
        return Err(Refusal::invalid("the console doesn't empty mirrors, or the topic of a schema registry"));
    }
    if !internal_topics::config_of(&topic, &viewer.broker().config()).deletes {
        return Err(Refusal::invalid(
            "to empty a compacted topic, add delete to its cleanup.policy. Remove it afterwards, or \
             retention will delete old keys",
        ));
    }
    // Nothing is deleted unless all leaders can be asked.
    let mut led = BTreeMap::<NodeId, Vec<i32>>::new();
    for (number, partition) in (0..).zip(&topic.partitions) {
        let offline = || {
            Refusal::unavailable(format!(
                "partition {number} is offline, so nothing was deleted: start its replicas"
            ))
        };
        led.entry(viewer.broker().live_leader(partition.group).ok_or_else(offline)?)
            .or_default()
            .push(number);
    }
    led.keys().try_for_each(|node| viewer.check_reach(*node))?;
    let deletions = led.into_iter().map(|(node, numbers)| delete_records(viewer, node, &old.topic, numbers));
    join_all(deletions).await.into_iter().collect::<Result<(), _>>().map_err(|Refusal { status, reason }| {
        Refusal::new(status, format!("the topic may be only partly emptied, so check its offsets: {reason}"))
    })
}

async fn delete_records(
    viewer: &Viewer,
    leader: NodeId,
    topic: &str,
    numbers: Vec<i32>,
) -> Result<(), Refusal> {
    let whole =
        |number| DeleteRecordsPartition::default().with_partition_index(number).with_offset(HIGH_WATERMARK);
    let topic = DeleteRecordsTopic::default()
        .with_name(name(topic))
        .with_partitions(numbers.into_iter().map(whole).collect());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(FORWARDED_TIMEOUT_MS);
    let response = viewer.call_on(leader, RECORDS_VERSION, &request).await?;
    let deleted = response.topics.first().ok_or_else(Refusal::no_response)?;
    deleted.partitions.iter().try_for_each(|it| Refusal::check(it.error_code, None))
}

/// The number of partitions that a topic should have.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewPartitions {
    topic: String,
    partitions: i32,
    /// Only checks it.
    #[serde(default)]
    preview: bool,
}

pub(crate) async fn add_partitions(viewer: &Viewer, new: &NewPartitions) -> Result<(), Refusal> {
    viewer.check_changes_of(&new.topic)?;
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
