//! Adds the settings of a backup that a cluster and its groups lack.

use super::rights::added;
use crate::backup::manifest::Manifest;
use crate::client::configs::Resource;
use crate::commands::failure::Failure;
use crate::commands::output::{Change, warn};
use crate::mirror::site::Site;
use crate::mirror::standby::cluster_settings;
use crate::mirror::standby::holdings::{self, Kind, Treatment};
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::Values;

pub(super) async fn restore(
    site: &mut Site,
    listing: &Listing,
    manifest: &Manifest,
    kind: Kind,
    is_dry_run: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Failure> {
    let Some(saved) = &manifest.settings else {
        warn(&format!("an earlier release has saved this round, without its {}", kind.word()));
        return Ok(());
    };
    let (cluster, groups, none) = (
        cluster_settings::of_cluster(site).await?,
        cluster_settings::of_groups(site, listing, &|_| true).await?,
        Values::new(),
    );
    let has_topics = listing
        .user_topics()
        .any(|(_, it)| it.source.as_ref().and_then(|pin| manifest.pinned_ms(pin)).is_none());
    let of_nodes = saved.nodes.iter().map(|(node, values)| (Resource::Broker(*node), values, &none));
    let of_groups = saved
        .groups
        .iter()
        .map(|(id, values)| (Resource::Group(id.clone()), values, groups.get(id).unwrap_or(&none)));
    let resources: Vec<_> = match kind {
        Kind::GroupSettings => of_groups.collect(),
        Kind::Machines => of_nodes.collect(),
        _ => vec![(Resource::AllBrokers, &saved.cluster, &cluster)],
    };
    for (resource, values, here) in resources {
        for (name, value) in values.iter().filter(|(name, value)| {
            here.get(*name) != Some(value) && holdings::of_broker_setting(name) != Treatment::Own
        }) {
            let why_not = match why_not(&resource, name, here, has_topics) {
                None if !is_dry_run => set(site, &resource, name, value).await?,
                reason => reason.map(str::to_owned),
            };
            let name = format!("{name}={value} of {resource}");
            changes.push(match why_not {
                Some(reason) => {
                    Change { name, text: format!("left out: {reason}; see `helix-server configs set`") }
                }
                None => added(name, is_dry_run),
            });
        }
    }
    Ok(())
}

fn why_not(resource: &Resource, name: &str, here: &Values, has_topics: bool) -> Option<&'static str> {
    match resource {
        _ if here.contains_key(name) => Some("this cluster has another value"),
        Resource::Group(_) => None,
        _ if holdings::of_broker_setting(name) == Treatment::Guard => {
            Some("it could open the cluster to everyone")
        }
        Resource::AllBrokers if has_topics && holdings::may_delete(name) => {
            Some("it could delete data that this cluster has already")
        }
        Resource::AllBrokers if holdings::of_broker_setting(name) == Treatment::Copied => None,
        _ => Some("it depends on the machines"),
    }
}

/// Returns why the cluster refuses the value, if it does.
pub(super) async fn set(
    site: &mut Site,
    resource: &Resource,
    name: &str,
    value: &str,
) -> Result<Option<String>, Failure> {
    match site.cluster().await?.alter_configs(resource, &[(name.to_owned(), Some(value.to_owned()))]).await {
        Err(error) if error.kafka_error().is_some_and(|it| !it.is_retriable()) => Ok(Some(error.to_string())),
        outcome => Ok(outcome.map(|()| None)?),
    }
}
