//! The committed state of one producer in one partition.

use std::collections::VecDeque;

use super::ProducerBatch;

/// Batches remembered per producer. As in Kafka, because clients keep at most five requests in flight.
pub(crate) const KEPT_BATCHES: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProducerState {
    /// The newest epoch.
    pub(crate) epoch: i16,
    /// This replica's clock when the last batch was applied. It only determines when the leader proposes the
    /// removal, is not part of the checkpoint, and differs between replicas. Record timestamps would not
    /// work: a producer that copies old records with their timestamps would be removed at once.
    pub(super) last_active_ms: i64,
    /// The last batches of that epoch, oldest first, at most [`KEPT_BATCHES`]. Empty if the state is as of an
    /// earlier entry and all of them come after it: see [`super::ProducerTable::back_to`].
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
    pub(super) fn push(&mut self, batch: ProducerBatch, now_ms: i64) {
        if batch.epoch < self.epoch {
            return;
        }
        if batch.epoch > self.epoch {
            self.epoch = batch.epoch;
            self.batches.clear();
        }
        if self.batches.len() == KEPT_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
        self.last_active_ms = self.last_active_ms.max(now_ms);
    }
}
