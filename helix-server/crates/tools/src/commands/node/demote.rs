//! `node demote`.

use std::time::Duration;

use clap::Args;
use helix_platform::ops::conditions::Condition;
use helix_platform::ops::reports::moves::NodeAction;
use tokio::time::Instant;

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::node::moving;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{Change, Output, counted};

const INTERVAL: Duration = Duration::from_millis(250);
/// How long the command waits while no leadership moves.
const PATIENCE: Duration = Duration::from_secs(10);
const MAX_NAMES: usize = 5;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DemoteArgs {
    /// The id of the node
    node: i32,
    /// Let the node lead again
    #[arg(long)]
    cancel: bool,
}

impl DemoteArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let id = self.node;
        let conditions = moving::conditions(cluster, id).await?;
        let text = if self.cancel {
            cluster.change_node(id, NodeAction::CancelDemotion).await?;
            "may lead again; after a few seconds, `helix-server cluster elect-leaders` can give it its share"
        } else {
            let others =
                conditions.iter().filter(|it| it.is(Condition::Demoted) && it.node.get() != id).count();
            if others + 1 >= moving::report(cluster).await?.nodes.len() {
                return Err(Failure::new("no other node could lead: add one, or cancel the demotion of one"));
            }
            cluster.change_node(id, NodeAction::Demote).await?;
            wait(cluster, id).await?;
            "is demoted, and leads nothing"
        };
        Ok(output.changes(&[Change { name: format!("node {id}"), text: text.to_owned() }])?)
    }
}

async fn wait(cluster: &mut Cluster, id: i32) -> Result<(), Failure> {
    let (mut line, mut fewest, mut since) = (StatusLine::new(), usize::MAX, Instant::now());
    loop {
        let names = led_by(cluster, id).await?;
        // The user may not see all topics.
        let left = moving::node(&moving::report(cluster).await?, id)?.leaders.max(names.len());
        if left == 0 {
            return Ok(());
        }
        if left < fewest {
            (fewest, since) = (left, Instant::now());
        }
        let left = counted(left, "leadership");
        if since.elapsed() >= PATIENCE {
            let names = names[..names.len().min(MAX_NAMES)].join(", ");
            return Err(Failure::new(format!(
                "node {id} is demoted, but keeps {left} ({names}) until a healthy replica is in sync: start the \
                 other nodes, or add replicas with `helix-server topics alter`"
            )));
        }
        line.show(&format!("{left} left"));
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn led_by(cluster: &mut Cluster, id: i32) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for topic in cluster.all_topics().await? {
        let led = topic.partitions.iter().filter(|partition| partition.leader == Some(id));
        names.extend(led.map(|partition| format!("{}-{}", topic.name, partition.index)));
    }
    names.extend((cluster.controller_id() == id).then(|| "the metadata".to_owned()));
    Ok(names)
}
