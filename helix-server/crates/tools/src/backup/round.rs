//! One round of `backup run`: reads offsets and settings, extends the chains, and writes a manifest.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::config::topic::OF_MIRRORS;
use helix_platform::env::Env;
use helix_platform::ordered::CollectOrdered;
use helix_platform::store::Store;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::audit::Audit;
use super::catalog::{self, Catalog, RoundError};
use super::chain::Chain;
use super::extend::Extension;
use super::goals::Bounds;
use super::manifest::{Gone, Manifest, Topic};
use super::offsets;
use crate::mirror::access::Access;
use crate::mirror::lookups::Lookup;
use crate::mirror::shared::{Shared, now_ms};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::Rules;
use crate::mirror::topics::sizes::Sizes;
use crate::mirror::topics::{self, TOPICS_PER_REQUEST, Wanted};

/// So many topics are copied at once, and so many objects are in memory.
const WORKERS: usize = 8;
const MIN_TURN_TIME: Duration = Duration::from_secs(1);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

pub(crate) struct Saver<'a> {
    store: &'a Store,
    shared: &'a Shared,
    site: Site,
    workers: [Site; WORKERS],
    /// The last manifest, with what has been uploaded since.
    pub(crate) manifest: Manifest,
    /// Every topic gets a new chain in the next round.
    pub(crate) is_full: bool,
    prune_at: Instant,
    pub(crate) audit: Audit,
}

impl<'a> Saver<'a> {
    pub(crate) fn new(store: &'a Store, shared: &'a Shared, site: Site, last: Manifest) -> Self {
        let manifest = Manifest { writer: Env::real().random_u64(), ..last };
        let workers = std::array::from_fn(|_| site.again());
        Self {
            store,
            shared,
            site,
            workers,
            manifest,
            is_full: false,
            prune_at: Instant::now(),
            audit: Audit::default(),
        }
    }

    /// Returns whether the time was enough. Errors of single partitions and groups go to `shared`.
    pub(crate) async fn round(
        &mut self,
        selects: &dyn Fn(&str) -> bool,
        time: Duration,
    ) -> Result<bool, RoundError> {
        let (deadline, begun_ms) = (Instant::now() + time, now_ms());
        let listing = self.listing().await?;
        let access = Access::read(&mut self.site).await?;
        // First, because a full store takes no manifest.
        self.prune()
            .await
            .unwrap_or_else(|error| self.shared.report(format!("can't delete old rounds: {error}")));
        for error in self.audit.step(self.store, &self.manifest, Instant::now() + time / 10).await {
            self.shared.report(error);
        }
        let read = self.manifest.settings.get_or_insert_default().update(&mut self.site, &listing).await;
        read.unwrap_or_else(|error| self.shared.report(format!("can't save the settings: {error}")));
        let mut offsets = offsets::Read::of(&mut self.site, &listing).await;
        // Again, or the last manifest of a topic that was just deleted would lack its offsets.
        let listing = self.listing().await?.only(selects);
        self.follow_topics(&listing).await?;
        self.manifest.access = access.with_credentials_of(&self.manifest.access);
        self.manifest.topics.values_mut().for_each(|topic| offsets.update(topic));
        self.manifest.offsets_ms = offsets.errors.is_empty().then_some(begun_ms).or(self.manifest.offsets_ms);
        offsets.errors.into_iter().for_each(|error| self.shared.report(error));
        self.begin_chains(&listing).await;
        let is_done = self.extend(&listing, deadline).await;
        self.manifest.topics.values_mut().for_each(Topic::replace_chain);
        self.manifest.time_ms = now_ms().max(self.manifest.time_ms + 1);
        catalog::add(self.store, &mut self.manifest).await?;

        Ok(is_done)
    }

    async fn listing(&mut self) -> Result<Listing, RoundError> {
        let listing = self.site.listing().await?;
        let (own, found) = (&mut self.manifest.cluster_id, &listing.cluster_id);
        if found.is_empty() {
            return Err("the cluster has no id yet: start its other nodes".into());
        }
        if !own.is_empty() && own != found {
            return Err(RoundError::Final(format!(
                "{} has the backup of cluster {own}, and this is cluster {found}: choose another prefix or folder",
                self.store.url
            )));
        }
        own.clone_from(found);
        Ok(listing)
    }

