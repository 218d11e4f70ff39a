//! The settings of topics, groups and nodes: what is in force, where it comes from, and changes.

use std::collections::BTreeMap;

use helix_api::handlers::DENIED;
use helix_platform::config::describe::ConfigSource;
use helix_platform::config::topic::{self, Effect, OF_MIRRORS, REGISTRY, TOPIC_PROPERTIES};
use helix_platform::config::value::units::{plain_value, with_unit};
use helix_platform::ids::NodeId;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;
use serde::{Deserialize, Serialize};

use super::http::question;
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

const DESCRIBE_VERSION: i16 = 4;
const ALTER_VERSION: i16 = 1;
/// Kafka's resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
/// The operations on a value.
const SET: i8 = 0;
const DELETE: i8 = 1;
const SOURCES: [(ConfigSource, &str); 6] = [
    (ConfigSource::DynamicTopic, "topic"),
    (ConfigSource::DynamicGroup, "group"),
    (ConfigSource::DynamicBroker, "node"),
    (ConfigSource::DynamicDefaultBroker, "all nodes"),
    (ConfigSource::StaticBroker, "static"),
    (ConfigSource::Default, "default"),
];

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Resource {
    Topic(String),
    Group(String),
    /// `None` stands for all nodes.
    Node(Option<NodeId>),
}

impl Resource {
    /// Its type and name in requests, and the source of its own values.
    fn key(&self) -> (i8, String, ConfigSource) {
        match self {
            Self::Topic(name) => (TOPIC, name.clone(), ConfigSource::DynamicTopic),
            Self::Group(id) => (GROUP, id.clone(), ConfigSource::DynamicGroup),
            Self::Node(Some(node)) => (BROKER, node.to_string(), ConfigSource::DynamicBroker),
            Self::Node(None) => (BROKER, String::new(), ConfigSource::DynamicDefaultBroker),
        }
    }

