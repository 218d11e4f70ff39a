//! `helix-server configs`.

pub(super) mod config_names;

use std::str::FromStr;

use clap::{Args, Subcommand};
use helix_platform::config::topic::TAKES_DEAD_LETTERS;
use helix_platform::config::value::units::with_unit;
use helix_platform::secrets::is_secret;

use super::failure::Failure;
use super::groups::warn_if_unknown;
use super::input::arguments::configuration;
use super::input::confirm::Confirmation;
use super::input::connection::ConnectionArgs;
use super::output::table::Table;
use super::output::{Change, Output, warn};
use super::retention;
use crate::client::cluster::Cluster;
use crate::client::configs::Resource;

/// The arguments of `configs`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ConfigsArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// Show what has been set for a topic, group or broker, or a broker's log levels
    Describe {
        #[command(flatten)]
        of: Of,
        /// Also show values from the brokers' files, and defaults
        #[arg(long)]
        all: bool,
    },
    /// Set configurations while the cluster runs
    Set {
        #[command(flatten)]
        of: Of,
        /// The configurations. Durations and sizes may have a unit, as in 7d or 1GiB
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = configuration)]
        configs: Vec<(String, String)>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Reset configurations to their defaults
    Unset {
        #[command(flatten)]
        of: Of,
        /// The configurations
        #[arg(value_name = "NAME", required = true)]
        configs: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, PartialEq, Eq, Args)]
#[group(required = true, multiple = false)]
struct Of {
    /// The topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// The group. Its configurations apply to share groups and group.protocol=consumer
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The broker: its id, or `all`
    #[arg(long, value_name = "ID|all")]
    broker: Option<Broker>,
    /// The log levels of the broker with this id, which last until it restarts
    #[arg(long, value_name = "ID")]
    loggers: Option<i32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Broker {
    One(i32),
    All,
}

impl FromStr for Broker {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let one = text.parse().ok().filter(|id| *id >= 0).map(Self::One);
        one.or((text == "all").then_some(Self::All)).ok_or("it must be the id of a broker, or the word all")
    }
}

impl Of {
    fn resource(&self) -> Resource {
        if let Some(id) = &self.group {
            return Resource::Group(id.clone());
        }
        match (&self.topic, self.broker, self.loggers) {
            (Some(topic), ..) => Resource::Topic(topic.clone()),
            (_, _, Some(id)) => Resource::Loggers(id),
            (_, Some(Broker::One(id)), _) => Resource::Broker(id),
            _ => Resource::AllBrokers,
        }
    }

    /// The resource, if it exists. A group may get its configuration before its first member.
    async fn existing(&self, cluster: &mut Cluster) -> Result<Resource, Failure> {
        let resource = self.resource();
        if let Resource::Topic(name) = &resource {
            cluster.topics(std::slice::from_ref(name)).await?;
        }
        if let Resource::Group(name) = &resource {
            warn_if_unknown(cluster, name).await;
        }
        Ok(resource)
    }
}

impl ConfigsArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        let (of, confirmation, changes): (&Of, _, Vec<(String, Option<String>)>) = match &self.action {
            Action::Describe { of, all } => return describe(of, *all, &mut cluster, &mut output).await,
            Action::Set { of, configs, confirmation } => (
                of,
                confirmation,
                configs.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect(),
            ),
            Action::Unset { of, configs, confirmation } => {
                (of, confirmation, configs.iter().map(|name| (name.clone(), None)).collect())
            }
        };
        let resource = of.existing(&mut cluster).await?;
        if let Action::Unset { configs, .. } = &self.action {
            config_names::check(&mut cluster, &resource, configs).await?;
        }
        retention::confirm(&mut cluster, *confirmation, &resource, &changes).await?;
        cluster.alter_configs(&resource, &changes).await?;
        warn_of_dead_letter_topic(&mut cluster, &changes).await;
        retention::warn_of_hold(&mut cluster, &changes).await;
        let changes = changes.into_iter().map(|(name, value)| {
            let text = match value {
                None => "not set now".to_owned(),
                Some(_) if is_secret(&name) => "set now".to_owned(),
                Some(value) => format!("{value} now"),
            };
            Change { name: format!("{resource}, {name}"), text }
        });
        Ok(output.changes(&changes.collect::<Vec<_>>())?)
    }
}

async fn warn_of_dead_letter_topic(cluster: &mut Cluster, changes: &[(String, Option<String>)]) {
    let named = changes.iter().find(|(name, _)| name == "errors.deadletterqueue.topic.name");
    let Some(topic) = named.and_then(|(_, value)| value.as_ref()).filter(|it| !it.is_empty()) else { return };
    let advice = if cluster.topics(std::slice::from_ref(topic)).await.is_err() {
        format!("there is no topic {topic}: create it with")
    } else if cluster
        .visible_configs(topic)
        .await
        .iter()
        .any(|it| it.name == TAKES_DEAD_LETTERS && it.value.as_deref() != Some("true"))
    {
        format!("the topic {topic} takes no dead letters: give it")
    } else {
        return;
    };
    warn(&format!(
        "{advice} {TAKES_DEAD_LETTERS}=true. Until then, records that are given up wait, and can stop the group"
    ));
}

async fn describe(of: &Of, all: bool, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let resource = of.existing(cluster).await?;
    let mut table = Table::new(&["name", "value", "source", "read_only", "with_unit"]);
    for config in cluster.configs(&resource).await? {
        if all || config.is_own {
            let readable = config.value.as_deref().and_then(|value| with_unit(&config.name, value));
            table.row([
                config.name.into(),
                config.value.into(),
                config.source.into(),
                config.is_read_only.into(),
                readable.into(),
            ]);
        }
    }
    match output.is_json() {
        true => table.drop_last_column(),
        false => table.drop_last_column_if_empty(),
    }
    Ok(output.table(&table)?)
}
