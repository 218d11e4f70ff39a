//! `tier attach`.

use clap::{Args, ValueEnum};
use helix_platform::config::topic::MIRROR;
use helix_platform::ids::ClusterId;
use helix_platform::ops::reports::losses::{GAPS_TAG, Gaps, RECOVERIES_TAG};
use helix_platform::ops::reports::tier::{ATTACH_TAG, FORGOTTEN_TAG};
use helix_platform::ordered::CollectOrdered;
use helix_platform::store::Store;
use helix_platform::versioned;
use helix_replication::controller::image::attachments::{Attachment, Folder};
use helix_replication::controller::image::forgotten_groups::ForgottenGroups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeLogDirsRequest;

use super::choose::Chosen;
use super::found::Found;
use super::list::table;
use super::ownership::{Claimant, Takeover};
use super::succession::Standing;
use super::{catalog, holes};
use crate::client::retry::Retry;
use crate::commands::failure::Failure;
use crate::commands::gaps::{self, GapArgs};
use crate::commands::input::connection::ConnectionArgs;
use crate::commands::input::time;
use crate::commands::mirror::own_config;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{Output, counted, warn};
use crate::mirror::lookups::{Bound, Lookup};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::Values;
use crate::mirror::{Side, topics};

const NOTHING: &str = "describes no history of another cluster: see `helix-server tier list`. After lost disks of this one, run \
     `helix-server cluster recover`. For a topic that a recovery or a restore has lost, add --cluster with this cluster's id";
const EXPIRED: &str =
    "retention would delete all its records at once: add --config retention.ms=-1, or --allow-expiry";
const EXISTS: &str = "the cluster has a topic of this name. If you have just attached it, run this again in a minute. If a client \
     has created it, add --topic NAME --as NEW-NAME, or delete it with its records";
/// Deleting that topic could delete the history that is set aside.
const EXISTS_BESIDE: &str = "the cluster has a topic of this name: add --topic NAME --as NEW-NAME";

#[derive(Debug, PartialEq, Eq, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct AttachArgs {
    #[command(flatten)]
    chosen: Chosen,
    /// Create the topic under this name
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// Override a saved configuration for all of these topics; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = own_config)]
    config: Vec<(String, String)>,
    /// The number of replicas [default: as before]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Change nothing; show what would be attached
    #[arg(long)]
    dry_run: bool,
    /// Let partitions without metadata in the object store start empty
    #[arg(long)]
    allow_missing: bool,
    /// Attach topics although their retention then deletes all their records
    #[arg(long)]
    allow_expiry: bool,
    /// What to do with a partition whose objects are not all in the store
    #[arg(long, value_name = "ACTION", default_value = "refuse")]
    holes: AtHole,
    /// Also let this cluster delete all tiered data of the original cluster, which must be gone for good. The
    /// command watches for up to 45 s, and refuses if that cluster still runs
    #[arg(long)]
    take_over: bool,
    /// Take over from the cluster with this id although it may still run; can be repeated
    #[arg(long, value_name = "ID", requires = "take_over")]
    override_owner: Vec<ClusterId>,
    #[command(flatten)]
    gap: GapArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AtHole {
    /// Don't attach its topic
    Refuse,
    /// Let it end before the first missing object
    End,
    /// Attach it whole. Consumers stop at a missing object until it is back, or its records are deleted
    Keep,
}

