//! `helix-server node`.

mod accept_clock;
mod demote;
mod drain;
pub(super) mod moving;
mod rebalance;
mod status;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `node`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct NodeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Show what each node holds, and what each partition reassignment waits for
    Status(status::StatusArgs),
    /// Decommission a node, even a dead one: reassign its replicas, and remove it from the cluster
    Drain(drain::DrainArgs),
    /// Balance replicas and leaders across the nodes once, and spread them over the racks
    Rebalance(rebalance::RebalanceArgs),
    /// Transfer all leaderships away from a node until you cancel that. The node keeps its replicas
    Demote(demote::DemoteArgs),
    /// Confirm that the clock of a node is right after a jump, so that retention and expiry use it
    AcceptClock(accept_clock::AcceptClockArgs),
}

impl NodeArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        match &self.action {
            Action::Status(args) => args.run(&mut cluster, &mut output).await,
            Action::Rebalance(args) => args.run(&mut cluster, &mut output).await,
            Action::Demote(args) => args.run(&mut cluster, &mut output).await,
            Action::AcceptClock(args) => args.run(&mut cluster, &mut output).await,
            Action::Drain(args) => args.run(&mut cluster, &mut output).await,
        }
    }
}
