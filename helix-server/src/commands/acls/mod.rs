//! `helix-server acls`: list, add and remove.

mod change;
mod list;
mod rules;

use clap::Subcommand;

use super::connection::ConnectionArgs;
use super::failure::Failure;
use super::output::Output;

/// What to do with the ACLs of a cluster.
#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum AclsAction {
    /// List the ACLs of a cluster
    List(list::ListArgs),
    /// Add ACLs, with the arguments of kafka-acls and of `acls missing`
    Add(rules::RulesArgs),
    /// Remove the ACLs that the same arguments have added
    Remove(rules::RulesArgs),
}

impl AclsAction {
    pub(super) async fn run(&self, connection: &ConnectionArgs) -> Result<(), Failure> {
        let mut output = Output::new(connection.json);
        match self {
            Self::List(args) => args.run(&mut connection.connect().await?, &mut output).await,
            Self::Add(args) => {
                args.check_host()?;
                args.check_principals()?;
                let rules = args.rules()?;
                change::add(&rules, &mut connection.connect().await?, &mut output).await
            }
            Self::Remove(args) => {
                let rules = args.rules()?;
                change::remove(&rules, &mut connection.connect().await?, &mut output).await
            }
        }
    }
}
