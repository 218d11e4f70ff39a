//! Leaders keep the descriptions of their partitions up to date, also for history that earlier releases
//! uploaded.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use helix_platform::config::topic::tier::is_enabled;
use helix_platform::config::topic::{OF_MIRRORS, TopicConfig};
use helix_platform::ops::reports::losses::with_gaps;
use helix_platform::store::StoreError;
use helix_platform::versioned;
use helix_raft::planted;
use tokio::time::sleep;

use super::description::{self, Description, Topic, Version};
use super::object::{self, SEGMENTS};
use super::remote::HOLE;
use super::replica::Shared;
use super::{Tier, lost_deletion, set_aside};
use crate::controller::image::TopicImage;
use crate::partition::tier::history::History;
use crate::partition::tier::segments::Segment;
use crate::partition::tier::status::Described;
use crate::partition::view::PartitionView;

const AT_ONCE: usize = 16;
/// Topics without the setting rarely have segments, so they are looked at only in each such round.
const ROUNDS_PER_SEARCH: u32 = 30;

struct Due {
    topic: Arc<Topic>,
    partition: u32,
    view: Arc<PartitionView>,
    state: Described,
    /// Otherwise only object deletion wants a description, and the folder may be that of another topic.
    is_tiered: bool,
}

/// Runs until it is dropped.
pub(super) async fn run(shared: &Shared) {
    let tier = &*shared.tier;
    for round in (0..ROUNDS_PER_SEARCH).cycle() {
        let mut due = Vec::new();
        if tier.describes() && tier.may_write() && tier.owns_store().is_some() {
            let image = tier.image.load();
            due.extend(
                image
                    .topics()
                    .filter(|it| round == 0 || is_enabled(&it.configs))
                    .flat_map(|it| due_of(tier, it)),
            );
        }
        stream::iter(due).for_each_concurrent(AT_ONCE, |it| it.write(shared)).await;
        sleep(shared.round / 2).await;
    }
}

fn topic_of(tier: &Tier, topic: &TopicImage) -> Topic {
    let (mut configs, in_force) =
        (topic.configs.clone(), TopicConfig::resolve(&topic.configs, &tier.config.get()));
    configs.retain(|name, _| !OF_MIRRORS.contains(&name.as_str()) && !name.ends_with(".throttled.replicas"));
    // The defaults of another cluster must not delete the history.
    let policy = if in_force.deletes { "delete" } else { "compact" }.to_owned();
    for (name, value) in [
        ("retention.ms", in_force.retention_ms.to_string()),
        ("retention.bytes", in_force.retention_bytes.to_string()),
        ("cleanup.policy", policy),
    ] {
        configs.entry(name.to_owned()).or_insert(value);
    }
    Topic {
        name: topic.name.clone(),
        id: topic.topic_id,
        partitions: topic.partitions.len() as u32,
        replication_factor: topic.partitions[0].replicas.len() as i16,
        configs,
    }
}

fn due_of(tier: &Tier, image: &TopicImage) -> Vec<Due> {
    let (token, mut shared, mut due) = (tier.probe.lock().token, None, Vec::new());
    for (partition, view) in
        (0..).zip(&image.partitions).filter_map(|(number, it)| Some((number, tier.partitions.get(it.group)?)))
    {
        let (leadership, last) = (view.leadership(), view.tier_status().described);
        let (end, start) = (view.segments().end(), view.log_start());
        let is_tiered = is_enabled(&image.configs) || end > 0 || last.start < last.end;
        let is_wanted = is_tiered || view.tier_status().is_description_wanted;
        if !leadership.serving {
            view.tier_status().description_error = None;
        } else if is_wanted && !tier.awaits_history(&view) {
            let (topic, hash) = shared.get_or_insert_with(|| {
                let topic = topic_of(tier, image);
                (Arc::new(topic.clone()), crc32fast::hash(&versioned::encode(&topic)))
            });
            let writer = (leadership.epoch, token);
            let last =
                if last.writer == writer { last } else { Described { writer, ..Described::default() } };
            if last.base.is_none() || (last.start, last.end, last.topic) != (start, end.max(start), *hash) {
                due.push(Due {
                    topic: Arc::clone(topic),
                    partition,
                    view,
                    state: Described { topic: *hash, ..last },
                    is_tiered,
                });
            }
        }
    }
    due
}

impl Due {
    async fn write(mut self, shared: &Shared) {
        if !shared.tier.may_write() {
            return;
        }
        let outcome = self.try_write(shared).await;
        if outcome.is_err() {
            self.state.base = None;
            sleep(shared.round).await;
        }
        let status = &mut *self.view.tier_status();
        status.is_description_wanted &= outcome.is_err();
        (status.described, status.description_error) =
            (self.state, outcome.err().map(|why| format!("can't describe the history: {why}")));
    }

    async fn try_write(&mut self, shared @ Shared { tier, shards, .. }: &Shared) -> Result<(), String> {
        let (group, (epoch, _)) = (self.view.group, self.state.writer);
        let folder = tier.remote.own_folder(group);
        if self.state.generation == 0 {
            let found = tier
                .remote
                .call(move |store| async move { description::versions(&store, folder).await })
                .await?;
            // No successor had written before the listing, so each will get a higher name.
            if !shards.confirm_leadership(group, epoch).await {
                return Ok(());
            }
            let generation = found.iter().map(|it| it.generation).max().unwrap_or(0).saturating_add(1);
            if !self.inherit(shared, found).await? && !self.is_tiered {
                return Ok(());
            }
            self.state.generation = generation;
        }
        let segments = Vec::from_iter(self.view.segments().after(0));
        let history = History { log_start: self.view.log_start(), segments };
        if self.view.leadership().epoch != epoch {
            return Ok(());
        }
        // Otherwise a power failure of all nodes could take entries whose offsets the store has.
        if history.end() > self.state.end {
            tier.dirs.of(&self.view).sync().await.map_err(|error| error.to_string())?;
        }
        let (version, description) = self.next(tier, history)?;
        let end = description.attachment.end();
        tier.remote
            .call(move |store| async move { description.write(&store, folder, version).await })
            .await?;
        (self.state.start, self.state.end) = (version.log_start, end);
        Ok(())
    }

