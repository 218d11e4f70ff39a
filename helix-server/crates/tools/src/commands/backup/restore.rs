//! `backup restore`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use helix_platform::config::topic::tier::{ENABLE, is_true};
use helix_platform::config::topic::{MIRROR_OWN_CONFIGS, REGISTRY};
use helix_platform::ops::reports::tier::ATTACH_TAG;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_platform::store::Store;
use helix_platform::versioned;
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use super::choose::Chosen;
use super::gaps::GapPlan;
use super::history::HistoryArgs;
use super::space::{self, Demand};
use super::stage::Stage;
use super::{copy, rights, settings};
use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::fill;
use crate::backup::manifest::Manifest;
use crate::backup::offsets::Target;
use crate::commands::failure::Failure;
use crate::commands::gaps::GapArgs;
use crate::commands::input::connection::ConnectionArgs;
use crate::commands::input::time;
use crate::commands::mirror::{own_config, warn_of_pins};
use crate::commands::output::progress::{StatusLine, showing};
use crate::commands::output::{Change, Output, counted, warn};
use crate::commands::schemas::api::Api;
use crate::mirror::access::acls;
use crate::mirror::site::Site;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::{expiry, pins};
use crate::mirror::{Side, topics};

const NOT_ADOPTED: &str =
    "it is restored, but the registry doesn't use it yet: run `helix-server schemas adopt`";
const OTHER_SCHEMAS: &str = "the cluster has its own, whose ids may mean other schemas. To replace it, run `helix-server schemas release` and delete that topic";
const OPEN: &str = "the saved cluster had an authorizer, and this one lets everyone read a topic without ACLs: change that, or add --allow-open";
const SAME_CLUSTER: &str =
    "this is the cluster that was saved, and it would get revoked rights back: name topics with --topic";
const EXISTS: &str =
    "the cluster has a topic of this name, which stays as it is: restore beside it with --topic and --as";

const NO_SCHEMAS: &str = "it has its records, but stays read-only until _schemas is restored";

/// Why topics are not restored, by their names.
type Faults = BTreeMap<String, String>;

#[derive(Debug, PartialEq, Eq, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    chosen: Chosen,
    /// Another name for the topic
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    name: Option<String>,
    /// Override a saved configuration for all of these topics; can be repeated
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
    /// Restore although the disks seem too small
    #[arg(long)]
    skip_space_check: bool,
    /// Add missing users, ACLs, quotas and settings although an earlier restore has done so
    #[arg(long, conflicts_with = "topic")]
    repeat_rights: bool,
    #[command(flatten)]
    gap: GapArgs,
    #[command(flatten)]
    history: HistoryArgs,
}

