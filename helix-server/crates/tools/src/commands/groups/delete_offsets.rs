//! `groups delete-offsets`.

use clap::Args;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetDeleteRequest, OffsetDeleteResponse};

use super::members;
use crate::client::cluster::{Cluster, text, topic_name};
use crate::client::error::check;
use crate::client::groups::share_offsets;
use crate::client::topics::partition_list;
use crate::commands::failure::Failure;
use crate::commands::input::arguments::topic_partitions;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DeleteOffsetsArgs {
    /// The group
    group: String,
    /// The topics, which the group must not be reading; TOPIC:0,2 means two of its partitions. Can be
    /// repeated
    #[arg(long, value_name = "TOPIC[:PARTITION,...]", value_parser = topic_partitions, required = true)]
    topic: Vec<(String, Vec<i32>)>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DeleteOffsetsArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        if members::describe(cluster, &self.group).await.is_ok_and(|it| it.is_shared()) {
            return self.of_share_group(cluster, output).await;
        }
        let mut topics = Vec::new();
        for (name, wanted) in &self.topic {
            let partitions = cluster.partitions(name, wanted).await?.into_iter();
            let partitions = partitions
                .map(|(_, index)| OffsetDeleteRequestPartition::default().with_partition_index(index));
            topics.push(
                OffsetDeleteRequestTopic::default()
                    .with_name(topic_name(name))
                    .with_partitions(partitions.collect()),
            );
        }
        let named = topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|one| (it.name.as_str(), one.partition_index)));
        let named = partition_list(named.collect());
        self.confirmation.ask(&format!("This deletes the offsets of group {} for {named}.", self.group))?;
        let request =
            OffsetDeleteRequest::default().with_group_id(GroupId(text(&self.group))).with_topics(topics);
        let code = |response: &OffsetDeleteResponse| response.error_code;
        let response = cluster.group(&self.group, &request, 0..=0, code).await?;
        check(&format!("group {}", self.group), response.error_code, None)?;
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for topic in &response.topics {
            for partition in &topic.partitions {
                let name = format!("partition {} of {}", partition.partition_index, topic.name.as_str());
                match check(&name, partition.error_code, None) {
                    Ok(()) => changes.push(Change { name, text: "offset deleted".to_owned() }),
                    Err(error) => errors.push(error),
                }
            }
        }
        output.changes(&changes)?;
        Failure::of_all(&errors)
    }

    async fn of_share_group(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        if self.topic.iter().any(|(_, partitions)| !partitions.is_empty()) {
            return Err(Failure::new("a share group forgets whole topics: leave out the partitions"));
        }
        let topics = Vec::from_iter(self.topic.iter().map(|(name, _)| name.as_str()));
        self.confirmation.ask(&format!(
            "This deletes the offsets of share group {} for {}.",
            self.group,
            topics.join(", ")
        ))?;
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for topic in topics {
            match share_offsets::delete(cluster, &self.group, topic).await {
                Ok(()) => changes.push(Change { name: topic.to_owned(), text: "offsets deleted".to_owned() }),
                Err(error) => errors.push(error),
            }
        }
        output.changes(&changes)?;
        Failure::of_all(&errors)
    }
}