    /// Deals with the descriptions of earlier leaders. Returns whether the partition continues what they say.
    async fn inherit(&self, shared: &Shared, versions: Vec<Version>) -> Result<bool, String> {
        let (remote, newest) = (&shared.tier.remote, versions.iter().max().copied());
        let Some(newest) = newest else { return Ok(false) };
        let (folder, all) = (remote.own_folder(self.view.group), versions.clone());
        let found =
            remote.call(move |store| async move { Description::read_whole(&store, folder, &all).await });
        let (description, history) = match found.await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(false),
            Err(StoreError::Failed(reason)) => return Err(reason),
            Err(lost) => return self.replace_damaged(shared, versions, &lost).await.map(|()| true),
        };
        if description.topic.id == self.topic.id {
            lost_deletion::repeat(shared, &self.view, newest.log_start).await?;
        }
        if self.continues(&description, &history.segments) {
            return Ok(true);
        }
        // The next description hides the others, so a tiered partition is never without one.
        let outdated = Vec::from_iter(versions.iter().filter(|_| !self.is_tiered).map(|it| it.name(folder)));
        let setting_aside = remote.call(move |store| async move {
            set_aside::copy(&store, folder, (description, history)).await?;
            if outdated.is_empty() { Ok(()) } else { store.delete(outdated).await }
        });
        Ok(setting_aside.await.map(|()| false)?)
    }

    /// Fails unless an earlier description, or else the objects, show that the folder is the partition's own.
    async fn replace_damaged(
        &self,
        shared: &Shared,
        versions: Vec<Version>,
        lost: &StoreError,
    ) -> Result<(), String> {
        let (remote, log_start) = (&shared.tier.remote, versions.iter().max().map_or(0, |it| it.log_start));
        let folder = remote.own_folder(self.view.group);
        let reading = remote
            .call(move |store| async move { Description::newest_readable(&store, folder, &versions).await });
        let is_own = match reading.await {
            Ok(Some(description)) => self.continues(&description, &description.segments),
            Err(StoreError::Failed(reason)) => return Err(reason),
            _ => {
                let names = remote.names(folder.path(SEGMENTS)).await?;
                let (own, start) = (self.segment_ids(), self.view.log_start());
                let is_deleted = |name: &str| object::parse_name(name).is_some_and(|(_, end)| end <= start);
                names
                    .iter()
                    .all(|it| is_deleted(it) || object::parse_id(it).is_some_and(|id| own.contains(&id)))
            }
        };
        if !is_own {
            return Err(format!(
                "{lost}, and may describe history that this cluster doesn't know: put it back, or delete it"
            ));
        }
        lost_deletion::repeat(shared, &self.view, log_start).await
    }

    /// Whether this is the partition's topic, and it has each of these segments that it has not deleted.
    fn continues(&self, description: &Description, segments: &[Segment]) -> bool {
        let (own, log_start) = (self.segment_ids(), self.view.log_start());
        let is_known = |it: &Segment| it.end <= log_start || own.contains(&it.id);
        (description.topic.id == self.topic.id && segments.iter().all(is_known))
            || planted("description-is-overwritten")
    }

    /// Read these before the log start: a segment leaves the list only after that has passed it.
    fn segment_ids(&self) -> BTreeSet<u64> {
        self.view.segments().after(0).map(|it| it.id).collect()
    }

    fn next(&mut self, tier: &Tier, mut history: History) -> Result<(Version, Description), String> {
        history.segments.retain(|it| it.end > history.log_start);
        history.is_whole().then_some(()).ok_or(HOLE)?;
        let (state, end, History { log_start, mut segments }) = (&mut self.state, history.end(), history);
        let group = self.view.group;
        state.attempts += 1;
        // So an upload costs the square root of the whole list.
        let is_recent = |base_end| {
            segments.iter().rev().take_while(|it| it.end > base_end).count() < segments.len().isqrt()
        };
        state.base = state.base.filter(|(_, base_end)| is_recent(*base_end));
        segments.retain(|it| state.base.is_none_or(|(_, base_end)| it.end > base_end));
        let (base, _) = *state.base.get_or_insert((state.attempts, end));
        let generation = if planted("descriptions-unordered") {
            u64::from(u32::MAX) - state.writer.0 as u64
        } else {
            state.generation
        };
        let attachment = tier
            .image
            .load()
            .attachments()
            .get(&group)
            .cloned()
            .unwrap_or_default()
            .continued(tier.remote.own_folder(group), end);
        Ok((
            Version { generation, epoch: state.writer.0 as u64, number: state.attempts, base, log_start },
            Description {
                topic: Topic::clone(&self.topic),
                partition: self.partition,
                written_ms: tier.env.stamp_ms(),
                attachment,
                segments,
                gaps: with_gaps(tier.image.load().recoveries().losses_of(group)),
            },
        ))
    }
}
