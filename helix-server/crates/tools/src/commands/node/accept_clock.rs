//! `node accept-clock`.

use clap::Args;
use helix_platform::ops::conditions::Condition;
use helix_platform::ops::reports::moves::NodeAction;

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::node::moving;
use crate::commands::output::{Change, Output};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct AcceptClockArgs {
    /// The id of the node
    node: i32,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl AcceptClockArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let id = self.node;
        if !moving::conditions(cluster, id)
            .await?
            .iter()
            .any(|it| it.node.get() == id && it.is(Condition::ClockStepped))
        {
            return Err(Failure::new(format!(
                "node {id} reports no jump to accept: see `helix-server cluster health`"
            )));
        }
        self.confirmation.ask(&format!(
            "Records and offsets that are too old by the clock of node {id} may be DELETED."
        ))?;
        cluster.change_node(id, NodeAction::AcceptClock).await?;
        Ok(output
            .changes(&[Change { name: format!("node {id}"), text: "trusts its clock again".to_owned() }])?)
    }
}