impl AttachArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        let (store, site) = (
            Store::open(&self.chosen.url)?.patient(warn),
            &mut Site::new(Side::Helix, connection.settings()?),
        );
        let claimant = Claimant::identify(site, &store).await?;
        let forgotten = forgotten_groups(site).await?;
        let is_unknown = |it: Folder| it.is_set_aside() || forgotten.contains(it.group);
        let mut found = self.find(&store, claimant.owner.cluster, is_unknown).await?;
        let takeover = self.watch_owners(&store, &claimant, &found).await?;
        let listing = site.listing().await?;
        let lacking = self.look_for_holes(&store, &listing, &mut found).await?;
        let own = catalog::of_cluster(&store, claimant.owner.cluster, |it| !is_unknown(it)).await?;
        let (own, mut line) = (own.iter().map(|it| (it.topic.id, it)).collect_map(), StatusLine::late());
        let (mut done, mut faults, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        let (wanted, successors) = (self.gap.possible(site).await?, catalog::others(&store, &found).await?);
        for (it, lacking) in found.iter().zip(lacking) {
            let name = &it.topic.name;
            line.show(&format!("creating {name}"));
            let gaps = wanted
                .map(|gap| it.known(&successors, time::now_ms()).map(|it| gaps::after(&it, gap)).collect());
            let outcome = match listing.topics.get(name) {
                Some(here) => compare(own.get(&here.id).copied(), it)
                    .map(|()| "attached before")
                    .inspect(|_| self.gap.warn_if_unused(name)),
                None => self
                    .create(site, it, lacking, gaps.as_ref())
                    .await
                    .inspect(|()| {
                        notes.extend(
                            gaps.as_ref().and_then(gaps::describe).map(|it| format!("topic {name}: {it}")),
                        );
                    })
                    .map(|()| if self.dry_run { "would be attached" } else { "attached" }),
            };
            match outcome {
                Ok(state) => done.push((it, state)),
                Err(fault) => faults.push(format!("topic {name}: {fault}")),
            }
        }
        drop(line);
        notes.iter().for_each(|it| warn(it));
        if !self.config.is_empty() && done.iter().any(|(it, _)| listing.topics.contains_key(&it.topic.name)) {
            warn("--config changes no topic that was attached before: use `helix-server configs set`");
        }
        if !self.dry_run && !done.is_empty() {
            wait(site, done.iter().map(|(it, _)| (it.topic.name.as_str(), it.topic.partitions as usize)))
                .await?;
            takeover.complete(&store, &claimant).await?;
            claimant.warn_of_others(&store, origins(done.iter().map(|(it, _)| *it))).await?;
        }
        output.table(&table(done))?;
        Failure::because("not everything can be attached", faults)
    }

    /// The topics to attach. A cluster takes its own history back only if its metadata doesn't know that.
    async fn find(
        &self,
        store: &Store,
        own: ClusterId,
        is_unknown: impl Fn(Folder) -> bool,
    ) -> Result<Vec<Found>, String> {
        let all = if self.chosen.cluster == Some(own) {
            catalog::of_cluster(store, own, is_unknown).await?
        } else {
            catalog::read(store, self.chosen.cluster, Some(own)).await?
        };
        let mut found = self.chosen.to_attach(all)?;
        if found.is_empty() {
            return Err(format!("{} {NOTHING}", store.url));
        }
        match (&self.new_name, &mut found[..]) {
            (None, _) => {}
            (Some(name), [only]) => only.topic.name.clone_from(name),
            (Some(_), _) => return Err("--as names one topic: give --topic once".to_owned()),
        }
        Ok(found)
    }

    async fn watch_owners(
        &self,
        store: &Store,
        claimant: &Claimant,
        found: &[Found],
    ) -> Result<Takeover, String> {
        if !self.take_over {
            return Ok(Takeover::NONE);
        }
        let writers = Vec::from_iter(found.iter().map(|it| it.cluster));
        let clusters = Claimant::inheritance(store, &writers, origins(found.iter())).await?;
        claimant.watch_owners(store, clusters, &self.override_owner).await
    }

    /// Returns, for each topic, the missing objects for which it is refused, and what to do.
    async fn look_for_holes(
        &self,
        store: &Store,
        listing: &Listing,
        found: &mut [Found],
    ) -> Result<Vec<Option<String>>, String> {
        let (all_holes, mut refusals) = (holes::find(store, found).await?, Vec::new());
        for (it, holes) in found.iter_mut().zip(all_holes) {
            let (name, text, advice) = (it.topic.name.clone(), holes.text(), holes.advice());
            match (&text, self.holes) {
                // A topic that was attached before lacks nothing if it reaches the hole.
                _ if listing.topics.contains_key(&name) => holes.cut(it),
                (None, _) | (_, AtHole::Refuse) => {}
                (Some(text), AtHole::Keep) => warn(&format!("topic {name}: {text}. Consumers stop there")),
                (Some(text), AtHole::End) => {
                    warn(&format!("topic {name}: {text}. Its history ends there"));
                    holes.cut(it);
                }
            }
            refusals.push(text.filter(|_| self.holes == AtHole::Refuse).map(|it| format!("{it}: {advice}")));
        }
        Ok(refusals)
    }

    async fn create(
        &self,
        site: &mut Site,
        found: &Found,
        lacking: Option<String>,
        gaps: Option<&Gaps>,
    ) -> Result<(), String> {
        let Found { topic, partitions, .. } = found;
        if let Standing::Continued(successor) = found.standing
            && successor != found.cluster
        {
            return Err(format!(
                "another cluster has continued it, and may have deleted records: use --cluster {successor}"
            ));
        }
        if let Some(lacking) = lacking {
            return Err(lacking);
        }
        if let Some(number) =
            (0..topic.partitions).find(|it| !partitions.contains_key(it) && !self.allow_missing)
        {
            return Err(format!(
                "partition {number} has no description: with --allow-missing, such partitions start empty"
            ));
        }
        let history = Vec::from_iter(
            (0..topic.partitions)
                .map(|it| partitions.get(&it).map(|it| it.attachment.clone()).unwrap_or_default()),
        );
        let configs = topic.configs.clone().into_iter().chain(self.config.clone()).collect_map();
        if has_expired(found, &configs) && !self.allow_expiry {
            return Err(EXPIRED.to_owned());
        }
        let mut new = topics::creatable(&topic.name, String::new(), configs, history.len())
            .with_replication_factor(self.replication_factor.unwrap_or(topic.replication_factor))
            .with_unknown_tagged_field(ATTACH_TAG, versioned::encode(&history).into());
        new.unknown_tagged_fields.extend(gaps.map(|it| (GAPS_TAG, versioned::encode(it).into())));
        new.unknown_tagged_fields
            .extend(gaps.map(|_| (RECOVERIES_TAG, versioned::encode(&found.extents()).into())));
        new.configs.retain(|it| it.name.as_str() != MIRROR);
        let response = site.any(&topics::creation(self.dry_run).with_topics(vec![new]), 5..=7).await?;
        if response.topics.iter().any(|it| it.error_code == ResponseError::TopicAlreadyExists.code()) {
            return Err(EXISTS.to_owned());
        }
        response.topics.iter().try_for_each(|it| {
            let advice = match ResponseError::try_from_code(it.error_code) {
                Some(ResponseError::InvalidReplicationFactor) => "; see --replication-factor",
                Some(ResponseError::InvalidConfig) => "; see --config",
                _ => "",
            };
            site.side.check(it.error_code, it.error_message.as_ref()).map_err(|error| error + advice)
        })
    }
}

