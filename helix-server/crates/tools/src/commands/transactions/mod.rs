//! `helix-server transactions`.

mod abort;
pub(super) mod blocking;
mod commit;
mod describe;
mod hanging;
mod list;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `transactions`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct TransactionsArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List transactional ids with their states, and hanging transactions
    List(list::ListArgs),
    /// Show the state, the producer and the partitions of a transactional id
    Describe(describe::DescribeArgs),
    /// Abort the open transaction of an id, or one that hangs in a partition
    Abort(abort::AbortArgs),
    /// Commit a transaction that hangs in a partition, although its coordinator has committed it
    Commit(commit::CommitArgs),
}

impl TransactionsArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        match &self.action {
            Action::List(args) => args.run(&mut cluster, &mut output).await,
            Action::Describe(args) => args.run(&mut cluster, &mut output).await,
            Action::Commit(args) => args.run(&mut cluster, &mut output).await,
            Action::Abort(args) => args.run(&mut cluster, &mut output).await,
        }
    }
}
