//! `node drain`.

use clap::Args;
use helix_platform::ops::reports::moves::{MoveReport, NodeAction};

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::node::moving;
use crate::commands::output::{Change, Output, counted, warn};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DrainArgs {
    /// The id of the node
    node: i32,
    /// Cancel the decommissioning. The node gets its share of the replicas again
    #[arg(long)]
    cancel: bool,
    /// Return once the decommissioning has begun
    #[arg(long, conflicts_with = "cancel")]
    no_wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DrainArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let (id, report) = (self.node, moving::report(cluster).await?);
        let node = moving::node(&report, id)?;
        let text = if self.cancel {
            if node.state != "draining" {
                return Err(Failure::new(format!("node {id} is not being drained")));
            }
            cluster.change_node(id, NodeAction::Cancel).await?;
            "stays in the cluster"
        } else {
            // The node may be the last one whose settings keep some records.
            for warning in cluster.warnings().await?.unwrap_or_default() {
                warn(&format!("{}. {}", warning.title, warning.advice));
            }
            self.confirmation.ask(&format!(
                "Node {id} gives its {} to other nodes, and leaves the cluster. Its data directory can't return.",
                counted(node.replicas, "replica")
            ))?;
            cluster.change_node(id, NodeAction::Begin).await?;
            if self.no_wait {
                "is being drained; `helix-server node status` shows how far"
            } else {
                moving::wait(cluster, async |_, report| report.map_or(Ok(false), |it| has_left(it, id)))
                    .await?;
                "has left the cluster"
            }
        };
        Ok(output.changes(&[Change { name: format!("node {id}"), text: text.to_owned() }])?)
    }
}

fn has_left(report: &MoveReport, id: i32) -> Result<bool, Failure> {
    match report.nodes.iter().find(|node| node.node == id) {
        Some(node) if node.state != "draining" => {
            Err(Failure::new(format!("node {id} stays: its drain was cancelled")))
        }
        node => Ok(node.is_none()),
    }
}
