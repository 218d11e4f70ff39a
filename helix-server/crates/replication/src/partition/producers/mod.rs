//! The state of idempotent producers: remembers appended batches, to recognise retries and refuse gaps.
//!
//! There are two layers. The [`ProducerTable`] holds committed batches; it is the same on every replica and
//! part of the partition's checkpoint. On top of it, the leader keeps the batches that it has appended and
//! that are not committed yet; these are dropped with its leadership. The check of a batch considers both,
//! once, when the batch is appended.

mod batch;
mod codec;
mod line;
mod packed;
mod pages;
mod refusals;
mod repeats;
mod routes;
mod state;
mod table;

use std::collections::{HashMap, VecDeque};

use helix_kafka::batch::add_sequence;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use self::batch::ProducerBatch;
pub(crate) use self::codec::ProducerCodecError;
pub(crate) use self::line::{Fate, Turn};
pub use self::line::{Line, Link};
pub(crate) use self::refusals::Refusals;
pub use self::refusals::{Arrival, SentBatch};
pub use self::repeats::Origin;
pub(crate) use self::repeats::Repeats;
pub(crate) use self::routes::Routes;
pub use self::routes::{CallTimes, Route, Transit};
pub(crate) use self::state::{KEPT_BATCHES, ProducerState};
use self::table::Expiry;
pub use self::table::ProducerTable;

/// The sequence of a batch that is to be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SequenceClaim {
    /// Producer id.
    pub(crate) producer_id: i64,
    /// Producer epoch.
    pub(crate) epoch: i16,
    /// Sequence of the first record.
    pub(crate) first_sequence: i32,
    /// Number of records, at least 1.
    pub(crate) record_count: i32,
    /// Whether an earlier batch of the producer was refused, or may have been, and must come first: see
    /// [`Refusals`].
    pub(crate) after_rejection: bool,
}

/// What to do with a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// It is the next one. Append it, then call [`Producers::append_pending`].
    Append,
    /// It is a repetition of a committed batch. Respond with that batch's offset.
    DuplicateCommitted {
        /// Offset of the first record.
        base_offset: i64,
        /// Timestamp of that batch.
        timestamp_ms: i64,
    },
    /// It is a repetition of a batch that is not committed yet. Respond when that entry's outcome is known.
    DuplicatePending {
        /// The index of the entry.
        index: u64,
        /// Offset that the first record gets if the entry commits.
        base_offset: i64,
        /// Timestamp of that batch.
        timestamp_ms: i64,
    },
    /// It must not be appended.
    Reject(SequenceError),
}

/// Why a batch must not be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum SequenceError {
    /// A newer instance of the producer took over (47).
    #[error("the producer's epoch is older than the newest one seen: a newer instance fenced it")]
    InvalidProducerEpoch,
    /// The sequence is not the next one (45): a batch is missing in between, or the producer reuses
    /// sequences.
    #[error(
        "out of order sequence number: the batch neither follows the producer's last one nor repeats one of its \
         last five"
    )]
    OutOfOrder,
    /// An earlier batch was refused and must come first (19). The client sends both again.
    #[error("an earlier batch of this producer was refused, so this one must wait for it: send both again")]
    AfterRejection,
}

impl SequenceError {
    /// The Kafka error code that a client gets.
    pub fn code(self) -> i16 {
        use kafka_protocol::error::ResponseError;
        match self {
            Self::InvalidProducerEpoch => ResponseError::InvalidProducerEpoch,
            Self::OutOfOrder => ResponseError::OutOfOrderSequenceNumber,
            Self::AfterRejection => ResponseError::NotEnoughReplicas,
        }
        .code()
    }
}

/// Timestamps may say anything. By this time after a start, a producer that is still there has repeated its batches.
const TIMESTAMPS_COUNT_AFTER_MS: i64 = 3_600_000;

/// The committed producer state and, on a leader, its uncommitted batches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Producers {
    table: ProducerTable,
    overlay: HashMap<i64, VecDeque<PendingBatch>>,
    /// When the table was read from a checkpoint.
    restored_ms: i64,
    /// The offset of the last corrupt records that were given up since then.
    lost_at: Option<i64>,
    pub(super) routes: Routes,
}

#[derive(Debug, Clone, Copy)]
struct PendingBatch {
    index: u64,
    batch: ProducerBatch,
}

impl Producers {
    /// The state after a restart from a checkpoint.
    pub(crate) fn new(table: ProducerTable) -> Self {
        let restored_ms = table.earliest_active_ms().unwrap_or(0);
        Self { table, overlay: HashMap::new(), restored_ms, lost_at: None, routes: Routes::default() }
    }

    /// The committed state.
    pub(crate) fn table(&self) -> &ProducerTable {
        &self.table
    }

    /// Decides what to do with a batch, without changing any state.
    pub(crate) fn decide(&self, claim: &SequenceClaim) -> Decision {
        let pending = self.overlay.get(&claim.producer_id);
        let committed = self.table.get(claim.producer_id);
        let committed = committed.as_deref();
        let last_pending = pending.and_then(VecDeque::back).map(|pending| &pending.batch);
        let Some(current_epoch) =
            last_pending.map(|batch| batch.epoch).or(committed.map(|state| state.epoch))
        else {
            return accept_any_sequence(claim);
        };
        if claim.epoch < current_epoch {
            return Decision::Reject(SequenceError::InvalidProducerEpoch);
        }
        if claim.epoch > current_epoch {
            return if claim.first_sequence == 0 { Decision::Append } else { reject_gap(claim) };
        }
        if let Some(duplicate) = self.find_duplicate(claim, committed) {
            return duplicate;
        }
        let Some(last) = last_pending.or_else(|| committed.and_then(ProducerState::last_batch)) else {
            // An unclean recovery has lost its batches, so it may continue with any sequence.
            return accept_any_sequence(claim);
        };
        let next = add_sequence(last.last_sequence, 1);
        if claim.first_sequence == next {
            Decision::Append
        } else if is_before(claim.first_sequence, next) {
            // This is either an old batch or new records with reused sequences. The two cannot be told apart,
            // and clients take "duplicate" for success.
            Decision::Reject(SequenceError::OutOfOrder)
        } else if self.lost_at > Some(last.last_offset) {
            accept_any_sequence(claim)
        } else {
            reject_gap(claim)
        }
    }

