//! `helix-server cluster`.

mod describe;
mod elect_leaders;
mod health;
mod raise_level;
mod recover;
mod state;

use clap::{Args, Subcommand};

use super::connection::ConnectionArgs;
use super::failure::Failure;
use super::output::Output;

/// The arguments of `cluster`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Say whether the cluster is healthy, degraded or unavailable. The exit code is 0 only if it is healthy
    Health,
    /// Return partitions to their preferred leaders
    ElectLeaders(elect_leaders::ElectLeadersArgs),
    /// Raise the feature level after an upgrade. This can't be undone
    RaiseLevel(raise_level::RaiseLevelArgs),
    /// Show how partitions without a leader can continue, and what that loses. Run it on the machine of one
    /// node
    Recover(recover::RecoverArgs),
}

impl ClusterArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (connect, mut output) =
            (async || self.connection.connect().await, Output::new(self.connection.json));
        match &self.action {
            None => describe::run(&mut connect().await?, &mut output).await,
            Some(Action::Health) => health::run(&mut connect().await?, &mut output).await,
            Some(Action::ElectLeaders(args)) => args.run(&mut connect().await?, &mut output).await,
            Some(Action::RaiseLevel(args)) => args.run(&mut connect().await?, &mut output).await,
            Some(Action::Recover(args)) => args.run(&mut output).await,
        }
    }
}
