//! Refuses changes with which administrators would shut themselves out, and undoes the limits that do so
//! anyway.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::config::access::connection_limits::LOCKING;
use helix_platform::config::live::Altered;
use helix_platform::ops::journal::Happening;
use helix_platform::security::acl::host;
use helix_platform::security::quota::address_limits::AddressLimits;
use helix_platform::security::quota::{EntityName, QuotaChange, QuotaKey};
use helix_replication::controller::commands::{BaseCommand, ConfigChange, ConfigOperation, ConfigSubject};
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use crate::handlers::context::{Context, Services};
use crate::handlers::response::errors::ApiError;

/// Shorter than the wait of the command that asks for a reset.
const RESET_TIMEOUT: Duration = Duration::from_secs(15);

/// Refuses a change of settings after which this node would take no connection from the client.
pub(crate) async fn check_settings(context: &Context, command: &BaseCommand) -> Result<(), ApiError> {
    let BaseCommand::AlterConfigs(change) = command else { return Ok(()) };
    let (broker, image) = (context.broker(), context.broker().image());
    let (before, live) = (broker.altered(&image), broker.live_config());
    let config = match change.subject {
        ConfigSubject::Topic(_) => return Ok(()),
        ConfigSubject::Broker(_) => live.under(Altered { here: &change.apply_to(before.here), ..before }),
        ConfigSubject::Brokers => {
            live.under(Altered { everywhere: &change.apply_to(before.everywhere), ..before })
        }
    };
    if config.bans_addresses()
        && !config.differing_connection_limits(&broker.config()).is_empty()
        && let Some(address) = host::address(context.session.host.trim_start_matches('/'))
        && AddressLimits::default().of(address, &config).await == 0
    {
        return Err(ApiError::new(
            ResponseError::InvalidConfig,
            format!(
                "this would refuse your own address: allow {address} in max.connections.per.ip.overrides"
            ),
        ));
    }
    Ok(())
}

/// Refuses a request's quotas for addresses, if together they would allow the client no connection.
pub(super) fn check_quotas(context: &Context, changes: &mut [Result<QuotaChange, ApiError>]) {
    let is_of_address =
        |it: &Result<QuotaChange, ApiError>| it.as_ref().is_ok_and(|it| it.entity.ip.is_some());
    let (host, image) = (context.session.host.trim_start_matches('/'), context.broker().image());
    if !changes.iter().any(is_of_address) || image.quotas().bans(host) {
        return;
    }
    let mut quotas = image.quotas().clone();
    for change in changes.iter().flatten().flat_map(|it| image.quotas().in_all_spellings(it.clone())) {
        quotas.alter(change);
    }
    if quotas.bans(host) {
        let message =
            format!("this would refuse your own address: give {host} a connection_creation_rate above 0");
        for change in changes.iter_mut().filter(|it| is_of_address(it)) {
            *change = Err(ApiError::new(ResponseError::InvalidRequest, message.clone()));
        }
    }
}

/// Removes the stored limits that can keep an administrator out, on all nodes. Returns the command that sets
/// each of them again.
pub async fn reset_limits(services: &Services) -> Result<Vec<String>, String> {
    let (broker, image) = (&services.broker, services.broker.image());
    let (commands, limits): (Vec<_>, Vec<_>) =
        stored_settings(&image).into_iter().chain(stored_quotas(&image)).unzip();
    let outcomes = broker.controller().submit_all(commands, Instant::now() + RESET_TIMEOUT).await;
    for (was, _) in limits.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
        tracing::warn!(was, "connection limit removed from the node's machine");
        services.note(Happening::Changed {
            action: "connection limit removed".to_owned(),
            details: vec![("was".to_owned(), was.clone())],
            user: "an operator".to_owned(),
            host: "the node's machine".to_owned(),
        });
    }
    match outcomes.into_iter().find_map(Result::err) {
        Some(error) => Err(format!("{error}: start the nodes that are down, and run this command again")),
        None => Ok(limits),
    }
}

/// One command for each subject, so that no limit of 0 is left without its overrides.
fn stored_settings(image: &ClusterImage) -> Vec<(BaseCommand, String)> {
    let removal = |node: Option<_>| {
        let stored = image.broker_configs(node).iter().filter(|(name, _)| LOCKING.contains(&name.as_str()));
        let (values, words): (BTreeMap<_, _>, Vec<_>) = stored
            .map(|(name, value)| ((name.clone(), ConfigOperation::Delete), format!("'{name}={value}'")))
            .unzip();
        let subject = node.map_or(ConfigSubject::Brokers, ConfigSubject::Broker);
        let broker = node.map_or_else(|| "all".to_owned(), |node| node.to_string());
        let command = BaseCommand::AlterConfigs(ConfigChange { subject, replace: false, values });
        (!words.is_empty()).then(|| (command, format!("configs set --broker {broker} {}", words.join(" "))))
    };
    image.altered_brokers().map(Some).chain([None]).filter_map(removal).collect()
}

/// The default for addresses, and bans. The rates of single addresses stay.
fn stored_quotas(image: &ClusterImage) -> Vec<(BaseCommand, String)> {
    let key = QuotaKey::Connections;
    let removals = image.quotas().iter().filter_map(|(entity, values)| {
        let rate = *values.get(&key)?;
        let flag = match entity.ip.as_ref()? {
            EntityName::Default => "--ip '<default>'".to_owned(),
            EntityName::Named(ip) => rate.allows_no_connection().then(|| format!("--ip {ip}"))?,
        };
        let change = QuotaChange { entity: entity.clone(), values: [(key, None)].into() };
        Some((BaseCommand::AlterQuotas(change), format!("quotas set {flag} {}={}", key.name(), rate.get())))
    });
    removals.collect()
}
