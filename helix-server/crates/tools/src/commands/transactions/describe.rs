//! `transactions describe`.

use clap::Args;
use helix_platform::ops::reports::transactions::shell_word;
use serde_json::{Value, json};

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::input::time::now_ms;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DescribeArgs {
    /// The transactional id
    id: String,
}

impl DescribeArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let found = cluster.transaction(&self.id).await?;
        let details = found.details.as_ref();
        let mut summary = Table::new(&[
            "transactional_id",
            "state",
            "coordinator",
            "producer_id",
            "producer_epoch",
            "timeout_ms",
            "age_seconds",
        ]);
        summary.row([
            if output.is_json() { found.id.clone() } else { shell_word(&found.id) }.into(),
            found.state.clone().into(),
            found.coordinator.into(),
            found.producer_id.into(),
            details.map(|details| details.producer_epoch).into(),
            details.map(|details| details.timeout_ms).into(),
            found.age_ms(now_ms()).map(|age_ms| age_ms / 1000).into(),
        ]);
        let mut partitions = Table::new(&["topic", "partition"]);
        for (topic, number) in details.iter().flat_map(|details| &details.partitions) {
            partitions.row([json!(topic), json!(number)]);
        }
        if output.is_json() {
            let mut object: Value = summary.to_json()[0].take();
            object["partitions"] = partitions.to_json();
            return Ok(output.json(&object)?);
        }
        let partitions = if partitions.is_empty() { String::new() } else { format!("\n{partitions}") };
        Ok(output.text(&format!("{summary}{partitions}"))?)
    }
}
