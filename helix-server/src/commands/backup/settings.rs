//! Adds the settings of a backup that a cluster and its groups lack.

use super::rights::added;
use crate::backup::manifest::Manifest;
use crate::backup::settings::{self, is_about_machines};
use crate::client::configs::Resource;
use crate::commands::failure::Failure;
use crate::commands::output::{Change, warn};
use crate::config::tiering::RESTORED_FROM;
use crate::mirror::listing::Listing;
use crate::mirror::settings::Values;
use crate::mirror::site::Site;

pub(super) async fn restore(
    site: &mut Site,
    listing: &Listing,
    manifest: &Manifest,
    is_dry_run: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Failure> {
    let Some(saved) = &manifest.settings else {
        warn("an earlier release has saved this round, without the settings of groups and of the cluster");
        return Ok(());
    };
    let (cluster, groups, none) =
        (settings::of_cluster(site).await?, settings::of_groups(site).await?, Values::new());
    let has_topics = listing
        .user_topics()
        .any(|(_, it)| it.source.as_ref().and_then(|pin| manifest.pinned_ms(pin)).is_none());
    let of_nodes = saved.nodes.iter().map(|(node, values)| (Resource::Broker(*node), values, &none));
    let of_groups = saved
        .groups
        .iter()
        .map(|(id, values)| (Resource::Group(id.clone()), values, groups.get(id).unwrap_or(&none)));
    for (resource, values, here) in
        [(Resource::AllBrokers, &saved.cluster, &cluster)].into_iter().chain(of_nodes).chain(of_groups)
    {
        for (name, value) in
            values.iter().filter(|(name, value)| here.get(*name) != Some(value) && *name != RESTORED_FROM)
        {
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
        _ if name == "helix.authorizer.mode" => Some("it could open the cluster to everyone"),
        Resource::AllBrokers if has_topics && (name.starts_with("log.") || name.contains("retention")) => {
            Some("it could delete data that this cluster has already")
        }
        Resource::AllBrokers if !is_about_machines(name) => None,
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
