//! Committed producer state. Replicas that have applied the same entries have the same state.
//!
//! A partition may remember tens of thousands of producers, of which few still write. Those are *active*. The
//! others are packed into [`Pages`]. Which are which differs between replicas, and changes no decision.

use std::borrow::Cow;
use std::collections::BTreeMap;

use helix_raft::planted;

use super::packed::PackedProducer;
use super::pages::{Page, Pages};
use super::{ProducerBatch, ProducerState};

/// A producer without a batch for this long is packed.
const IDLE_AFTER_MS: i64 = 5_000;
/// With this many active producers, all are packed. That bounds the work of one step.
const MAX_ACTIVE: usize = 1024;
/// A new producer begins a search for idle ones only if it makes the active ones a multiple of this.
const SEARCH_EVERY: usize = 64;
/// What an active producer takes of the map, besides its batches. The map's nodes are about half full.
const ACTIVE_BYTES: usize = 2 * size_of::<(i64, ProducerState)>();

/// Committed producer state of one partition.
#[derive(Debug, Clone, Default)]
pub struct ProducerTable {
    /// Index of the last entry applied.
    pub(super) applied_index: u64,
    /// The pages may have an older state of these.
    active: BTreeMap<i64, ProducerState>,
    idle: Pages,
}

/// Which producers have expired.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expiry {
    /// Those whose last batch was applied before this time.
    pub(super) before_ms: i64,
    /// Also those without a batch since this time, if their last one has a timestamp before `before_ms`.
    pub(super) silent_since_ms: Option<i64>,
}

impl Expiry {
    fn covers(self, active_ms: i64, timestamp_ms: Option<i64>) -> bool {
        let has_old_timestamp = timestamp_ms.is_some_and(|ms| (0..self.before_ms).contains(&ms));
        active_ms < self.before_ms || (Some(active_ms) <= self.silent_since_ms && has_old_timestamp)
    }
}

impl ProducerTable {
    pub(super) const fn of_pages(applied_index: u64, idle: Pages) -> Self {
        Self { applied_index, active: BTreeMap::new(), idle }
    }

    /// The state of a producer.
    pub(crate) fn get(&self, producer_id: i64) -> Option<Cow<'_, ProducerState>> {
        match self.active.get(&producer_id) {
            Some(state) => Some(Cow::Borrowed(state)),
            None if planted("idle-producers-forgotten") => None,
            None => self.idle.get(producer_id).map(|packed| Cow::Owned(packed.unpack())),
        }
    }

    /// The pages of all producers.
    pub(super) fn pages(&self) -> Pages {
        let mut pages = self.idle.clone();
        pages.insert(&Vec::from_iter(self.active.iter().map(|(id, state)| PackedProducer::of(*id, state))));
        pages
    }

    /// The newest batch of a producer.
    pub fn last_batch(&self, producer_id: i64) -> Option<ProducerBatch> {
        self.get(producer_id)?.last_batch().copied()
    }

    /// The newest batch of every producer, in the order of their ids.
    pub fn last_batches(&self) -> Vec<ProducerBatch> {
        self.pages().iter().flat_map(Page::producers).filter_map(|producer| producer.last_batch()).collect()
    }

    /// The number of known producers.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.pages().iter().map(Page::len).sum()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let batches: usize = self.active.values().map(|state| state.batches.capacity()).sum();
        self.idle.memory_bytes() + self.active.len() * ACTIVE_BYTES + batches * size_of::<ProducerBatch>()
    }

    /// When the producer that has been silent for the longest was active, or an earlier time.
    pub(super) fn earliest_active_ms(&self) -> Option<i64> {
        let of_pages = self.idle.iter().map(|page| page.earliest_active_ms);
        self.active.values().map(|state| state.last_active_ms).chain(of_pages).min()
    }

    /// The state as of the earlier entry at `index`, which `next_offset` follows: without the batches after
    /// it. Older batches that those have displaced are gone, and epochs and expired producers are those of
    /// now, so this is not exactly the state of that time. But applying the entries after `index` leads to
    /// the same state again, and a producer without remaining batches may continue with any sequence.
    #[must_use]
    pub(crate) fn back_to(mut self, index: u64, next_offset: i64) -> Self {
        self.applied_index = self.applied_index.min(index);
        self.pack(|_| true);
        self.idle.cut_at(next_offset);
        self
    }

    /// Applies the batches of the committed entry at `index`, once. `now_ms` is this replica's clock.
    pub fn apply(&mut self, index: u64, batches: &[ProducerBatch], now_ms: i64) {
        if index <= self.applied_index {
            return;
        }
        self.applied_index = index;
        for batch in batches {
            self.apply_batch(*batch, now_ms);
        }
    }

    fn apply_batch(&mut self, batch: ProducerBatch, now_ms: i64) {
        if let Some(state) = self.active.get_mut(&batch.producer_id) {
            return state.push(batch, now_ms);
        }
        let mut state = self.idle.get(batch.producer_id).map_or_else(
            || ProducerState { epoch: batch.epoch, last_active_ms: now_ms, batches: Default::default() },
            |packed| packed.unpack(),
        );
        state.push(batch, now_ms);
        self.active.insert(batch.producer_id, state);
        if self.active.len() >= MAX_ACTIVE {
            self.pack(|_| true);
        } else if self.active.len().is_multiple_of(SEARCH_EVERY) {
            self.pack_idle(now_ms);
        }
    }

    /// Packs the producers that have become idle, and returns their number.
    pub(crate) fn pack_idle(&mut self, now_ms: i64) -> usize {
        self.pack(|state| now_ms.saturating_sub(state.last_active_ms) > IDLE_AFTER_MS)
    }

    fn pack(&mut self, is_idle: impl Fn(&ProducerState) -> bool) -> usize {
        let idle = self.active.extract_if(.., |_, state| is_idle(state));
        let packed = Vec::from_iter(idle.map(|(id, state)| PackedProducer::of(id, &state)));
        self.idle.insert(&packed);
        packed.len()
    }

    /// The ids of the expired producers, in ascending order.
    pub(super) fn expired(&self, expiry: Expiry) -> Vec<i64> {
        let active = self.active.iter().filter(|(_, state)| {
            expiry.covers(state.last_active_ms, state.last_batch().map(|batch| batch.timestamp_ms))
        });
        let pages =
            self.idle.iter().filter(|it| expiry.covers(it.earliest_active_ms, it.earliest_timestamp_ms));
        let idle = pages.flat_map(Page::producers).filter(|packed| {
            expiry.covers(packed.last_active_ms, packed.last_batch().map(|batch| batch.timestamp_ms))
                && !self.active.contains_key(&packed.id)
        });
        let mut ids = Vec::from_iter(active.map(|(id, _)| *id).chain(idle.map(|packed| packed.id)));
        ids.sort_unstable();
        ids
    }

    /// Applies the committed removal of these producers at `index`, once.
    pub fn remove(&mut self, index: u64, producer_ids: &[i64]) {
        if index <= self.applied_index {
            return;
        }
        self.applied_index = index;
        let mut ids = producer_ids.to_vec();
        ids.sort_unstable();
        self.active.retain(|id, _| ids.binary_search(id).is_err());
        self.idle.remove(&ids);
    }
}

/// Tables with the same producers are equal, whichever of them are packed.
impl PartialEq for ProducerTable {
    fn eq(&self, other: &Self) -> bool {
        let (own, others) = (self.pages(), other.pages());
        self.applied_index == other.applied_index
            && own.iter().flat_map(Page::producers).eq(others.iter().flat_map(Page::producers))
    }
}
