//! `topics create`.

use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::client::cluster::{Cluster, text, topic_name};
use crate::client::error::check;
use crate::client::two_replicas;
use crate::commands::failure::Failure;
use crate::commands::input::arguments::configuration;
use crate::commands::output::{Change, Output};

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct CreateArgs {
    /// The topics
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// The number of partitions [default: that of the cluster]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The number of replicas of each partition [default: that of the cluster]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A configuration of the topics, for instance retention.ms=7d; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = configuration)]
    config: Vec<(String, String)>,
    /// Succeed if a topic exists already
    #[arg(long)]
    if_not_exists: bool,
}

impl CreateArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let request = CreateTopicsRequest::default()
            .with_topics(self.topics.iter().map(|name| self.topic(name)).collect())
            .with_timeout_ms(TIMEOUT_MS);
        let code =
            |response: &CreateTopicsResponse| response.topics.first().map_or(0, |topic| topic.error_code);
        let response = cluster.controller(&request, 4..=7, code).await?;
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for topic in &response.topics {
            let name = topic.name.as_str().to_owned();
            let exists = topic.error_code == ResponseError::TopicAlreadyExists.code();
            if exists && self.if_not_exists {
                changes.push(Change { name, text: "exists already".to_owned() });
                continue;
            }
            match check(&format!("topic {name}"), topic.error_code, topic.error_message.as_ref()) {
                Ok(()) => changes.push(Change { name, text: created(topic) }),
                Err(error) => errors.push(error),
            }
        }
        output.changes(&changes)?;
        Failure::of_all(&errors)
    }

    fn topic(&self, name: &str) -> CreatableTopic {
        let configs = self.config.iter().map(|(name, value)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        });
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replication_factor.unwrap_or(-1))
            .with_configs(configs.collect())
    }
}

/// Old brokers don't say how many partitions the topic got.
fn created(topic: &CreatableTopicResult) -> String {
    let advice = two_replicas::advice(topic).map(|it| format!("; {it}")).unwrap_or_default();
    match (topic.num_partitions, topic.replication_factor) {
        (partitions @ 1.., replicas) => {
            format!("created; partitions: {partitions}, replicas: {replicas}{advice}")
        }
        _ => "created".to_owned(),
    }
}
