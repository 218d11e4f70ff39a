//! Committed producer state. Replicas that have applied the same entries have the same state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ProducerBatch;

/// Batches remembered per producer. As in Kafka, because clients keep at most five requests in flight.
pub(crate) const KEPT_BATCHES: usize = 5;
/// The most ids of expired producers that are remembered.
pub(super) const KEPT_EXPIRED: usize = 1024;

/// The state of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProducerState {
    /// The newest epoch.
    pub(crate) epoch: i16,
    /// The first sequence of the unbroken run that ends with the newest batch; 0 unless the producer started
    /// in the middle. Only earlier releases read it; they share this data format.
    pub(super) run_start: i32,
    /// This replica's clock when the last batch was applied. It only determines when the leader proposes the
    /// removal, is not part of the checkpoint, and differs between replicas. Record timestamps would not
    /// work: a producer that copies old records with their timestamps would be removed at once.
    pub(super) last_active_ms: i64,
    /// The last batches of that epoch, oldest first, at most [`KEPT_BATCHES`]. Empty if the state is as of an
    /// earlier entry and all of them come after it: see [`ProducerTable::back_to`].
    pub(super) batches: VecDeque<ProducerBatch>,
}

impl ProducerState {
    /// The last batches of the current epoch, oldest first.
    pub(crate) fn batches(&self) -> impl Iterator<Item = ProducerBatch> {
        self.batches.iter().copied()
    }

    /// The newest batch of the current epoch.
    pub(crate) fn last_batch(&self) -> Option<&ProducerBatch> {
        self.batches.back()
    }

    /// Batches of older epochs are refused before they are appended. If one is in the log anyway, every
    /// replica skips it.
    fn push(&mut self, batch: ProducerBatch, now_ms: i64) {
        if batch.epoch < self.epoch {
            return;
        }
        if batch.epoch > self.epoch {
            self.epoch = batch.epoch;
            self.run_start = batch.first_sequence;
            self.batches.clear();
        }
        if self.batches.len() == KEPT_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
        self.last_active_ms = self.last_active_ms.max(now_ms);
    }
}

/// Committed producer state of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerTable {
    /// Index of the last entry applied.
    pub(super) applied_index: u64,
    pub(super) producers: BTreeMap<i64, ProducerState>,
    /// Producers removed because they were idle, oldest first. Only earlier releases read this; they share
    /// this data format.
    pub(super) expired: VecDeque<i64>,
    /// Whether an expired producer has been dropped from `expired`.
    pub(super) forgot_expired: bool,
}

impl ProducerTable {
    /// The state of a producer.
    pub(crate) fn get(&self, producer_id: i64) -> Option<&ProducerState> {
        self.producers.get(&producer_id)
    }

    /// The newest batch of every producer, in the order of their ids.
    pub(crate) fn last_batches(&self) -> Vec<ProducerBatch> {
        let mut last: Vec<_> =
            self.producers.values().filter_map(ProducerState::last_batch).copied().collect();
        last.sort_unstable_by_key(|batch| batch.producer_id);
        last
    }

    /// The number of known producers.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is known.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The state as of the earlier entry at `index`, which `next_offset` follows: without the batches after
    /// it. Older batches that those have displaced are gone, and epochs and expired producers are those of
    /// now, so this is not exactly the state of that time. But applying the entries after `index` leads to
    /// the same state again, and a producer without remaining batches may continue with any sequence.
    #[must_use]
    pub(crate) fn back_to(mut self, index: u64, next_offset: i64) -> Self {
        self.applied_index = self.applied_index.min(index);
        for state in self.producers.values_mut() {
            state.batches.retain(|batch| batch.base_offset < next_offset);
        }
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
        let known = self.producers.len();
        let state = self.producers.entry(batch.producer_id).or_insert_with(|| ProducerState {
            epoch: batch.epoch,
            run_start: batch.first_sequence,
            last_active_ms: now_ms,
            batches: VecDeque::new(),
        });
        state.push(batch, now_ms);
        if self.producers.len() > known {
            self.expired.retain(|&producer_id| producer_id != batch.producer_id);
        }
    }

    /// Producers without a batch applied in the last `limit_ms`, in ascending order.
    pub(crate) fn expired(&self, now_ms: i64, limit_ms: i64) -> Vec<i64> {
        let too_old = |state: &ProducerState| now_ms.saturating_sub(state.last_active_ms) > limit_ms;
        self.producers
            .iter()
            .filter(|(_, state)| too_old(state))
            .map(|(&producer_id, _)| producer_id)
            .collect()
    }

    /// Applies the committed removal of these producers at `index`, once.
    pub fn remove(&mut self, index: u64, producer_ids: &[i64]) {
        if index <= self.applied_index {
            return;
        }
        self.applied_index = index;
        let was_expired: BTreeSet<i64> = self.expired.iter().copied().collect();
        let mut seen = BTreeSet::new();
        let is_known =
            |id: &i64| seen.insert(*id) && (self.producers.remove(id).is_some() || was_expired.contains(id));
        let removed: Vec<i64> = producer_ids.iter().copied().filter(is_known).collect();
        self.expired.retain(|id| !seen.contains(id));
        self.expired.extend(removed);
        while self.expired.len() > KEPT_EXPIRED {
            self.expired.pop_front();
            self.forgot_expired = true;
        }
    }
}
