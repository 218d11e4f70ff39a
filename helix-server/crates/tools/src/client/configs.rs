//! Reads and changes the configurations of topics and brokers.

use std::fmt;

use helix_platform::ops::reports::moves::ORIGIN_TAG;
use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::cluster::{Cluster, text};
use super::error::{ClientError, check};

const SET: i8 = 0;
const DELETE: i8 = 1;

/// What a configuration belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Resource {
    /// A topic.
    Topic(String),
    /// A group.
    Group(String),
    /// One broker.
    Broker(i32),
    /// All brokers, unless one has a value of its own.
    AllBrokers,
    /// The log levels of one broker.
    Loggers(i32),
}

impl Resource {
    fn kind(&self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) | Self::AllBrokers => 4,
            Self::Loggers(_) => 8,
            Self::Group(_) => 32,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Topic(name) | Self::Group(name) => name.clone(),
            Self::Broker(id) | Self::Loggers(id) => id.to_string(),
            Self::AllBrokers => String::new(),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(id) => write!(f, "group {id}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::AllBrokers => write!(f, "all brokers"),
            Self::Loggers(id) => write!(f, "loggers of broker {id}"),
        }
    }
}

/// A configuration in force.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) name: String,
    /// The value; `None` if there is none, or if it is secret.
    pub(crate) value: Option<String>,
    /// Where the value comes from.
    pub(crate) source: String,
    /// Whether somebody has set it for this very topic or broker while the cluster ran. Loggers don't tell.
    pub(crate) is_own: bool,
    pub(crate) is_read_only: bool,
    /// The values that are set, the one in force first, each with Kafka's number for its source and its name.
    pub(crate) synonyms: Vec<(i8, String, String)>,
}

impl Config {
    fn of(result: &DescribeConfigsResourceResult) -> Self {
        let source = match result.config_source {
            1 => "topic",
            2 => "broker",
            3 => "all brokers",
            4 => "broker's file",
            5 => "default",
            6 => "broker's logger",
            8 => "group",
            _ => "unknown",
        };
        let origin = result.unknown_tagged_fields.get(&ORIGIN_TAG).map(|node| String::from_utf8_lossy(node));
        Self {
            name: result.name.as_str().to_owned(),
            value: result.value.as_ref().map(|value| value.as_str().to_owned()),
            source: origin
                .as_ref()
                .map_or_else(|| source.to_owned(), |node| format!("inherited from node {node}")),
            is_own: origin.is_some() || matches!(result.config_source, 1..=3 | 6 | 8),
            is_read_only: result.read_only,
            synonyms: result
                .synonyms
                .iter()
                .filter_map(|it| Some((it.source, it.name.to_string(), it.value.as_ref()?.to_string())))
                .collect(),
        }
    }
}

impl Cluster {
    /// All configurations of a topic or broker, in the order of their names.
    pub(crate) async fn configs(&mut self, resource: &Resource) -> Result<Vec<Config>, ClientError> {
        let wanted = DescribeConfigsResource::default()
            .with_resource_type(resource.kind())
            .with_resource_name(text(&resource.name()))
            .with_configuration_keys(None)
            .with_unknown_tagged_field(ORIGIN_TAG, Default::default());
        let request =
            DescribeConfigsRequest::default().with_resources(vec![wanted]).with_include_synonyms(true);
        let response = match resource {
            Resource::Broker(id) | Resource::Loggers(id) => {
                self.node(self.known(*id)?, &request, 1..=4).await?
            }
            _ => self.any(&request, 1..=4).await?,
        };
        let mut configs = Vec::new();
        for result in &response.results {
            check(&resource.to_string(), result.error_code, result.error_message.as_ref())?;
            configs.extend(result.configs.iter().map(Config::of));
        }
        configs.order_by(|one, other| one.name.cmp(&other.name));
        Ok(configs)
    }

    /// Those of a topic; none if the user may not see them. Asking would log a denial.
    pub(crate) async fn visible_configs(&mut self, topic: &str) -> Vec<Config> {
        match self.denied([topic].into(), Operation::DescribeConfigs).await.is_empty() {
            true => self.configs(&Resource::Topic(topic.to_owned())).await.unwrap_or_default(),
            false => Vec::new(),
        }
    }

    /// Sets configurations, and resets those without a value.
    pub(crate) async fn alter_configs(
        &mut self,
        resource: &Resource,
        changes: &[(String, Option<String>)],
    ) -> Result<(), ClientError> {
        let changes = changes.iter().map(|(name, value)| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.as_deref().map(text))
        });
        let changed = AlterConfigsResource::default()
            .with_resource_type(resource.kind())
            .with_resource_name(text(&resource.name()))
            .with_configs(changes.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![changed]);
        let response = match resource {
            Resource::Broker(id) | Resource::Loggers(id) => {
                self.node(self.known(*id)?, &request, 0..=1).await?
            }
            _ => {
                let code = |response: &kafka_protocol::messages::IncrementalAlterConfigsResponse| {
                    response.responses.first().map_or(0, |first| first.error_code)
                };
                self.controller(&request, 0..=1, code).await?
            }
        };
        for result in &response.responses {
            check(&resource.to_string(), result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }

    /// Fails if there is no such node.
    fn known(&self, node: i32) -> Result<i32, ClientError> {
        if self.nodes().contains_key(&node) {
            return Ok(node);
        }
        let all: Vec<String> = self.nodes().keys().map(i32::to_string).collect();
        let message = format!("no broker {node}; the cluster has {}", all.join(", "));
        Err(ClientError::Refused { error: ResponseError::BrokerIdNotRegistered, message })
    }
}
