//! `helix-server backup`.

mod choose;
mod copy;
mod gaps;
mod history;
mod list;
mod metrics;
mod restore;
mod rights;
mod run;
mod settings;
mod space;
mod stage;
mod verify;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `backup`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Continuously back up topics, consumer group offsets, users, ACLs and quotas
    Run(run::RunArgs),
    /// Show the topics of a backup; it needs no cluster
    List(choose::Chosen),
    /// Read and check everything that a restore would; it needs no cluster
    Verify(choose::Chosen),
    /// Restore everything into a new cluster, or restore single topics, with the same offsets
    Restore(restore::RestoreArgs),
}

impl BackupArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let output = &mut Output::new(self.connection.json);
        match &self.action {
            Action::Run(args) => args.run(&self.connection, output).await,
            Action::List(chosen) => list::run(chosen, output).await,
            Action::Verify(chosen) => verify::run(chosen, output).await,
            Action::Restore(args) => args.run(&self.connection, output).await,
        }
    }
}