/// The clusters in whose folders these histories lie.
fn origins<'a>(found: impl Iterator<Item = &'a Found>) -> impl Iterator<Item = ClusterId> {
    found.flat_map(Found::attachments).flat_map(Attachment::folders).map(|it| it.cluster)
}

/// A node of an earlier release names none.
async fn forgotten_groups(site: &mut Site) -> Result<ForgottenGroups, String> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(FORGOTTEN_TAG, Default::default());
    let response = site.any(&request, 3..=4).await?;
    let bytes = response.results.first().and_then(|it| it.unknown_tagged_fields.get(&FORGOTTEN_TAG));
    Ok(bytes.and_then(|it| versioned::decode(it).ok()).unwrap_or_default())
}

fn has_expired(found: &Found, configs: &Values) -> bool {
    let kept_ms = configs.get("retention.ms").and_then(|it| it.parse::<u64>().ok());
    let newest_ms = found.partitions.values().filter_map(|it| it.newest_ms).max();
    newest_ms
        .zip(kept_ms)
        .is_some_and(|(newest_ms, kept_ms)| newest_ms.saturating_add_unsigned(kept_ms) < time::now_ms())
}

/// Fails unless a topic of the cluster has all of this history.
fn compare(new: Option<&Found>, old: &Found) -> Result<(), String> {
    let exists = if old.is_set_aside() { EXISTS_BESIDE } else { EXISTS };
    for (number, (folder, end)) in
        old.partitions.iter().filter_map(|(number, it)| Some((number, it.attachment.origins.last()?)))
    {
        let origins = &new.and_then(|it| it.partitions.get(number)).ok_or(exists)?.attachment.origins;
        let (_, attached) = origins.iter().find(|it| it.0 == *folder).ok_or(exists)?;
        if attached < end {
            return Err(format!(
                "partition {number} was attached up to offset {attached}, and its history now ends at {end}. To get the \
                 rest, delete the topic with its newer records, and run this again at once"
            ));
        }
    }
    Ok(())
}

/// Waits until topics with so many partitions have their history. Only then does a partition answer.
pub(crate) async fn wait(site: &mut Site, topics: impl Iterator<Item = (&str, usize)>) -> Result<(), String> {
    let numbered =
        topics.flat_map(|(name, count)| (0..count as i32).map(move |number| (name.to_owned(), number)));
    let (mut left, mut retry, mut line) = (Vec::from_iter(numbered), Retry::new(), StatusLine::late());
    loop {
        let (listing, before) = (site.listing().await?, left.len());
        let ends = Bound::HighWatermark.at(site, &listing, &left).await;
        left.retain(|it| ends.of(it).is_err());
        let Some((topic, number)) = left.first() else { return Ok(()) };
        let count = counted(left.len(), "partition");
        if left.len() < before {
            retry = Retry::new();
        } else if retry.is_over() {
            return Err(format!(
                "the nodes are still attaching {count}, such as {topic}-{number}: see `helix-server cluster health`"
            ));
        }
        line.show(&format!("{count} left"));
        retry.pause().await;
    }
}
