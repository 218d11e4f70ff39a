//! `helix-server schemas`.

mod ambiguous;
pub(super) mod api;
mod config;
mod delete;
mod ownership;
mod read;
mod register;

use clap::{Args, Subcommand};
use helix_platform::config::RegistryUrl;

use super::failure::Failure;
use super::input::confirm::Confirmation;
use super::input::connection::ConnectionArgs;
use super::output::Output;

/// The arguments of `schemas`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct SchemasArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Use the REST API at this address instead of the cluster. USER:PASSWORD comes from
    /// HELIX_SCHEMA_REGISTRY_USER_INFO
    #[arg(long, value_name = "URL", global = true)]
    schema_registry: Option<RegistryUrl>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List the subjects, or the versions of one
    List(read::ListArgs),
    /// Print a schema
    Get(read::GetArgs),
    /// Add a version to a subject, and print its id
    Register(register::SchemaArgs),
    /// Fail with the reasons if a schema is incompatible
    Check(register::SchemaArgs),
    /// List the versions whose records some consumers may misread, and fail if there are any
    Ambiguous,
    /// Delete a subject, a version or an empty context
    Delete(delete::DeleteArgs),
    /// Show or set the compatibility level and the mode
    Config(config::ConfigArgs),
    /// Take over the topic _schemas of another registry, with the same ids
    Adopt(ownership::AdoptArgs),
    /// Give up the topic _schemas, so that another registry can use it
    Release(Confirmation),
}

impl SchemasArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let api = &api::Api(self.connection.registry(self.schema_registry.as_ref())?);
        let output = &mut Output::new(self.connection.json);
        match &self.action {
            Action::List(args) => args.run(api, output).await,
            Action::Get(args) => args.run(api, output).await,
            Action::Register(args) => args.register(api, output).await,
            Action::Check(args) => args.check(api, output).await,
            Action::Ambiguous => ambiguous::run(api, output).await,
            Action::Delete(args) => args.run(api, output).await,
            Action::Config(args) => args.run(api, output).await,
            Action::Adopt(args) => args.run(api, output).await,
            Action::Release(confirmation) => ownership::release(*confirmation, api, output).await,
        }
    }
}
