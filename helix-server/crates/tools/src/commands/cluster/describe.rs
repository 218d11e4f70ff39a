//! `cluster` without an action.

use serde_json::{Value, json};

use super::state::State;
use crate::client::cluster::Cluster;
use crate::client::nodes::NodeState;
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

pub(super) async fn run(cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let metadata = cluster.metadata(Some(&[])).await?;
    let id = metadata.cluster_id.as_ref().map_or("unknown", |id| id.as_str());
    let state = State::read(cluster).await?;
    let (nodes, lagging, features) = (state.node_table(), state.under_replicated(), features(cluster));
    if output.is_json() {
        return Ok(output.json(&json!({
            "cluster_id": id,
            "controller": state.controller,
            "nodes": nodes.to_json(),
            "topics": state.topics.len(),
            "under_replicated": lagging.to_json(),
            "features": features.to_json(),
        }))?);
    }
    output.text(&format!("cluster {id}, topics: {}\n\n{nodes}\n", state.topics.len()))?;
    if state.controller.is_none() {
        output.text("No node leads the metadata, so what follows may be out of date.\n")?;
    }
    if !lagging.is_empty() {
        output.text(&format!(
            "Partitions without a leader, or with replicas that are down or lack records:\n{lagging}"
        ))?;
    } else if state.nodes.iter().all(|node| node.state == NodeState::Up) {
        output.text("All replicas are in sync.\n")?;
    } else {
        output.text("Not all nodes are up, but the cluster reports no partition that lacks a replica.\n")?;
    }
    if !features.is_empty() {
        output.text(&format!("\n{features}"))?;
    }
    Ok(())
}

/// The features of the cluster: the level in force, and those that the connected broker supports.
fn features(cluster: &Cluster) -> Table {
    let mut table = Table::new(&["feature", "level", "supported"]);
    let Some(about) = cluster.about() else { return table };
    for feature in &about.supported_features {
        let in_force = about.finalized_features.iter().find(|finalized| finalized.name == feature.name);
        table.row([
            feature.name.as_str().into(),
            in_force.map_or(Value::Null, |finalized| finalized.max_version_level.into()),
            format!("{} to {}", feature.min_version, feature.max_version).into(),
        ]);
    }
    table
}
