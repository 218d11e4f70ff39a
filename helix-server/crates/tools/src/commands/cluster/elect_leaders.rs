//! `cluster elect-leaders`.

use std::collections::BTreeMap;

use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;

use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::{ClientError, check};
use crate::client::topics::partition_list;
use crate::commands::failure::Failure;
use crate::commands::input::arguments::topic_partitions;
use crate::commands::output::{Change, Output};

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ElectLeadersArgs {
    /// Only this topic; TOPIC:0,2 means two of its partitions. Can be repeated [default: all topics]
    #[arg(long, value_name = "TOPIC[:PARTITION,...]", value_parser = topic_partitions)]
    topic: Vec<(String, Vec<i32>)>,
}

impl ElectLeadersArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let mut topics = Vec::new();
        for (name, wanted) in &self.topic {
            let numbers = cluster.partitions(name, wanted).await?.into_iter().map(|(_, index)| index);
            topics.push(
                TopicPartitions::default().with_topic(topic_name(name)).with_partitions(numbers.collect()),
            );
        }
        let topics = Some(topics).filter(|topics| !topics.is_empty());
        let request =
            ElectLeadersRequest::default().with_topic_partitions(topics).with_timeout_ms(TIMEOUT_MS);
        let response = cluster.controller(&request, 0..=2, |it| it.error_code).await?;
        check("the election", response.error_code, None)?;
        let (mut changes, mut refused) = (Vec::new(), BTreeMap::<_, Vec<(&str, i32)>>::new());
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                if result.error_code == 0 {
                    let name = format!("partition {} of {}", result.partition_id, topic.topic.as_str());
                    changes.push(Change { name, text: "its preferred leader leads now".to_owned() });
                } else if result.error_code != ResponseError::ElectionNotNeeded.code() {
                    let reason = (result.error_code, result.error_message.as_ref());
                    refused.entry(reason).or_default().push((&topic.topic, result.partition_id));
                }
            }
        }
        match changes.is_empty() && refused.is_empty() && !output.is_json() {
            true => output.text("The preferred leaders lead already.\n")?,
            false => output.changes(&changes)?,
        }
        let errors = refused.into_iter().map(|((code, message), partitions)| {
            ClientError::refused(&partition_list(partitions), code, message)
        });
        Failure::of_all(&errors.collect::<Vec<_>>())
    }
}
