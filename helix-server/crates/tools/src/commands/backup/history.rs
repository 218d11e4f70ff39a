//! Lets a restore attach the tiered history, so that it copies only the records after that.

use std::collections::BTreeMap;

use clap::Args;
use helix_platform::ids::ClusterId;
use helix_platform::store::Store;
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use crate::backup::chain::Part;
use crate::backup::choice::Choice;
use crate::backup::manifest::Manifest;
use crate::commands::output::warn;
use crate::commands::tier::found::Found;
use crate::commands::tier::ownership::{Claimant, Takeover};
use crate::commands::tier::succession::Standing;
use crate::commands::tier::{attach, catalog, holes};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

const OWN_HISTORY: &str = "this is the cluster that was saved, and it deletes its own history: \
     leave out --remote-store to copy the records";

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct HistoryArgs {
    /// The --remote-store of the saved cluster and of this one. Tiered topics attach their history there, and
    /// copy only the newer records
    #[arg(long, value_name = "URL", conflicts_with = "at")]
    remote_store: Option<String>,
    /// Also let this cluster delete all tiered data of the saved cluster. It refuses if that still runs
    #[arg(long, requires = "remote_store")]
    take_over: bool,
    /// Take over from the cluster with this id although it may still run; can be repeated
    #[arg(long, value_name = "ID", requires = "take_over")]
    override_owner: Vec<ClusterId>,
}

/// The history that a restore attaches.
pub(super) struct History {
    store: Store,
    claimant: Claimant,
    takeover: Takeover,
    /// For each partition, by the topic's new name.
    attachments: BTreeMap<String, Vec<Attachment>>,
}

impl HistoryArgs {
    /// Changes nothing in the cluster. A choice gets the partitions that only its history has.
    pub(super) async fn find(
        &self,
        site: &mut Site,
        listing: &Listing,
        manifest: &Manifest,
        choices: &mut [Choice],
    ) -> Result<Option<History>, String> {
        let Some(url) = &self.remote_store else { return Ok(None) };
        let store = Store::open(url)?.patient(warn);
        let claimant = Claimant::identify(site, &store).await?;
        let (saved, all) = saved_topics(&store, manifest, claimant.owner.cluster).await?;
        let (mut attachments, mut found) = (BTreeMap::new(), usable(all, manifest, choices));
        let all_holes = holes::find(&store, &found).await?;
        for (it, holes) in found.iter_mut().zip(all_holes) {
            if let Some(text) = holes.text() {
                warn(&format!(
                    "topic {}: {text}. From there on, it gets only the records that the backup has",
                    it.topic.name
                ));
            }
            holes.cut(it);
        }
        let by_id = BTreeMap::from_iter(found.iter().map(|it| (it.topic.id, it)));
        for choice in choices {
            let Some(found) = by_id.get(&choice.topic.id) else { continue };
            if !listing.topics.contains_key(&choice.name) {
                choice.topic.chain.widen(found.topic.partitions as usize);
            }
            if found.written_ms > manifest.time_ms {
                take_retention(found, choice);
            }
            attachments.insert(choice.name.clone(), joined(found, choice));
        }
        let takeover = match self.take_over {
            true => {
                let clusters = Claimant::inheritance(&store, &[saved], origins(&attachments)).await?;
                claimant.watch_owners(&store, clusters, &self.override_owner).await?
            }
            false => Takeover::NONE,
        };
        Ok(Some(History { store, claimant, takeover, attachments }))
    }
}

impl History {
    pub(super) fn of(&self, topic: &str) -> Option<&[Attachment]> {
        self.attachments.get(topic).map(Vec::as_slice).filter(|all| all.iter().any(|it| it.end() > 0))
    }

    /// Waits until these topics have their history, and then takes it over.
    pub(super) async fn complete(self, site: &mut Site, created: Vec<&Choice>) -> Result<(), String> {
        let attached = Vec::from_iter(created.into_iter().filter(|it| self.of(&it.name).is_some()));
        if attached.is_empty() {
            return Ok(());
        }
        attach::wait(site, attached.iter().map(|it| (it.name.as_str(), it.topic.chain.parts.len()))).await?;
        self.takeover.complete(&self.store, &self.claimant).await?;
        self.claimant.warn_of_others(&self.store, origins(&self.attachments)).await
    }
}

async fn saved_topics(
    store: &Store,
    manifest: &Manifest,
    own: ClusterId,
) -> Result<(ClusterId, Vec<Found>), String> {
    let nothing = format!(
        "{} has no history of the saved cluster {}: see `helix-server tier list`, or leave out --remote-store",
        store.url, manifest.cluster_id
    );
    let Ok(saved) = manifest.cluster_id.parse() else { return Err(nothing) };
    if saved == own {
        return Err(OWN_HISTORY.to_owned());
    }
    let all = catalog::read(store, Some(saved), Some(own)).await?;
    if all.is_empty() { Err(nothing) } else { Ok((saved, all)) }
}

/// The history of each chosen topic. Only the id counts, because a name can be given out again.
fn usable(all: Vec<Found>, manifest: &Manifest, choices: &[Choice]) -> Vec<Found> {
    let mut wanted = BTreeMap::from_iter(choices.iter().map(|it| (it.topic.id, it)));
    wanted.retain(|_, choice| choice.name != SCHEMAS_TOPIC);
    let (mut usable, mut counts) = (Vec::new(), BTreeMap::<_, usize>::new());
    all.iter().for_each(|it| *counts.entry(it.topic.id).or_default() += 1);
    for found in all {
        let (name, cluster) = (&found.topic.name, found.cluster);
        let is_saved = manifest.topics.get(name).is_some_and(|it| it.id == found.topic.id);
        match (wanted.remove(&found.topic.id), found.standing) {
            (Some(_), Standing::Continued(successor)) => warn(&format!(
                "topic {name} is copied from the backup, because cluster {successor} has continued its history"
            )),
            // The backup may be of either timeline.
            (Some(_), _) if counts[&found.topic.id] > 1 => warn(&format!(
                "topic {name} is copied from the backup, because it has several histories: see `helix-server tier list`"
            )),
            (Some(_), _) => usable.push(found),
            (None, Standing::Current) if !is_saved && !found.is_hidden && found.has_records() => {
                warn(&format!(
                    "the backup lacks the tiered topic {name}: see `helix-server tier attach --cluster {cluster} --topic {name}`"
                ));
            }
            (None, _) => {}
        }
    }
    usable
}

/// An outdated retention would delete the history.
fn take_retention(found: &Found, choice: &mut Choice) {
    let settings = ["retention.ms", "retention.bytes"].map(|name| found.topic.configs.get_key_value(name));
    choice
        .topic
        .configs
        .extend(settings.into_iter().flatten().map(|(name, value)| (name.clone(), value.clone())));
}

/// A partition attaches its history if the backup leaves no gap after that.
fn joined(found: &Found, choice: &Choice) -> Vec<Attachment> {
    let of_partition = |(number, saved): (u32, &Part)| {
        let part =
            found.partitions.get(&number).filter(|it| it.bytes > 0 && it.attachment.end() > saved.start);
        part.map(|it| it.attachment.clone()).unwrap_or_default()
    };
    (0..).zip(&choice.topic.chain.parts).map(of_partition).collect()
}

fn origins(attachments: &BTreeMap<String, Vec<Attachment>>) -> impl Iterator<Item = ClusterId> {
    attachments.values().flatten().flat_map(Attachment::folders).map(|it| it.cluster)
}
