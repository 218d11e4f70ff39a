//! The flags that name a cluster, which every command for clusters has.

use std::path::PathBuf;

use clap::Args;
use helix_platform::config::RegistryUrl;
use helix_schemas::Registry;

use crate::client::cluster::Cluster;
use crate::client::connection::settings::{PASSWORD_VARIABLE, Secrets, Settings};
use crate::client::connection::token::TOKEN_VARIABLE;
use crate::client::error::ClientError;
use crate::client::schemas::built_in_registry;

const BOOTSTRAP_VARIABLE: &str = "HELIX_BOOTSTRAP";
const CONFIG_VARIABLE: &str = "HELIX_COMMAND_CONFIG";
const REGISTRY_LOGIN_VARIABLE: &str = "HELIX_SCHEMA_REGISTRY_USER_INFO";

const SOURCE_PASSWORD_VARIABLE: &str = "HELIX_SOURCE_PASSWORD";
const SOURCE_TOKEN_VARIABLE: &str = "HELIX_SOURCE_TOKEN";
const HEADING: &str = "Cluster and output";

/// The variables of commands for clusters. They mean nothing to a server.
pub const VARIABLES: [&str; 8] = [
    helix_platform::store::CREDENTIALS_VARIABLE,
    BOOTSTRAP_VARIABLE,
    CONFIG_VARIABLE,
    PASSWORD_VARIABLE,
    TOKEN_VARIABLE,
    REGISTRY_LOGIN_VARIABLE,
    SOURCE_PASSWORD_VARIABLE,
    SOURCE_TOKEN_VARIABLE,
];

/// The cluster that a command is for, and the form of its output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct ConnectionArgs {
    /// The bootstrap servers. List several in case one is down [env: HELIX_BOOTSTRAP] [default:
    /// 127.0.0.1:9092]
    #[arg(long, short, alias = "bootstrap-server", global = true)]
    #[arg(value_name = "HOST:PORT,...", help_heading = HEADING)]
    pub(crate) bootstrap: Vec<String>,
    /// A Kafka client properties file, for TLS and authentication [env: HELIX_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    pub(crate) command_config: Option<PathBuf>,
    /// Print JSON
    #[arg(long, global = true, help_heading = HEADING)]
    pub(crate) json: bool,
}

impl ConnectionArgs {
    /// Connects to the cluster. Flags override the environment.
    pub(crate) async fn connect(&self) -> Result<Cluster, ClientError> {
        Cluster::connect(self.settings()?).await
    }

    /// The registry at this address with the login from the environment, or else the cluster's own.
    pub(crate) fn registry(&self, url: Option<&RegistryUrl>) -> Result<Registry, ClientError> {
        match url {
            Some(url) => Ok(Registry::new(url.clone(), variable(REGISTRY_LOGIN_VARIABLE))),
            None => self.settings().map(built_in_registry),
        }
    }

    pub(crate) fn settings(&self) -> Result<Settings, ClientError> {
        let bootstrap = match &self.bootstrap[..] {
            [] => variable(BOOTSTRAP_VARIABLE).into_iter().collect(),
            given => given.to_vec(),
        };
        let file = self.command_config.clone().or_else(|| variable(CONFIG_VARIABLE).map(PathBuf::from));
        let secrets = Secrets { password: variable(PASSWORD_VARIABLE), token: variable(TOKEN_VARIABLE) };
        Settings::read(&bootstrap, file.as_deref(), secrets)
    }
}

/// Those of the source of a mirror. It never gets the secrets of the destination.
pub(crate) fn source_secrets() -> Secrets {
    Secrets { password: variable(SOURCE_PASSWORD_VARIABLE), token: variable(SOURCE_TOKEN_VARIABLE) }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}
