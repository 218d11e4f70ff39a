//! `backup restore`.

use clap::Args;
use futures_util::TryFutureExt;

use super::choose::Chosen;
use super::copy::{self, Faults};
use super::rights;
use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::manifest::Manifest;
use crate::backup::offsets::Target;
use crate::backup::{expiry, fill};
use crate::commands::connection::ConnectionArgs;
use crate::commands::failure::Failure;
use crate::commands::mirror::own_config;
use crate::commands::output::{Change, Output, counted, warn};
use crate::commands::progress::{StatusLine, showing};
use crate::commands::schemas::api::Api;
use crate::commands::time;
use crate::config::topic::REGISTRY;
use crate::controller::internal_topics::SCHEMAS_TOPIC;
use crate::mirror::listing::Listing;
use crate::mirror::site::Site;
use crate::mirror::{Side, acls, topics};
use crate::ordered::{CollectOrdered, OrderBy};
use crate::store::Store;

const NOT_ADOPTED: &str =
    "it is restored, but the registry doesn't use it yet: run `helix-server schemas adopt`";
const OTHER_SCHEMAS: &str = "the cluster has its own, whose ids may mean other schemas. To replace it, run `helix-server schemas release` and delete that topic";
const EXISTS: &str =
    "the cluster has a topic of this name, which stays as it is: restore beside it with --topic and --as";

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    chosen: Chosen,
    /// Another name for the topic
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    name: Option<String>,
    /// A setting for all of these topics, in place of the saved one; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = own_config)]
    config: Vec<(String, String)>,
    /// The number of replicas [default: as saved]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Change nothing; show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Make topics writable although their retention then deletes restored records
    #[arg(long)]
    allow_expiry: bool,
    /// Restore although the saved cluster had ACLs and this one enforces none
    #[arg(long)]
    allow_open: bool,
}

