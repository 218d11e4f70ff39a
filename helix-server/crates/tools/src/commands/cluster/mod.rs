//! `helix-server cluster`.

mod describe;
mod elect_leaders;
mod health;
mod raise_level;
mod recover;
mod release;
mod reset_connection_limits;
mod state;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::{Output, warn};
use crate::client::error::ClientError;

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
    /// Show what retention and compaction would delete after a recovery of the metadata, and let them continue
    Release(release::ReleaseArgs),
    /// Undo a lock-out: remove the stored limits on connections, and all bans. Run it on the machine of one
    /// node
    ResetConnectionLimits(reset_connection_limits::ResetConnectionLimitsArgs),
}

impl ClusterArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (connect, mut output) =
            (async || self.connection.connect().await, Output::new(self.connection.json));
        match &self.action {
            None => describe::run(&mut connect().await?, &mut output).await,
            Some(Action::Health) => {
                let mut cluster = connect().await.inspect_err(hint_at_recovery)?;
                health::run(&mut cluster, &mut output).await
            }
            Some(Action::ElectLeaders(args)) => args.run(&mut connect().await?, &mut output).await,
            Some(Action::RaiseLevel(args)) => args.run(&mut connect().await?, &mut output).await,
            Some(Action::Recover(_) | Action::ResetConnectionLimits(_))
                if !self.connection.bootstrap.is_empty() =>
            {
                Err(Failure::new(
                    "this command asks a node on this machine: use --data-dir or --http instead of --bootstrap",
                ))
            }
            Some(Action::Recover(args)) => args.run(self.connection.settings().ok(), &mut output).await,
            Some(Action::Release(args)) => args.run(&mut connect().await?, &mut output).await,
            Some(Action::ResetConnectionLimits(args)) => args.run(&mut output),
        }
    }
}

/// A node that starts without a quorum takes no connections.
fn hint_at_recovery(error: &ClientError) {
    if matches!(error, ClientError::Connect { .. }) {
        warn(
            "if a node runs there and waits for the others, run `helix-server cluster recover` on its machine",
        );
    }
}
