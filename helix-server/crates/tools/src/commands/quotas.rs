//! `helix-server quotas`.

use clap::{Args, Subcommand};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_response::EntryData as Described;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
};
use serde_json::Value;

use super::failure::Failure;
use super::input::arguments::configuration;
use super::input::connection::ConnectionArgs;
use super::output::table::Table;
use super::output::{Change, Output};
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};

/// Stands for everyone without a quota of their own.
const OTHERS: &str = "<default>";
/// Kafka's names for what a quota can be for.
const KINDS: [&str; 3] = ["user", "client-id", "ip"];

/// The arguments of `quotas`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct QuotasArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List all quotas
    List,
    /// Set quotas, which take effect at once
    Set {
        #[command(flatten)]
        of: Of,
        /// The quotas: producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate,
        /// and connection_creation_rate for --ip. Bytes may have a unit, as in 1MiB
        #[arg(value_name = "NAME=NUMBER", required = true, value_parser = quota)]
        quotas: Vec<Quota>,
    },
    /// Remove quotas
    Unset {
        #[command(flatten)]
        of: Of,
        /// The quotas, for instance producer_byte_rate
        #[arg(value_name = "NAME", required = true)]
        quotas: Vec<String>,
    },
}

#[derive(Debug, PartialEq, Eq, Args)]
#[group(required = true, multiple = true)]
struct Of {
    /// The user; <default> stands for all without a quota of their own
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// The client id, or <default>. With --user, only clients of that user
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The IP address of clients, or <default>
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
}

/// A quota as the user has written it. The text keeps it comparable.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Quota {
    name: String,
    value: String,
}

fn quota(text: &str) -> Result<Quota, String> {
    let (name, value) = configuration(text)?;
    value.parse::<f64>().map_err(|_| "the value must be a number")?;
    Ok(Quota { name, value })
}

impl QuotasArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.connection.connect().await?;
        let mut output = Output::new(self.connection.json);
        let (of, changes): (&Of, Vec<(&str, Option<&str>)>) = match &self.action {
            Action::List => return list(&mut cluster, &mut output).await,
            Action::Set { of, quotas } => {
                (of, quotas.iter().map(|quota| (&*quota.name, Some(&*quota.value))).collect())
            }
            Action::Unset { of, quotas } => (of, quotas.iter().map(|name| (&**name, None)).collect()),
        };
        alter(&mut cluster, of, &changes).await?;
        let changes = changes.iter().map(|(name, value)| Change {
            name: format!("{}, {name}", of.describe()),
            text: value.map_or("not set now".to_owned(), |value| format!("{value} now")),
        });
        Ok(output.changes(&changes.collect::<Vec<_>>())?)
    }
}

impl Of {
    /// What was named, with Kafka's name for its kind.
    fn parts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let names = [&self.user, &self.client_id, &self.ip];
        KINDS.into_iter().zip(names).filter_map(|(kind, name)| Some((kind, name.as_deref()?)))
    }

    fn describe(&self) -> String {
        self.parts().map(|(kind, name)| format!("{kind} {name}")).collect::<Vec<_>>().join(", ")
    }
}

async fn alter(cluster: &mut Cluster, of: &Of, changes: &[(&str, Option<&str>)]) -> Result<(), ClientError> {
    let entity = of.parts().map(|(kind, name)| {
        let name = (name != OTHERS).then(|| text(name));
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name)
    });
    let operations = changes.iter().map(|(name, value)| {
        let number = value.and_then(|value| value.parse().ok()).unwrap_or_default();
        OpData::default().with_key(text(name)).with_value(number).with_remove(value.is_none())
    });
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(operations.collect());
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let code =
        |response: &AlterClientQuotasResponse| response.entries.first().map_or(0, |first| first.error_code);
    let response = cluster.controller(&request, 0..=1, code).await?;
    response
        .entries
        .iter()
        .try_for_each(|entry| check(&of.describe(), entry.error_code, entry.error_message.as_ref()))
}

async fn list(cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let response = cluster.any(&DescribeClientQuotasRequest::default(), 0..=1).await?;
    check("the quotas", response.error_code, response.error_message.as_ref())?;
    let mut table = Table::new(&["user", "client_id", "ip", "quota", "value"]);
    for entry in response.entries.iter().flatten() {
        let [user, client_id, ip] = KINDS.map(|kind| name(entry, kind));
        for quota in &entry.values {
            table.row([
                user.clone().into(),
                client_id.clone().into(),
                ip.clone().into(),
                quota.key.as_str().into(),
                number(quota.value),
            ]);
        }
    }
    Ok(output.table(&table)?)
}

/// Kafka sends whole numbers as fractions too.
fn number(value: f64) -> Value {
    if value.fract() == 0.0 { (value as i64).into() } else { value.into() }
}

/// The name of this kind in the entity of a quota.
fn name(entry: &Described, kind: &str) -> Option<String> {
    let part = entry.entity.iter().find(|part| part.entity_type.as_str() == kind)?;
    Some(part.entity_name.as_ref().map_or(OTHERS, |name| name.as_str()).to_owned())
}