impl RestoreArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        if self.name.is_some() && self.chosen.topic.len() > 1 {
            return Err(Failure::new("--as needs exactly one --topic"));
        }
        let (store, mut site) =
            (Store::open(&self.chosen.url)?.patient(warn), Site::new(Side::Helix, connection.settings()?));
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
        self.check(site, &listing, &manifest).await?;
        let gaps = GapPlan::of(self.gap.possible(site).await?, &mut catalog, &mut choices).await?;
        let history = self.history.find(site, &listing, &manifest, &mut choices).await?;
        widen_begun(&mut choices, &listing);
        for choice in choices.iter_mut().filter(|it| !it.is_registry()) {
            choice.topic.configs.extend(self.config.clone());
            if let Some(chosen) = choice.topic.configs.get_mut(MIRROR_OWN_CONFIGS) {
                let names = BTreeSet::from_iter(self.config.iter().map(|(name, _)| name));
                chosen.extend(names.into_iter().flat_map(|name| [",", name.as_str()]));
            }
        }
        if !self.skip_space_check {
            let checking = space::check(site, &listing, store, self.demands(&listing, &choices));
            showing(|| "measuring the space that the topics need".to_owned(), checking).await?;
        }
        let lacks_quotas = self.restore_rights(site, &listing, &manifest, changes).await?;
        let topics = choices.iter().map(|it| (it, history.as_ref().and_then(|all| all.of(&it.name))));
        let begun = self.begin_all(site, &listing, registry, topics.collect(), changes, faults).await?;
        if let Some(history) = history.filter(|_| !self.dry_run) {
            history
                .complete(site, choices.iter().filter(|it| !faults.contains_key(&it.name)).collect())
                .await?;
        }
        if self.dry_run {
            changes.extend(
                choices
                    .iter()
                    .filter(|it| !listing.topics.contains_key(&it.name))
                    .filter_map(|it| gaps.preview(it)),
            );
        }
        // No topic takes records before its schemas are back.
        let mut has_schemas = faults.get(SCHEMAS_TOPIC).is_none_or(|it| it != NOT_ADOPTED);
        for part in begun.chunk_by(|one, _| one.name != SCHEMAS_TOPIC) {
            let finish = async |site: &mut Site, choice: &Choice, target: &Target<'_>| {
                has_schemas.then_some(()).ok_or(NO_SCHEMAS)?;
                self.finish(site, choice, target, &gaps).await?;
                adopt(registry, choice).await
            };
            for (choice, outcome) in copy::topics(site, store, part, &finish).await {
                match outcome {
                    Ok(()) => {
                        changes.extend([change(choice, "restored")].into_iter().chain(gaps.left(choice)));
                    }
                    Err(fault) => drop(faults.insert(choice.name.clone(), fault)),
                }
            }
            has_schemas = !faults.contains_key(SCHEMAS_TOPIC);
        }
        // Last, or they would slow the restore down.
        if lacks_quotas {
            rights::restore_quotas(site, &manifest.access, self.dry_run, changes).await?;
            self.reach(site, &manifest, Stage::Quotas).await?;
        }
        Ok(())
    }

    async fn check(&self, site: &mut Site, listing: &Listing, manifest: &Manifest) -> Result<(), String> {
        if manifest.access.acls.is_some() && !self.allow_open && !acls::is_closed(site).await? {
            return Err(OPEN.to_owned());
        }
        if self.chosen.topic.is_empty() && manifest.cluster_id == listing.cluster_id {
            return Err(SAME_CLUSTER.to_owned());
        }
        Ok(())
    }

    fn demands<'a>(&self, listing: &Listing, choices: &'a [Choice]) -> Vec<Demand<'a>> {
        let demand = |choice: &'a Choice| {
            let is_set = |name| choice.topic.configs.get(name).is_some_and(|it| is_true(it));
            let replicas = self.replication_factor.unwrap_or(choice.topic.replication_factor).max(1) as usize;
            Demand { choice, replicas, is_tiered: is_set(ENABLE) && !is_set("remote.log.copy.disable") }
        };
        let is_due = |it: &&Choice| {
            listing.topics.get(&it.name).is_none_or(|here| here.source.as_ref() == Some(&it.pin))
        };
        choices.iter().filter(is_due).map(demand).collect()
    }

    /// Restores what belongs to no topic, but only once. Returns whether the quotas are still to come.
    async fn restore_rights(
        &self,
        site: &mut Site,
        listing: &Listing,
        manifest: &Manifest,
        changes: &mut Vec<Change>,
    ) -> Result<bool, Failure> {
        if manifest.cluster_id == listing.cluster_id {
            return Ok(false);
        }
        if !self.chosen.topic.is_empty() {
            // Single topics need no right to the cluster's settings.
            drop(self.stage(site, listing, manifest).await);
            return Ok(false);
        }
        let stage = self.stage(site, listing, manifest).await?;
        if stage >= Stage::Rights && !self.repeat_rights {
            warn(
                "this cluster was restored before, so its users, ACLs and settings stay as they are; see --repeat-rights",
            );
            return Ok(stage < Stage::Quotas);
        }
        for kind in Kind::ALL {
            match kind {
                Kind::Acls => rights::restore_acls(site, &manifest.access, self.dry_run, changes).await?,
                Kind::Users => rights::restore_users(site, &manifest.access, self.dry_run, changes).await?,
                Kind::BrokerSettings | Kind::GroupSettings | Kind::Machines => {
                    settings::restore(site, listing, manifest, kind, self.dry_run, changes).await?;
                }
                // These come with the topics, or after them.
                Kind::Records | Kind::Offsets | Kind::Schemas | Kind::TopicSettings | Kind::Quotas => {}
            }
        }
        self.reach(site, manifest, Stage::Rights).await.map(|()| true)
    }

    /// Earlier releases have noted none, and only their topics tell.
    async fn stage(&self, site: &mut Site, listing: &Listing, manifest: &Manifest) -> Result<Stage, Failure> {
        if let Some(stage) = Stage::read(site, &manifest.cluster_id).await? {
            return Ok(stage);
        }
        let stage =
            if fill::has_restored_any(site, listing, manifest).await { Stage::Quotas } else { Stage::Topics };
        self.reach(site, manifest, stage).await.map(|()| stage)
    }

    async fn reach(&self, site: &mut Site, manifest: &Manifest, stage: Stage) -> Result<(), Failure> {
        if self.dry_run { Ok(()) } else { stage.write(site, &manifest.cluster_id).await }
    }

    /// Creates all mirrors, before producers can take their names. Returns those that need records.
    async fn begin_all<'a>(
        &self,
        site: &mut Site,
        listing: &Listing,
        registry: &Api,
        topics: Vec<(&'a Choice, Option<&[Attachment]>)>,
        changes: &mut Vec<Change>,
        faults: &mut Faults,
    ) -> Result<Vec<&'a Choice>, Failure> {
        let (mut begun, mut line) = (Vec::new(), StatusLine::late());
        for (choice, _) in &topics {
            choice.topic.chain.flaw().inspect(|flaw| warn(&format!("topic {} is {flaw}", choice.name)));
        }
        for (choice, history) in topics {
            line.show(&format!("preparing {}", choice.name));
            let outcome = self.begin(site, listing, choice, history).await;
            if outcome.is_ok() && !listing.topics.contains_key(&choice.name) {
                changes.extend(history.map(|it| attached(choice, it, self.dry_run)));
            }
            match outcome {
                Ok(false)
                    if choice.is_registry() && registry.call("GET", "/helix/owned", "").await? != true =>
                {
                    faults.insert(choice.name.clone(), NOT_ADOPTED.to_owned());
                }
                Ok(false) => {
                    self.gap.warn_if_unused(&choice.name);
                    changes.push(change(choice, "was restored before"));
                }
                Err(fault) if choice.is_registry() => {
                    let advice = if fault == EXISTS { OTHER_SCHEMAS } else { &fault };
                    return Err(format!("no topic was restored, because of {SCHEMAS_TOPIC}: {advice}").into());
                }
                Ok(true) if self.dry_run => changes.push(change(choice, "would be restored")),
                Ok(true) => begun.push(choice),
                Err(fault) => drop(faults.insert(choice.name.clone(), fault)),
            }
        }
        Ok(begun)
    }

    /// Creates the mirror. Returns whether anything is left to do.
    async fn begin(
        &self,
        site: &mut Site,
        listing: &Listing,
        choice: &Choice,
        history: Option<&[Attachment]>,
    ) -> Result<bool, String> {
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
                let mut mirror = topics::creatable(name, pin.clone(), configs, topic.chain.parts.len())
                    .with_replication_factor(self.replication_factor.unwrap_or(topic.replication_factor));
                mirror
                    .unknown_tagged_fields
                    .extend(history.map(|it| (ATTACH_TAG, versioned::encode(&it).into())));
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
    async fn finish(
        &self,
        site: &mut Site,
        choice: &Choice,
        target: &Target<'_>,
        gaps: &GapPlan,
    ) -> Result<(), String> {
        let name = &choice.name;
        if choice.topic.chain.saved_ms().is_none() {
            return Err(format!(
                "its backup is unfinished: keep what is there with `helix-server mirror promote {name} --force`"
            ));
        }
        let expiry = async |site: &mut Site| {
            let listing = site.listing_of(Some(name)).await?;
            Ok(expiry::cuts(site, &listing, &[name]).await?.into_values().next().map(|it| it.setting))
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
                let pins = pins::of_mirrors(site, &listing, &[name]).await?;
                let gaps = gaps.after(site, &listing, choice).await?;
                topics::promote(site, &[(name, target.id)], &pins, &gaps, false).await?;
                warn_of_pins(&pins);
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
    } else if choice.name == SCHEMAS_TOPIC {
        warn(&format!("topic {SCHEMAS_TOPIC}: {NOT_ADOPTED}, unless another registry uses it"));
    }
    Ok(())
}

/// A mirror has more partitions than the backup if an earlier run has attached their history.
fn widen_begun(choices: &mut [Choice], listing: &Listing) {
    for choice in choices {
        let mirror = listing.topics.get(&choice.name).filter(|it| it.source.as_ref() == Some(&choice.pin));
        choice.topic.chain.widen(mirror.map_or(0, |it| it.leaders.len()));
    }
}

/// Small topics follow, so that most applications can start soon.
fn put_schemas_first(choices: &mut [Choice], manifest: &Manifest, listing: &Listing) {
    choices.order_by_key(|choice| (choice.name != SCHEMAS_TOPIC, choice.topic.chain.bytes));
    let has_schemas = manifest.choose(SCHEMAS_TOPIC).is_some_and(|it| it.is_registry());
    if has_schemas && manifest.cluster_id != listing.cluster_id && !choices.iter().any(Choice::is_registry) {
        warn(
            "schema ids in these records are those of the saved cluster: restore --topic _schemas too, unless you have",
        );
    }
}

fn attached(choice: &Choice, history: &[Attachment], is_dry_run: bool) -> Change {
    let verb = if is_dry_run { "would attach" } else { "attaches" };
    let partitions = counted(history.iter().filter(|it| it.end() > 0).count(), "partition");
    Change {
        name: format!("topic {}", choice.name),
        text: format!("{verb} the tiered history of {partitions}"),
    }
}

fn change(Choice { name, topic, extents, .. }: &Choice, verb: &str) -> Change {
    let time =
        topic.chain.saved_ms().map_or("in part".to_owned(), |ms| format!("as of {}", time::format(ms)));
    let text = format!(
        "{verb} {time}, with {} and {}",
        counted(topic.chain.offsets_without_gaps(extents), "offset"),
        counted(topic.offsets.len(), "group")
    );
    Change { name: format!("topic {name}"), text }
}
