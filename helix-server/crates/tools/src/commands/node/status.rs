//! `node status`.

use clap::Args;
use helix_platform::ops::conditions::{Finding, Fitness};
use helix_platform::ops::reports::moves::MoveReport;
use serde_json::json;

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::node::moving::{self, size, summary};
use crate::commands::output::Output;
use crate::commands::output::table::Table;

/// More moves than this are only in the JSON.
pub(super) const MAX_ROWS: usize = 50;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct StatusArgs {
    /// First wait until no node is joining or being decommissioned, and no reassignment is running
    #[arg(long)]
    wait: bool,
}

impl StatusArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let mut report = moving::report(cluster).await?;
        if self.wait {
            moving::wait(cluster, async |_, report| Ok(report.is_some_and(is_still))).await?;
            report = moving::report(cluster).await?;
        }
        let conditions = cluster.conditions().await?;
        if output.is_json() {
            let mut all = json!(report);
            all["conditions"] = json!(conditions);
            return Ok(output.json(&all)?);
        }
        let conditions = conditions.unwrap_or_default();
        output.table(&nodes(&report, &conditions))?;
        for finding in &conditions {
            output.text(&format!("* {finding}\n"))?;
        }
        output.text(&format!("\n{}\n", summary(&report)))?;
        if !report.moves.is_empty() {
            output.table(&moves(&report))?;
        }
        if report.moving > MAX_ROWS {
            output.text(&format!("and {} more\n", report.moving - MAX_ROWS))?;
        }
        Ok(())
    }
}

fn is_still(report: &MoveReport) -> bool {
    report.moving == 0 && report.nodes.iter().all(|node| node.state == "active")
}

fn nodes(report: &MoveReport, conditions: &[Finding]) -> Table {
    let mut table =
        Table::new(&["node", "state", "rack", "votes", "replicas", "leaders", "size", "waits_for"]);
    for node in &report.nodes {
        let worst = conditions
            .iter()
            .filter(|it| it.node.get() == node.node && it.fitness >= Fitness::Demoted)
            .max_by_key(|it| it.fitness);
        let remark = worst.map(|it| it.condition.as_str()).or(node.bytes.is_none().then_some("down"));
        let state = remark.map_or(node.state.clone(), |remark| format!("{} ({remark})", node.state));
        table.row([
            json!(node.node),
            json!(state),
            json!(node.rack),
            json!(node.votes),
            json!(node.replicas),
            json!(node.leaders),
            json!(node.bytes.map_or("unknown".to_owned(), size)),
            json!(node.waits_for),
        ]);
    }
    table.drop_last_column_if_empty();
    table
}

fn moves(report: &MoveReport) -> Table {
    let mut table = Table::new(&["topic", "partition", "from", "to", "left", "waits_for"]);
    for one in report.moves.iter().take(MAX_ROWS) {
        table.row([
            json!(one.topic),
            json!(one.partition),
            json!(one.from),
            json!(one.to),
            json!(one.bytes_left.map_or("unknown".to_owned(), size)),
            json!(one.waits_for),
        ]);
    }
    table
}
