//! `helix-server topics`.

mod alter;
mod create;
mod delete;
mod delete_records;
mod describe;
mod drop_damaged;
mod internal;
pub(super) mod list;
mod resize;

use clap::{Args, Subcommand};

use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `topics`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct TopicsArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List all topics
    List(list::ListArgs),
    /// Show partitions, replicas, offsets and configurations
    Describe(describe::DescribeArgs),
    /// Create topics
    Create(create::CreateArgs),
    /// Add partitions, and change the replication factor or configurations
    Alter(alter::AlterArgs),
    /// Delete topics with all their records
    Delete(delete::DeleteArgs),
    /// Delete the records before an offset
    DeleteRecords(delete_records::DeleteRecordsArgs),
    /// Delete the records that are corrupt on all replicas, and keep the rest
    DropDamaged(drop_damaged::DropDamagedArgs),
}

impl TopicsArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        match &self.action {
            Action::List(args) => args.run(&mut cluster, &mut output).await,
            Action::Describe(args) => args.run(&mut cluster, &mut output).await,
            Action::Create(args) => args.run(&mut cluster, &mut output).await,
            Action::Alter(args) => args.run(&mut cluster, &mut output).await,
            Action::Delete(args) => args.run(&mut cluster, &mut output).await,
            Action::DropDamaged(args) => args.run(&mut cluster, &mut output).await,
            Action::DeleteRecords(args) => args.run(&mut cluster, &mut output).await,
        }
    }
}
