//! `helix-server groups`.

mod delete;
mod delete_offsets;
mod describe;
mod in_bulk;
mod lag;
mod list;
pub(super) mod members;
mod reset_offsets;

use clap::{Args, Subcommand};

pub(super) use self::lag::lag_in;
pub(super) use self::list::warn_if_unknown;
use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `groups`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct GroupsArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List all groups, with their state and lag
    List,
    /// Show the offsets, the lag and the members of groups
    Describe(describe::DescribeArgs),
    /// Reset the offsets of a group. Shows what would change unless --execute is given
    ResetOffsets(reset_offsets::ResetOffsetsArgs),
    /// Delete groups with their offsets
    Delete(delete::DeleteArgs),
    /// Delete the offsets that a group has for some topics
    DeleteOffsets(delete_offsets::DeleteOffsetsArgs),
}

impl GroupsArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        match &self.action {
            Action::List => list::run(&mut cluster, &mut output).await,
            Action::Describe(args) => args.run(&mut cluster, &mut output).await,
            Action::ResetOffsets(args) => args.run(&mut cluster, &mut output).await,
            Action::Delete(args) => args.run(&mut cluster, &mut output).await,
            Action::DeleteOffsets(args) => args.run(&mut cluster, &mut output).await,
        }
    }
}
