//! `topics drop-damaged`.

use clap::Args;
use helix_platform::ops::reports::compaction::{REPAIR_TAG, RepairRequest, Repaired};
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::internal::Internal;
use crate::client::cluster::{Cluster, topic_name};
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::Output;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::table::Table;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DropDamagedArgs {
    /// The topic
    topic: String,
    /// Only this partition; can be repeated
    #[arg(long, value_name = "N")]
    partition: Vec<i32>,
    /// Only show the offsets of the corrupt records
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    internal: Internal,
}

impl DropDamagedArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        self.internal.check(&cluster.topics(std::slice::from_ref(&self.topic)).await?)?;
        let new_table = || Table::new(&["partition", "first_offset", "last_offset", "records"]);
        let (mut table, mut is_due) = (new_table(), true);
        if self.confirmation.is_needed() && !self.dry_run {
            let mut preview = new_table();
            self.repair_all(cluster, true, &mut preview).await?;
            is_due = !preview.is_empty();
            if is_due {
                self.confirmation.ask(&format!("These offsets of {} are damaged:\n{preview}", self.topic))?;
            }
        }
        let outcome = if is_due { self.repair_all(cluster, self.dry_run, &mut table).await } else { Ok(()) };
        // What was dropped before an error is shown too.
        if !table.is_empty() || (outcome.is_ok() && output.is_json()) {
            output.table(&table)?;
        } else if outcome.is_ok() {
            output.text("The leaders have no damaged records.\n")?;
        }
        outcome
    }

    async fn repair_all(
        &self,
        cluster: &mut Cluster,
        is_dry_run: bool,
        table: &mut Table,
    ) -> Result<(), Failure> {
        let (partitions, mut status) =
            (cluster.partitions(&self.topic, &self.partition).await?, StatusLine::new());
        let verb = if is_dry_run { "would be " } else { "" };
        for (leader, partitions) in cluster.leaders(&partitions).await? {
            for (_, index) in partitions {
                let mut left = 0..i64::MAX;
                while !left.is_empty() {
                    status.show(&format!("reading partition {index} from offset {}", left.start));
                    let repaired = self
                        .repair(cluster, leader, index, RepairRequest { from: left.start, is_dry_run })
                        .await?;
                    add_rows(table, index, &repaired, verb);
                    left = repaired.left.start..left.end.min(repaired.left.end);
                }
            }
        }
        Ok(())
    }

    async fn repair(
        &self,
        cluster: &mut Cluster,
        leader: i32,
        index: i32,
        repair: RepairRequest,
    ) -> Result<Repaired, Failure> {
        // With offset 0, a broker that ignores the tag deletes no records.
        let partition = DeleteRecordsPartition::default().with_partition_index(index).with_offset(0);
        let topic =
            DeleteRecordsTopic::default().with_name(topic_name(&self.topic)).with_partitions(vec![partition]);
        let json = serde_json::to_vec(&repair).expect("numbers can be written as JSON");
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_unknown_tagged_field(REPAIR_TAG, json.into());
        let response = cluster.node(leader, &request, 2..=2).await?;
        let answer = response
            .unknown_tagged_fields
            .get(&REPAIR_TAG)
            .and_then(|json| serde_json::from_slice(json).ok());
        answer
            .unwrap_or_else(|| {
                Err(format!("node {leader} doesn't know this command: it needs a newer release of Helix"))
            })
            .map_err(|reason: String| Failure::new(format!("partition {index} of {}: {reason}", self.topic)))
    }
}

fn add_rows(table: &mut Table, partition: i32, repaired: &Repaired, verb: &str) {
    let mut add = |first: i64, last: i64, text: String| {
        table.row([partition.into(), first.into(), last.into(), text.into()]);
    };
    for (offsets, node) in &repaired.damaged {
        match node {
            Some(node) => add(offsets.start, offsets.end - 1, format!("{verb}copied from node {node}")),
            None if offsets.is_empty() => {
                add(offsets.start, offsets.start, format!("kept; internal entry before it {verb}dropped"));
            }
            None => add(offsets.start, offsets.end - 1, format!("{verb}dropped")),
        }
    }
    for &first in &repaired.in_doubt {
        add(first, first, "kept, but its transaction may have been aborted".to_owned());
    }
    for &first in &repaired.aborted {
        add(first, first, format!("whole transaction {verb}aborted: its outcome is unknown"));
    }
}
