//! `helix-server tier`.

pub(super) mod attach;
pub(super) mod catalog;
mod choose;
pub(super) mod found;
pub(super) mod holes;
mod list;
pub(super) mod ownership;
mod signs;
pub(super) mod succession;
mod take_over;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `tier`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct TierArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Show where the tiered data of each partition begins and ends; it needs no cluster
    List(choose::Chosen),
    /// Create the tiered topics of a lost cluster, with their records and offsets, without copying
    Attach(attach::AttachArgs),
    /// Make this cluster the owner of a cluster's tiered data. Only the owner may delete it
    TakeOver(take_over::TakeOverArgs),
}

impl TierArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let output = &mut Output::new(self.connection.json);
        match &self.action {
            Action::List(chosen) => list::run(chosen, output).await,
            Action::Attach(args) => args.run(&self.connection, output).await,
            Action::TakeOver(args) => args.run(&self.connection, output).await,
        }
    }
}