    /// Only a node itself knows and checks its settings.
    fn node(&self, viewer: &Viewer) -> Result<NodeId, Refusal> {
        match self {
            Self::Node(Some(node)) => viewer.check_reach(*node).map(|()| *node),
            _ => Ok(viewer.node()),
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Config {
    name: String,
    value: Option<String>,
    /// The same as `7d` or `1GiB`, if it is a duration or a size.
    with_unit: Option<String>,
    /// It was set for this one. Others are inherited.
    is_own: bool,
    /// What is in force without a value of its own, if that is known.
    inherited: Option<String>,
    source: &'static str,
    is_read_only: bool,
    about: String,
}

pub(super) async fn of_share_group(viewer: &Viewer, group: &str) -> Result<Vec<Config>, Refusal> {
    let mut configs = show(viewer, Resource::Group(group.to_owned())).await?;
    configs.retain(|it| !it.name.starts_with("consumer."));
    Ok(configs)
}

pub(super) async fn show(viewer: &Viewer, of: Resource) -> Result<Vec<Config>, Refusal> {
    // Kafka's response for all nodes would lack what is not set yet.
    let this_node = matches!(of, Resource::Node(None)).then(|| Resource::Node(Some(viewer.node())));
    let mut configs = describe(viewer, this_node.as_ref().unwrap_or(&of)).await?;
    let coarse_retention = ["log.retention.minutes", "log.retention.hours"].into_iter().find_map(|name| {
        Some(spelled(name, configs.iter().find(|it| it.name.as_str() == name)?.value.as_ref()?))
    });
    if this_node.is_some() {
        configs = configs.into_iter().filter(|it| !it.read_only).map(without_value_of_node).collect();
    }
    let is_topic = matches!(of, Resource::Topic(_));
    if is_topic {
        add_unset(&mut configs);
    }
    let (.., own_source) = of.key();
    let configs = configs.into_iter().map(|config| Config {
        inherited: inherited(&config, own_source)
            .or_else(|| coarse_retention.clone().filter(|_| config.name.as_str() == "log.retention.ms")),
        name: config.name.to_string(),
        with_unit: config.value.as_ref().and_then(|value| with_unit(&config.name, value)),
        value: config.value.as_ref().map(ToString::to_string),
        is_own: config.config_source == own_source as i8,
        source: SOURCES.iter().find(|it| it.0 as i8 == config.config_source).map_or("unknown", |it| it.1),
        is_read_only: config.read_only,
        about: about(&config, is_topic),
    });
    Ok(configs.collect())
}

/// DescribeConfigs lists a setting that Kafka lacks only if the topic has it.
fn add_unset(configs: &mut Vec<DescribeConfigsResourceResult>) {
    for property in TOPIC_PROPERTIES.iter().filter(|it| !OF_MIRRORS.contains(&it.name) && it.name != REGISTRY)
    {
        if configs.iter().all(|it| it.name.as_str() != property.name) {
            let unset = DescribeConfigsResourceResult::default()
                .with_name(property.name.into())
                .with_value(None)
                .with_config_source(ConfigSource::Default as i8);
            configs.push(unset.with_documentation(Some(property.doc.into())));
        }
    }
}

fn about(config: &DescribeConfigsResourceResult, is_topic: bool) -> String {
    let meaning = config.documentation.as_deref().unwrap_or_default();
    match topic::find(&config.name).filter(|_| is_topic).map(|it| it.effect) {
        Some(Effect::NoEffect(why) | Effect::NoneNeeded(why)) => {
            format!("No effect in Helix: {why}. In Kafka: {meaning}")
        }
        _ => meaning.to_owned(),
    }
}

fn spelled(name: &str, value: &str) -> String {
    format!("{name}={}", with_unit(name, value).as_deref().unwrap_or(value))
}

fn inherited(config: &DescribeConfigsResourceResult, own_source: ConfigSource) -> Option<String> {
    let next = config.synonyms.iter().find(|it| it.source != own_source as i8)?;
    Some(spelled(&next.name, next.value.as_ref()?))
}

fn without_value_of_node(mut config: DescribeConfigsResourceResult) -> DescribeConfigsResourceResult {
    if config.config_source == ConfigSource::DynamicBroker as i8 {
        config.synonyms.retain(|it| it.source != ConfigSource::DynamicBroker as i8);
        let next = config.synonyms.iter().find(|it| it.name == config.name);
        config.value = next.and_then(|it| it.value.clone());
        config.config_source = next.map_or(ConfigSource::Default as i8, |it| it.source);
    }
    config
}

async fn describe(viewer: &Viewer, of: &Resource) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let (kind, name, _) = of.key();
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    let mut response = viewer.call_on(of.node(viewer)?, DESCRIBE_VERSION, &request).await?;
    let described = response.results.pop().ok_or_else(Refusal::no_response)?;
    Refusal::check(described.error_code, described.error_message.as_deref()).map(|()| described.configs)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewConfigs {
    /// Short for `of`.
    topic: Option<String>,
    of: Option<Resource>,
    /// `None` removes a value.
    #[serde(deserialize_with = "question::short_map")]
    configs: BTreeMap<String, Option<String>>,
    /// Only checks them.
    #[serde(default)]
    preview: bool,
}

/// Returns the values as they are stored.
pub(super) async fn alter(viewer: &Viewer, new: NewConfigs) -> Result<Vec<Option<String>>, Refusal> {
    let of = new.of.xor(new.topic.map(Resource::Topic));
    let of = of.ok_or_else(|| Refusal::invalid("name one topic, group or node"))?;
    match &of {
        Resource::Topic(topic) => viewer.check_changes_of(topic)?,
        Resource::Group(_) => viewer.check_changes()?,
        Resource::Node(_) => viewer.check_administration("nodes", "configs")?,
    }
    let (mut configs, mut stored) = (Vec::new(), Vec::new());
    for (name, value) in new.configs {
        let value =
            value.map(|value| plain_value(&name, value.trim())).transpose().map_err(Refusal::invalid)?;
        stored.push(value.clone());
        let config =
            AlterableConfig::default().with_config_operation(if value.is_some() { SET } else { DELETE });
        configs.push(config.with_name(name.into()).with_value(value.map(StrBytes::from)));
    }
    let (kind, name, _) = of.key();
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configs(configs);
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(new.preview);
    let response = viewer.call_on(of.node(viewer)?, ALTER_VERSION, &request).await;
    let response = response.map_err(|it| if new.preview { it } else { it.after_sending() })?;
    let altered = response.responses.first().ok_or_else(Refusal::no_response)?;
    let message = altered.error_message.as_deref();
    match (Refusal::check(altered.error_code, message), message) {
        // Some settings need a further right, which the text names.
        (Err(refusal), Some(text)) if text != DENIED => Err(Refusal::new(refusal.status, text)),
        (checked, _) => checked.map(|()| stored),
    }
}

#[test]
fn every_setting_of_a_topic_is_offered_once_and_those_without_effect_say_so() {
    let mut configs =
        vec![DescribeConfigsResourceResult::default().with_name("compression.lz4.level".into())];
    add_unset(&mut configs);
    let has_effect = |name: &str| {
        let named = configs.iter().filter(|it| it.name.as_str() == name);
        Vec::from_iter(named.map(|it| !about(it, true).starts_with("No effect")))
    };
    assert_eq!(has_effect(topic::LEADER_RACKS), [true]);
    assert_eq!(has_effect(topic::via_store::VIA_STORE), [true]);
    assert_eq!(has_effect("compression.lz4.level"), [false]);
    assert!(has_effect(topic::MIRROR).is_empty());
}
