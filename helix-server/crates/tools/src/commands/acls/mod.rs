//! `helix-server acls`: list, add and remove.

pub(super) mod change;
mod list;
mod rules;

use clap::{Args, Subcommand};
use helix_platform::security::acl::host;

use self::change::Spelling;
use super::failure::Failure;
use super::input::confirm::Confirmation;
use super::input::connection::ConnectionArgs;
use super::output::Output;
use crate::mirror::Side;
use crate::mirror::access::acls;
use crate::mirror::site::Site;

/// What to do with the ACLs of a cluster.
#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum AclsAction {
    /// List the ACLs of a cluster
    List(list::ListArgs),
    /// Add ACLs, with the arguments of kafka-acls and of `acls missing`
    Add(rules::RulesArgs),
    /// Remove the ACLs that the same arguments have added
    Remove(RemoveArgs),
}

/// The arguments of `acls remove`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    rules: rules::RulesArgs,
    #[command(flatten)]
    confirmation: Confirmation,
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
                let mut site = Site::new(Side::Saved, connection.settings()?);
                if let Some(acl) = rules.iter().find(|it| host::range(&it.host).is_some())
                    && !acls::takes_range(&mut site, &acl.host).await?
                {
                    return Err(
                        format!("--host {:?} never matches a client: {}", acl.host, acls::NO_RANGES).into()
                    );
                }
                show(
                    &change::add(&rules, Spelling::Given, &mut connection.connect().await?).await?,
                    &mut output,
                )
            }
            Self::Remove(args) => {
                let rules = args.rules.rules()?;
                let lines: String = rules.iter().map(|acl| format!("\n  {}", change::shown(acl))).collect();
                args.confirmation.ask(&format!("This removes these ACLs:{lines}"))?;
                show(
                    &change::remove(&rules, Spelling::Given, &mut connection.connect().await?).await?,
                    &mut output,
                )
            }
        }
    }
}

fn show((changes, errors): &change::Outcome, output: &mut Output) -> Result<(), Failure> {
    output.changes(changes)?;
    Failure::of_all(errors)
}
