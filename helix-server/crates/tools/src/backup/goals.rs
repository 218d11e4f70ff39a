//! Asks the leaders how far the chains have to go, and whether their histories are still the same.

use helix_platform::ops::reports::losses::{Extent, with_gaps};
use helix_platform::ordered::{CollectOrdered, OrderBy};

use super::chain::{Chain, Part};
use super::extend::{CUT_OFF, Goal};
use crate::client::topics::TopicPartition;
use crate::mirror::lookups::{Bound, EpochEnds, Found, Lookup};
use crate::mirror::shared::{Shared, now_ms};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::is_purged;

pub(super) struct Bounds<'a> {
    listing: &'a Listing,
    asked_ms: i64,
    starts: Found<i64>,
    ends: Found<i64>,
    stable_ends: Found<i64>,
    epoch_ends: Found<(i32, i64)>,
}

impl<'a> Bounds<'a> {
    /// For one chain of each of these topics.
    pub(super) async fn ask(
        site: &mut Site,
        listing: &'a Listing,
        chains: impl Iterator<Item = (&String, &Chain)>,
    ) -> Self {
        let parts = chains.flat_map(|(name, chain)| {
            (0..).zip(&chain.parts).map(|(index, part)| ((name.clone(), index), part))
        });
        let (parts, asked_ms) = (parts.collect_map(), now_ms());
        let mut all = Vec::from_iter(parts.keys().cloned());
        let starts = Bound::LogStart.at(site, listing, &all).await;
        // A silent node is asked only once.
        all.retain(|it| starts.of(it).is_ok());
        let epoch = |it: &TopicPartition| {
            Some((it.clone(), (listing.leader(it)?.epoch, parts[it].stored().epoch()?)))
        };
        let epochs = EpochEnds(all.iter().filter_map(epoch).collect_map());
        Self {
            listing,
            asked_ms,
            starts,
            epoch_ends: epochs.at(site, listing, &epochs.partitions()).await,
            ends: Bound::HighWatermark.at(site, listing, &all).await,
            stable_ends: Bound::LastStable.at(site, listing, &all).await,
        }
    }

    /// Brings what is known of a topic's partitions up to date.
    pub(super) fn extents(&self, name: &str, mut known: Vec<Extent>) -> Vec<Extent> {
        let listed = &self.listing.topics[name];
        known.resize_with(listed.leaders.len().max(known.len()), Extent::default);
        for (partition, extent) in listed.partitions(name).zip(&mut known) {
            let on_record = listed.extent(partition.1);
            extent.end = self.ends.of(&partition).map_or(extent.end, |end| *end).max(on_record.end);
            extent.losses = with_gaps(&on_record.losses);
        }
        known
    }

    /// Those that the chain has not reached, the most urgent first.
    pub(super) fn goals(&self, name: &str, chain: &mut Chain, shared: &Shared) -> Vec<Goal> {
        let mut goals = Vec::new();
        for (index, part) in (0..).zip(&mut chain.parts).filter(|(_, part)| part.facts.trouble.is_none()) {
            match self.goal(&(name.to_owned(), index), part) {
                Ok(goal) => {
                    if goal.start > part.end && part.saved_ms.is_some() && !is_purged(name) {
                        shared.report(format!("{name}-{index}: records were deleted before they were saved; lower --every if you need such"));
                    }
                    goals.extend((!goal.check(part)).then_some(goal));
                }
                Err(error) => shared.report(format!("{name}-{index}: {error}")),
            }
        }
        goals.order_by_key(|goal| chain.parts[goal.index].saved_ms);
        goals
    }

    fn goal(&self, partition: &TopicPartition, part: &mut Part) -> Result<Goal, String> {
        let (start, end) = (*self.starts.of(partition)?, *self.ends.of(partition)?);
        let (stable_end, stored) = (*self.stable_ends.of(partition)?, part.stored());
        let leader = self.listing.leader(partition).ok_or("it has no leader")?;
        if stored.epoch() > Some(leader.epoch) {
            return Err(BEHIND.to_owned());
        }
        let epoch_end = stored.epoch().map(|_| self.epoch_ends.of(partition).copied()).transpose()?;
        part.facts.trouble = stored.divergence(epoch_end);
        if part.facts.trouble.is_some() {
            return Err(CUT_OFF.to_owned());
        }
        if end < part.end {
            return Err(BEHIND.to_owned());
        }
        part.is_held_up = stable_end < end;
        // The backup ages while a transaction stays open.
        let time_ms =
            part.saved_ms.filter(|_| (stable_end..end).contains(&part.end)).unwrap_or(self.asked_ms);
        Ok(Goal { index: partition.1 as usize, leader, start, end: stable_end, time_ms, is_confirmed: false })
    }
}

const BEHIND: &str = "the cluster is behind the backup; if that lasts, add --full";
