//! `topics alter`.

use clap::Args;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::internal::Internal;
use super::resize;
use crate::client::cluster::{Cluster, topic_name};
use crate::client::configs::Resource;
use crate::client::error::{ClientError, check};
use crate::client::topics::Topic;
use crate::commands::configs::config_names;
use crate::commands::failure::Failure;
use crate::commands::input::arguments::{at_least_one, configuration};
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output, counted};
use crate::commands::retention;

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
#[command(group = at_least_one("change", ["add_partitions", "replication_factor", "config", "unset"]))]
pub(super) struct AlterArgs {
    /// The topic
    topic: String,
    /// Add this many partitions. New records with a key may then go to another partition than earlier ones
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    add_partitions: Option<i32>,
    /// Give each partition this many replicas, and wait until it has them
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Return once the reassignment has begun
    #[arg(long, requires = "replication_factor")]
    no_wait: bool,
    /// Set a configuration, for instance retention.ms=7d; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = configuration)]
    config: Vec<(String, String)>,
    /// Reset a configuration to its default; can be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    #[command(flatten)]
    internal: Internal,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl AlterArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        // The error for a mistyped name comes from here.
        let topics = cluster.topics(std::slice::from_ref(&self.topic)).await?;
        config_names::check(cluster, &Resource::Topic(self.topic.clone()), &self.unset).await?;
        let now: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        if self.add_partitions.is_some() {
            self.internal.check(&topics)?;
        }
        // These come first: a value may be refused, and added partitions can't be taken back.
        let configured = self.configure(cluster).await?;
        let mut texts = Vec::new();
        // New partitions get as many replicas as the others.
        if let Some(wanted) = self.replication_factor {
            texts.push(self.resize(cluster, &topics, wanted.into()).await?);
        }
        if let Some(added) = self.add_partitions {
            let count = (now as i32).saturating_add(added);
            self.add_partitions(cluster, count).await?;
            texts.push(format!("has {count} partitions now"));
        }
        let changes =
            texts.into_iter().chain(configured).map(|text| Change { name: self.topic.clone(), text });
        Ok(output.changes(&changes.collect::<Vec<_>>())?)
    }

    async fn configure(&self, cluster: &mut Cluster) -> Result<Vec<String>, Failure> {
        let set = self.config.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        let unset = self.unset.iter().map(|name| (name.clone(), None));
        let configs: Vec<(String, Option<String>)> = set.chain(unset).collect();
        if !configs.is_empty() {
            let resource = Resource::Topic(self.topic.clone());
            retention::confirm(cluster, self.confirmation, &resource, &configs).await?;
            cluster.alter_configs(&resource, &configs).await?;
        }
        let text = |(name, value): (String, Option<String>)| {
            value.map_or(format!("{name} is not set now"), |value| format!("{name} is {value} now"))
        };
        Ok(configs.into_iter().map(text).collect())
    }

    async fn resize(
        &self,
        cluster: &mut Cluster,
        topics: &[Topic],
        wanted: usize,
    ) -> Result<String, Failure> {
        let replicas = counted(wanted, "replica");
        if topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|partition| partition.replicas.len() > wanted)
        {
            self.internal.check(topics)?;
            self.confirmation.ask(&format!(
                "Each partition of {} keeps {replicas}; the others are deleted.",
                self.topic
            ))?;
        }
        let before = if self.no_wait {
            let name = &self.topic;
            let advice = "leave out --no-wait to wait for them first";
            let settled = resize::settled(cluster, name).await?;
            settled.ok_or_else(|| Failure::new(format!("partitions of {name} are moving: {advice}")))?
        } else {
            resize::await_settled(cluster, &self.topic).await?
        };
        resize::begin(cluster, &self.topic, &before, wanted).await?;
        if self.no_wait {
            return Ok(format!("is getting {replicas}; `helix-server node status` shows how far"));
        }
        let topics = resize::await_settled(cluster, &self.topic).await?;
        if topics.iter().flat_map(|topic| &topic.partitions).any(|it| it.replicas.len() != wanted) {
            return Err(Failure::new(format!(
                "the moves of {} were cancelled or changed meanwhile",
                self.topic
            )));
        }
        Ok(format!("has {replicas} now"))
    }

    async fn add_partitions(&self, cluster: &mut Cluster, count: i32) -> Result<(), ClientError> {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let code = |response: &CreatePartitionsResponse| {
            response.results.first().map_or(0, |topic| topic.error_code)
        };
        let response = cluster.controller(&request, 0..=3, code).await?;
        let what = format!("topic {}", self.topic);
        response
            .results
            .iter()
            .try_for_each(|result| check(&what, result.error_code, result.error_message.as_ref()))
    }
}
