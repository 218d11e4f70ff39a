//! `topics alter`.

use clap::Args;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::internal::Internal;
use crate::client::cluster::{Cluster, topic_name};
use crate::client::configs::Resource;
use crate::client::error::{ClientError, check};
use crate::commands::arguments::{at_least_one, configuration};
use crate::commands::config_names;
use crate::commands::failure::Failure;
use crate::commands::output::{Change, Output};

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
#[command(group = at_least_one("change", ["add_partitions", "config", "unset"]))]
pub(super) struct AlterArgs {
    /// The topic
    topic: String,
    /// Add this many partitions. New records with a key may then go to another partition than earlier ones
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    add_partitions: Option<i32>,
    /// Set a configuration, for instance retention.ms=7d; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = configuration)]
    config: Vec<(String, String)>,
    /// Give a configuration its default value again; can be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    #[command(flatten)]
    internal: Internal,
}

impl AlterArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        // The error for a mistyped name comes from here.
        let topics = cluster.topics(std::slice::from_ref(&self.topic)).await?;
        config_names::check(cluster, &Resource::Topic(self.topic.clone()), &self.unset).await?;
        let now: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let mut changes = Vec::new();
        let mut changed = |text: String| changes.push(Change { name: self.topic.clone(), text });
        if let Some(added) = self.add_partitions {
            self.internal.check(&topics)?;
            let count = (now as i32).saturating_add(added);
            self.add_partitions(cluster, count).await?;
            changed(format!("has {count} partitions now"));
        }
        let set = self.config.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        let unset = self.unset.iter().map(|name| (name.clone(), None));
        let configs: Vec<(String, Option<String>)> = set.chain(unset).collect();
        if !configs.is_empty() {
            cluster.alter_configs(&Resource::Topic(self.topic.clone()), &configs).await?;
            for (name, value) in configs {
                changed(
                    value.map_or(format!("{name} is not set now"), |value| format!("{name} is {value} now")),
                );
            }
        }
        Ok(output.changes(&changes)?)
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