    async fn follow_topics(&mut self, listing: &Listing) -> Result<(), String> {
        let Manifest { topics, gone, round, time_ms, .. } = &mut self.manifest;
        topics.retain(|name, topic| {
            let stays = listing.topics.get(name).is_some_and(|it| it.id == topic.id);
            gone.extend((!stays).then(|| Gone { name: name.clone(), round: *round, time_ms: *time_ms }));
            stays
        });
        for names in Vec::from_iter(listing.user_topics().map(|(name, _)| name)).chunks(TOPICS_PER_REQUEST) {
            // The defaults of another cluster may differ.
            let in_force = topics::configs(&mut self.site, names, Wanted::CopiedWithOrigin).await?;
            let own = topics::configs(&mut self.site, names, Wanted::Own).await?;
            for (name, (in_force, own)) in names.iter().zip(in_force.into_iter().zip(own)) {
                let own = own.map(|it| it.into_iter().filter(|(key, _)| !OF_MIRRORS.contains(&key.as_str())));
                let configs = in_force.and_then(|it| Ok(it.into_iter().chain(own?)));
                let Ok(configs) =
                    configs.map_err(|error| self.shared.report(format!("topic {name}: {error}")))
                else {
                    continue;
                };
                let listed = &listing.topics[*name];
                let topic = topics.entry((*name).clone()).or_insert_with(|| Topic {
                    id: listed.id,
                    chain: new_chain(*round),
                    ..Topic::default()
                });
                topic.configs =
                    configs.filter(|(key, _)| !key.ends_with(".throttled.replicas")).collect_map();
                topic.replication_factor = listed.replication_factor;
            }
        }
        Ok(())
    }

    async fn begin_chains(&mut self, listing: &Listing) {
        let worn = self.manifest.topics.iter().filter(|(_, topic)| topic.needs_new_chain(Some(0), now_ms()));
        let partitions = Vec::from_iter(worn.flat_map(|(name, _)| listing.topics[name].partitions(name)));
        let sizes = Sizes.at(&mut self.site, listing, &partitions).await;
        for (name, topic) in &mut self.manifest.topics {
            let listed = &listing.topics[name];
            let bytes = listed.partitions(name).map(|it| sizes.of(&it).ok()).sum();
            let is_broken = self.audit.broken.contains(&topic.chain.folder());
            if (self.is_full && !topic.chain.parts.is_empty())
                || (is_broken && topic.successor.is_none())
                || topic.needs_new_chain(bytes, now_ms())
            {
                topic.successor = Some(new_chain(self.manifest.round));
            }
            // An outdated node may list fewer.
            let count = listed.leaders.len().max(topic.chain.parts.len());
            topic.chains_mut().for_each(|chain| chain.parts.resize_with(count, Default::default));
        }
        self.is_full = false;
    }

    /// Each chain gets a turn, and more until the deadline. Returns whether none needs another.
    async fn extend(&mut self, listing: &Listing, deadline: Instant) -> bool {
        let (topics, shared, store) = (&mut self.manifest.topics, self.shared, self.store);
        let successors = topics.iter().filter_map(|(name, it)| Some((name, it.successor.as_ref()?)));
        let bounds = [
            Bounds::ask(&mut self.site, listing, topics.iter().map(|(name, it)| (name, &it.chain))).await,
            Bounds::ask(&mut self.site, listing, successors).await,
        ];
        let mut known = std::mem::take(&mut self.manifest.extents);
        let extents = |(name, it): (&String, &Topic)| {
            (it.id, bounds[0].extents(name, known.remove(&it.id).unwrap_or_default()))
        };
        self.manifest.extents = topics.iter().map(extents).collect_map();
        let mut queue = VecDeque::new();
        for (name, topic) in topics {
            // Earlier manifests keep the records before a gap.
            let (topic_id, rules) = (topic.id, Rules::new(&topic.configs, &topic.configs, true, 0));
            for (chain, bounds) in topic.chains_mut().zip(&bounds) {
                let goals = bounds.goals(name, chain, shared);
                queue.extend((!goals.is_empty()).then_some(Extension {
                    name,
                    topic_id,
                    rules,
                    chain,
                    goals,
                    shared,
                }));
            }
        }
        let (queue, buffers) = (RefCell::new(queue), Semaphore::new(WORKERS));
        // A slow topic must not hold up the manifest.
        let turn_time = MIN_TURN_TIME.max((deadline - Instant::now()) / 6);
        let next = || queue.borrow_mut().pop_front();
        let work = async |site: &mut Site| {
            let mut is_done = true;
            site.follow(listing);
            while let Some(mut extension) = next() {
                match extension.turn(site, store, &buffers, turn_time).await {
                    Err(error) => {
                        shared.report(error.into());
                        break;
                    }
                    Ok(()) if extension.goals.is_empty() => {}
                    Ok(()) if Instant::now() < deadline => queue.borrow_mut().push_back(extension),
                    Ok(()) => is_done = false,
                }
            }
            is_done
        };
        !join_all(self.workers.iter_mut().map(work)).await.contains(&false)
    }

    async fn prune(&mut self) -> Result<(), String> {
        if Instant::now() >= self.prune_at && self.manifest.round > 0 {
            let first = Catalog::list(self.store).await?.prune(&self.manifest).await?;
            self.manifest.gone.retain(|it| it.round >= first);
            self.prune_at =
                Instant::now() + PRUNE_INTERVAL.min(Duration::from_millis(self.manifest.keep_ms as u64 / 10));
        }
        Ok(())
    }
}

fn new_chain(last_round: u64) -> Chain {
    Chain::new(last_round + 1, Env::real().random_u64(), now_ms())
}
