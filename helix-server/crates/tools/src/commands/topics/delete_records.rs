//! `topics delete-records`.

use clap::Args;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::internal::Internal;
use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::check;
use crate::client::topics::TopicPartition;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::position::limits;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

const TIMEOUT_MS: i32 = 30_000;
/// Stands for the end of a partition.
const END: i64 = -1;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DeleteRecordsArgs {
    /// The topic
    topic: String,
    /// The first offset that stays, or `end` to delete all records
    #[arg(long, value_name = "OFFSET|end", value_parser = offset)]
    before: i64,
    /// Only this partition; can be repeated
    #[arg(long, value_name = "N")]
    partition: Vec<i32>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    internal: Internal,
}

fn offset(text: &str) -> Result<i64, &'static str> {
    let offset = if text == "end" { Some(END) } else { text.parse().ok().filter(|offset| *offset >= 0) };
    offset.ok_or("it must be an offset, or the word end")
}

impl DeleteRecordsArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let partitions = cluster.partitions(&self.topic, &self.partition).await?;
        self.internal.check(&cluster.topics(std::slice::from_ref(&self.topic)).await?)?;
        if self.confirmation.is_needed() {
            let preview = self.preview(cluster, &partitions).await?;
            self.confirmation.ask(&format!("This deletes records of {}:\n{preview}", self.topic))?;
        }
        let mut table = Table::new(&["topic", "partition", "first_offset"]);
        let mut errors = Vec::new();
        for (leader, partitions) in cluster.leaders(&partitions).await? {
            let response = cluster.node(leader, &self.request(&partitions), 0..=2).await?;
            for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                let index = partition.partition_index;
                match check(&format!("partition {index} of {}", self.topic), partition.error_code, None) {
                    Ok(()) => {
                        table.row([self.topic.clone().into(), index.into(), partition.low_watermark.into()]);
                    }
                    Err(error) => errors.push(error),
                }
            }
        }
        output.table(&table)?;
        Failure::of_all(&errors)
    }

    async fn preview(&self, cluster: &mut Cluster, partitions: &[TopicPartition]) -> Result<Table, Failure> {
        let (first, next) = limits(cluster, partitions).await?;
        let mut table = Table::new(&["partition", "offsets_deleted", "offsets_kept"]);
        for (((_, index), first), next) in first.into_iter().zip(next.into_values()) {
            let start = match self.before {
                END => next,
                // The leader refuses this.
                beyond if beyond > next => first,
                before => before.max(first),
            };
            table.row([index.into(), (start - first).into(), (next - start).into()]);
        }
        Ok(table)
    }

    fn request(&self, partitions: &[TopicPartition]) -> DeleteRecordsRequest {
        let partitions = partitions.iter().map(|(_, index)| {
            DeleteRecordsPartition::default().with_partition_index(*index).with_offset(self.before)
        });
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(partitions.collect());
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
    }
}