    /// As in Kafka, a batch is a duplicate if a remembered batch has the same first and last sequence.
    /// Comparing the records' timestamps as well would refuse valid retries, because kafkajs sets new
    /// timestamps when it sends records again.
    fn find_duplicate(&self, claim: &SequenceClaim, committed: Option<&ProducerState>) -> Option<Decision> {
        let same = |batch: &ProducerBatch| {
            (batch.epoch, batch.first_sequence, batch.last_sequence)
                == (claim.epoch, claim.first_sequence, claim.last_sequence())
        };
        let pending = self.overlay.get(&claim.producer_id).into_iter().flatten();
        if let Some(pending) = pending.rev().find(|pending| same(&pending.batch)) {
            return Some(Decision::DuplicatePending {
                index: pending.index,
                base_offset: pending.batch.base_offset,
                timestamp_ms: pending.batch.timestamp_ms,
            });
        }
        committed?.batches().find(|batch| same(batch)).map(|batch| Decision::DuplicateCommitted {
            base_offset: batch.base_offset,
            timestamp_ms: batch.timestamp_ms,
        })
    }

    /// The records at this offset are lost. Any producer's next batches may have been among them.
    pub(super) const fn note_loss(&mut self, offset: i64) {
        self.lost_at = Some(offset);
    }

    /// Whether a batch of the producer is known, committed or not.
    pub(super) fn has_batches(&self, producer_id: i64) -> bool {
        self.overlay.contains_key(&producer_id)
            || self.table.get(producer_id).is_some_and(|state| state.last_batch().is_some())
    }

    /// Adds a batch that the leader has just appended in the entry at `index`. Indexes never decrease.
    pub(crate) fn append_pending(&mut self, index: u64, batch: ProducerBatch) {
        self.overlay.entry(batch.producer_id).or_default().push_back(PendingBatch { index, batch });
    }

    /// Applies the batches of a committed entry. An entry that was applied before changes nothing. `now_ms`
    /// is this replica's clock.
    pub(crate) fn commit(&mut self, index: u64, batches: &[ProducerBatch], now_ms: i64) {
        self.table.apply(index, batches, now_ms);
        for batch in batches {
            self.forget_pending(batch.producer_id, index);
        }
    }

    fn forget_pending(&mut self, producer_id: i64, through_index: u64) {
        if let Some(pending) = self.overlay.get_mut(&producer_id) {
            while pending.front().is_some_and(|first| first.index <= through_index) {
                pending.pop_front();
            }
            if pending.is_empty() {
                self.overlay.remove(&producer_id);
            }
        }
    }

    /// Drops the uncommitted batches: after a loss of leadership they may never commit.
    pub(crate) fn drop_overlay(&mut self) {
        self.overlay.clear();
    }

    /// Producers without a batch applied in the last `limit_ms` and without pending ones, in ascending order.
    /// Only the leader uses its clock, to propose their removal; all replicas then remove them alike.
    pub(crate) fn expired(&self, now_ms: i64, limit_ms: i64) -> Vec<i64> {
        // A start resets the ages. If starts follow each other within the limit, only timestamps tell them.
        let timestamps_count = now_ms.saturating_sub(self.restored_ms) > TIMESTAMPS_COUNT_AFTER_MS;
        let mut expired = self.table.expired(Expiry {
            before_ms: now_ms.saturating_sub(limit_ms),
            silent_since_ms: timestamps_count.then_some(self.restored_ms),
        });
        expired.retain(|producer_id| !self.overlay.contains_key(producer_id));
        expired
    }

    /// See [`ProducerTable::pack_idle`].
    pub(crate) fn pack_idle(&mut self, now_ms: i64) -> usize {
        self.table.pack_idle(now_ms)
    }

    /// Applies the committed removal of these producers at `index`. A producer that has become active again,
    /// with batches pending, is removed too, on every replica alike; its pending batches are applied after
    /// this.
    pub(crate) fn remove(&mut self, index: u64, producer_ids: &[i64]) {
        self.table.remove(index, producer_ids);
    }
}

impl SequenceClaim {
    fn last_sequence(&self) -> i32 {
        add_sequence(self.first_sequence, self.record_count - 1)
    }
}

/// For a producer without known batches: the topic was created again, or the producer's state has expired.
fn accept_any_sequence(claim: &SequenceClaim) -> Decision {
    if claim.after_rejection { reject_gap(claim) } else { Decision::Append }
}

pub(super) fn reject_gap(claim: &SequenceClaim) -> Decision {
    Decision::Reject(if claim.after_rejection {
        SequenceError::AfterRejection
    } else {
        SequenceError::OutOfOrder
    })
}

/// Whether sequence `a` comes before `b`. Sequences wrap around, so this compares the shorter distance.
fn is_before(a: i32, b: i32) -> bool {
    const HALF: i32 = 1 << 30;
    let distance = add_sequence(b, a.wrapping_neg());
    distance != 0 && distance < HALF
}

#[cfg(test)]
mod tests;
