//! `topics delete`.

use clap::Args;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use super::internal::Internal;
use crate::client::cluster::{Cluster, topic_name};
use crate::client::error::check;
use crate::client::topics::Topic;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::position::limits_now;
use crate::commands::output::table::Table;
use crate::commands::output::{Change, Output};

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DeleteArgs {
    /// The topics
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    internal: Internal,
}

impl DeleteArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        // Nothing is deleted if one of the names is wrong.
        let topics = cluster.topics(&self.topics).await?;
        self.internal.check(&topics)?;
        if self.confirmation.is_needed() {
            let preview = preview(cluster, &topics).await;
            self.confirmation
                .ask(&format!("This deletes these topics with all their records:\n{preview}"))?;
        }
        let request = DeleteTopicsRequest::default()
            .with_topic_names(self.topics.iter().map(|name| topic_name(name)).collect())
            .with_timeout_ms(TIMEOUT_MS);
        let code =
            |response: &DeleteTopicsResponse| response.responses.first().map_or(0, |topic| topic.error_code);
        let response = cluster.controller(&request, 1..=5, code).await?;
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for topic in &response.responses {
            let name = topic.name.as_ref().map_or("", |name| name.as_str()).to_owned();
            match check(&format!("topic {name}"), topic.error_code, topic.error_message.as_ref()) {
                Ok(()) => changes.push(Change { name, text: "deleted".to_owned() }),
                Err(error) => errors.push(error),
            }
        }
        output.changes(&changes)?;
        Failure::of_all(&errors)
    }
}

/// The topics with their numbers of offsets, which are unknown while a partition has no leader.
async fn preview(cluster: &mut Cluster, topics: &[Topic]) -> Table {
    let mut table = Table::new(&["topic", "partitions", "offsets"]);
    for topic in topics {
        let partitions: Vec<_> = topic.partitions.iter().map(|it| (topic.name.clone(), it.index)).collect();
        let (first, next, _) = limits_now(cluster, &partitions).await;
        let offsets: Option<i64> = partitions.iter().map(|it| Some(next.get(it)? - first.get(it)?)).sum();
        table.row([topic.name.clone().into(), partitions.len().into(), offsets.into()]);
    }
    table
}