impl RestoreArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        if self.name.is_some() && self.chosen.topic.len() > 1 {
            return Err(Failure::new("--as needs exactly one --topic"));
        }
        let (store, mut site) =
            (Store::open(&self.chosen.url)?, Site::new(Side::Helix, connection.settings()?));
        let (mut changes, mut faults) = (Vec::new(), Faults::new());
        let registry = Api(connection.registry(None)?);
        let outcome = self.restore(&store, &mut site, &registry, &mut changes, &mut faults).await;
        output.changes(&changes)?;
        let faults = faults.iter().map(|(name, fault)| format!("topic {name}: {fault}"));
        match outcome {
            Err(error) if faults.len() == 0 => Err(error),
            _ => Failure::because(
                "not everything can be restored",
                faults.chain(outcome.err().map(|it| it.to_string())),
            ),
        }
    }

    async fn restore(
        &self,
        store: &Store,
        site: &mut Site,
        registry: &Api,
        changes: &mut Vec<Change>,
        faults: &mut Faults,
    ) -> Result<(), Failure> {
        let (mut catalog, listing) = (Catalog::list(store).await?, site.listing().await?);
        let pin = |name: &str| listing.topics.get(self.name.as_deref().unwrap_or(name))?.source.as_deref();
        let (manifest, mut choices) = self.chosen.topics(&mut catalog, pin).await?;
        choices.iter_mut().zip(&self.name).for_each(|(choice, name)| choice.name.clone_from(name));
        put_schemas_first(&mut choices, &manifest, &listing);
        if manifest.access.acls.is_some() && !self.allow_open && !acls::is_closed(site).await? {
            return Err(Failure::new(
                "the saved cluster had an authorizer, and this one lets everyone read a topic without ACLs: change that, or add --allow-open",
            ));
        }
        if self.chosen.topic.is_empty() {
            if manifest.cluster_id == listing.cluster_id {
                return Err(Failure::new(
                    "this is the cluster that was saved, and it would get revoked rights back: name topics with --topic",
                ));
            }
            rights::restore(site, &manifest.access, self.dry_run, changes).await?;
        }
        let (mut begun, mut line) = (Vec::new(), StatusLine::late());
        for choice in &choices {
            choice.topic.chain.flaw().inspect(|flaw| warn(&format!("topic {} is {flaw}", choice.name)));
        }
        for choice in &choices {
            line.show(&format!("preparing {}", choice.name));
            match self.begin(site, &listing, choice).await {
                Ok(false)
                    if choice.is_registry() && registry.call("GET", "/helix/owned", "").await? != true =>
                {
                    faults.insert(choice.name.clone(), NOT_ADOPTED.to_owned());
                }
                Ok(false) => changes.push(change(choice, "was restored before")),
                Err(fault) if choice.is_registry() => {
                    let advice = if fault == EXISTS { OTHER_SCHEMAS } else { &fault };
                    return Err(format!("no topic was restored, because of {SCHEMAS_TOPIC}: {advice}").into());
                }
                Ok(true) if self.dry_run => changes.push(change(choice, "would be restored")),
                Ok(true) => begun.push(choice),
                Err(fault) => drop(faults.insert(choice.name.clone(), fault)),
            }
        }
        drop(line);
        let mut targets = copy::records(site, store, &begun, faults).await;
        showing(|| "restoring the offsets of groups".to_owned(), copy::groups(site, &targets, faults))
            .await?;
        targets.order_by_key(|target| (target.name != SCHEMAS_TOPIC, target.name));
        let mut line = StatusLine::late();
        for (choice, target) in begun.into_iter().zip(&targets) {
            if !faults.contains_key(target.name) {
                line.show(&format!("promoting {}", choice.name));
                match self.finish(site, choice, target).and_then(|()| adopt(registry, choice)).await {
                    Ok(()) => changes.push(change(choice, "restored")),
                    Err(fault) => drop(faults.insert(choice.name.clone(), fault)),
                }
            }
        }
        // Last, or they would slow the restore down.
        if self.chosen.topic.is_empty() {
            rights::restore_quotas(site, &manifest.access, self.dry_run, changes).await?;
        }
        Ok(())
    }

    /// Creates the mirror. Returns whether anything is left to do.
    async fn begin(&self, site: &mut Site, listing: &Listing, choice: &Choice) -> Result<bool, String> {
        let Choice { name, topic, pin, .. } = choice;
        // Retention must not reach the schemas before they are adopted.
        let own =
            self.config.iter().filter(|(name, _)| !choice.is_registry() || name == "min.insync.replicas");
        match listing.topics.get(name) {
            Some(mirror) if mirror.source.as_ref() == Some(pin) => {
                let configs = own.filter(|_| !self.dry_run).map(|(key, value)| (&**key, Some(&**value)));
                topics::alter(site, name, mirror.id, configs.collect()).await.map(|()| true)
            }
            Some(_) => {
                fill::is_restored(site, listing, choice).await.then_some(false).ok_or(EXISTS.to_owned())
            }
            None => {
                let configs = topic
                    .configs
                    .clone()
                    .into_iter()
                    .filter(|(name, _)| name != REGISTRY)
                    .chain(own.cloned())
                    .collect_map();
                let mirror = topics::creatable(name, pin.clone(), configs, topic.chain.parts.len())
                    .with_replication_factor(self.replication_factor.unwrap_or(topic.replication_factor));
                let response =
                    site.any(&topics::creation(self.dry_run).with_topics(vec![mirror]), 5..=7).await?;
                let created = response
                    .topics
                    .iter()
                    .try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()));
                created
                    .map(|()| true)
                    .map_err(|error| format!("{error}; see --replication-factor, --config and --as"))
            }
        }
    }

    /// Promotes the mirror, and waits until it takes records.
    async fn finish(&self, site: &mut Site, choice: &Choice, target: &Target<'_>) -> Result<(), String> {
        let name = &choice.name;
        if choice.topic.chain.saved_ms().is_none() {
            return Err(format!(
                "its backup is unfinished: keep what is there with `helix-server mirror promote {name} --force`"
            ));
        }
        let expiry = async |site: &mut Site| {
            let listing = site.listing_of(Some(name)).await?;
            expiry::cause(site, &listing, name).await
        };
        if !self.allow_expiry
            && let Some(setting) = site.insist(expiry).await?
        {
            return Err(format!(
                "it has its records but stays read-only, because {setting} would delete some: run this again with --allow-expiry, or with --config {setting}=-1"
            ));
        }
        site.insist(async |site| {
            let mut listing = site.listing_of(Some(name)).await?;
            // Much time may have passed since it was filled.
            if fill::is_whole(site, &listing, choice, false).await {
                topics::promote(site, name, target.id).await?;
                listing = site.listing_of(Some(name)).await?;
            }
            let advice = "a partition has no leader, or has lost records: run this again";
            fill::is_restored(site, &listing, choice).await.then_some(()).ok_or(advice.to_owned())
        })
        .await
    }
}

async fn adopt(registry: &Api, choice: &Choice) -> Result<(), String> {
    if choice.is_registry() {
        registry
            .call("POST", "/helix/adopt?force=true", "")
            .await
            .map_err(|error| format!("{error}; {NOT_ADOPTED}"))?;
    }
    Ok(())
}

/// No topic takes records before its schemas are back.
fn put_schemas_first(choices: &mut [Choice], manifest: &Manifest, listing: &Listing) {
    choices.order_by_key(|choice| choice.name != SCHEMAS_TOPIC);
    let has_schemas = manifest.choose(SCHEMAS_TOPIC).is_some_and(|it| it.is_registry());
    if has_schemas && manifest.cluster_id != listing.cluster_id && !choices.iter().any(Choice::is_registry) {
        warn(
            "schema ids in these records are those of the saved cluster: restore --topic _schemas too, unless you have",
        );
    }
}

fn change(Choice { name, topic, .. }: &Choice, verb: &str) -> Change {
    let time =
        topic.chain.saved_ms().map_or("in part".to_owned(), |ms| format!("as of {}", time::format(ms)));
    let text = format!(
        "{verb} {time}, with {} and {}",
        counted(topic.chain.offsets(), "offset"),
        counted(topic.offsets.len(), "group")
    );
    Change { name: format!("topic {name}"), text }
}
