//! `helix-server mirror`.

mod access;
mod caveats;
mod differences;
mod dry_run;
mod expiry;
mod follow;
mod loss;
mod metrics;
mod once;
mod promote;
mod takeover;
mod watch;

mod readiness;
mod run;

mod source;
mod status;
mod summary;
mod verify;

use clap::{Args, Subcommand};

pub(super) use self::run::own_config;
use self::source::Clusters;
pub(super) use self::takeover::warn_of_pins;
use super::failure::Failure;
use super::output::Output;

/// The arguments of `mirror`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct MirrorArgs {
    #[command(flatten)]
    clusters: Clusters,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Continuously replicate topics, their configurations and consumer group offsets
    Run(run::RunArgs),
    /// Show the lag of each mirror, why it waits, and what a failover would lose
    Status(status::StatusArgs),
    /// Compare the records of mirrors with those of the source
    Verify(verify::VerifyArgs),
    /// Copy ACLs and quotas, and list the users that are missing
    Access(access::AccessArgs),
    /// Make mirrors writable, for a cutover or failover. This can't be undone
    Promote(promote::PromoteArgs),
}

impl MirrorArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (clusters, output) = (&self.clusters, &mut Output::new(self.clusters.helix.json));
        match &self.action {
            Action::Run(args) => args.run(clusters, output).await,
            Action::Status(args) => args.run(clusters, output).await,
            Action::Verify(args) => args.run(clusters, output).await,
            Action::Access(args) => args.run(clusters, output).await,
            Action::Promote(args) => args.run(clusters, output).await,
        }
    }
}
