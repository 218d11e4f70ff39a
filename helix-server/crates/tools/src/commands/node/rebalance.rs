//! `node rebalance`.

use std::cell::Cell;

use clap::Args;
use helix_platform::ops::reports::moves::{Rebalance, RebalancePlan};
use serde_json::json;

use super::status::MAX_ROWS;
use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::node::moving::{self, size};
use crate::commands::output::table::Table;
use crate::commands::output::{Output, counted};

/// After so many looks, a partition that is not where it should be will not get there.
const MAX_MISSES: u32 = 10;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RebalanceArgs {
    /// Only show the planned reassignments
    #[arg(long)]
    dry_run: bool,
    /// From now on, also rebalance the manually assigned partitions of this topic
    #[arg(long, value_name = "TOPIC")]
    release: Vec<String>,
    /// Return once the reassignments have begun
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

impl RebalanceArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let plan =
            cluster.rebalance(Rebalance { dry_run: self.dry_run, release: self.release.clone() }).await?;
        let lacks = "this cluster can't rebalance: it is not Helix, or its nodes need an upgrade";
        let plan = plan.ok_or_else(|| Failure::new(lacks))?;
        if !self.dry_run && !self.no_wait && plan.partitions > 0 {
            wait(cluster, &plan).await?;
        }
        if output.is_json() {
            return Ok(output.json(&json!(plan))?);
        }
        if plan.partitions > 0 {
            output.table(&table(&plan))?;
        }
        Ok(output.text(&self.summary(&plan))?)
    }

    fn summary(&self, plan: &RebalancePlan) -> String {
        let (partitions, bytes) = (counted(plan.partitions, "partition"), size(plan.bytes));
        let outcome = match plan.partitions {
            0 => "no move would make the nodes much more even".to_owned(),
            _ if self.dry_run => format!("would change {partitions}, and copy {bytes}"),
            _ if self.no_wait => format!("changing {partitions}; `helix-server node status` shows how far"),
            _ => format!("changed {partitions}, and copied {bytes}"),
        };
        match plan.placed_by_hand {
            0 => format!("{outcome}\n"),
            count => format!(
                "{outcome}\nleft alone: {} placed by hand; see --release\n",
                counted(count, "partition")
            ),
        }
    }
}

/// Waits until nothing moves, and checks the outcome. A node may take a moment to learn of the plan.
async fn wait(cluster: &mut Cluster, plan: &RebalancePlan) -> Result<(), Failure> {
    let misses = Cell::new(0);
    moving::wait(cluster, async |cluster, report| {
        if report.is_none_or(|report| report.moving > 0) {
            return Ok(false);
        }
        let topics = cluster.all_topics().await?;
        let missed = plan.moves.iter().find(|line| {
            let partitions = topics.iter().find(|topic| topic.name == line.topic).map(|topic| &topic.partitions);
            partitions.and_then(|all| all.get(line.partition as usize)).is_some_and(|it| it.replicas != line.to)
        });
        match missed {
            Some(missed) if misses.replace(misses.get() + 1) >= MAX_MISSES => Err(Failure::new(format!(
                "{}-{} has not moved as planned: its move was cancelled, or a node has failed or filled up. See \
                 `helix-server node status`, and try again",
                missed.topic, missed.partition
            ))),
            _ => Ok(missed.is_none()),
        }
    })
    .await
}

fn table(plan: &RebalancePlan) -> Table {
    let mut table = Table::new(&["topic", "partition", "from", "to", "copies"]);
    for one in plan.moves.iter().take(MAX_ROWS) {
        let bytes = one.bytes_left.map_or("unknown".to_owned(), size);
        table.row([json!(one.topic), json!(one.partition), json!(one.from), json!(one.to), json!(bytes)]);
    }
    table
}
