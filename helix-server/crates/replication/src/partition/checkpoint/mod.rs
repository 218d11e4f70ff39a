//! A partition's state as of an index, so that a restart does not replay the whole log.

use bytes::Bytes;
use helix_platform::versioned::{self, FORMAT_VERSION, VersionedError};
use helix_raft::{Index, Term, planted};
use serde::Deserialize;
use thiserror::Error;

use super::Partition;
use super::compaction::compactable::Compactable;
use super::epochs::{EpochCache, EpochCodecError};
use super::extras::Extras;
use super::producers::{ProducerCodecError, ProducerTable};
use super::transactions::{TransactionTable, Transactions};

/// The decoded state as of `applied`.
#[derive(Debug, Clone, Default)]
pub struct PartitionCheckpoint {
    /// The index of the last entry that it includes.
    pub(crate) applied: Index,
    /// The offset after that entry.
    pub(crate) next_offset: i64,
    /// The first offset that clients may read.
    pub(crate) log_start: i64,
    /// The idempotent producers.
    pub(crate) producers: ProducerTable,
    /// The leader epochs.
    pub(crate) epochs: EpochCache,
    /// The leader's last permission to compact.
    pub(crate) compactable: Option<Compactable>,
    /// The open, ended and aborted transactions.
    pub(crate) transactions: TransactionTable,
}

/// The version of the stored form that a [`Compactable`] follows. Other partitions keep version 1.
const COMPACTED: u8 = 2;
/// The version that an optional [`Compactable`] and the transactions follow. The state decides, not the
/// feature level: a follower may apply a transaction before it learns of the level.
const WITH_TRANSACTIONS: u8 = 3;
/// The same, followed by the offset below which short aborted transactions are left out. From level 11 on.
const WITH_UNLISTED: u8 = 4;

/// The stored form.
#[derive(Debug, Deserialize)]
struct Stored {
    applied: Index,
    next_offset: i64,
    log_start: i64,
    producers: Vec<u8>,
    epochs: Vec<u8>,
}

/// Why a checkpoint cannot be decoded.
#[derive(Debug, Error)]
pub enum CheckpointError {
    /// Its frame is damaged or of an unknown version.
    #[error("partition checkpoint: {0}")]
    Frame(#[from] VersionedError),
    /// Its producers cannot be decoded.
    #[error("partition checkpoint: {0}")]
    Producers(#[from] ProducerCodecError),
    /// Its leader epochs cannot be decoded.
    #[error("partition checkpoint: {0}")]
    Epochs(#[from] EpochCodecError),
}

impl PartitionCheckpoint {
    /// The state as of an earlier entry at `index` and in `leader_epoch`, which `next_offset` follows. A log
    /// that begins there needs exactly this state. A later state would include entries that an unclean
    /// recovery may lose and replace with others.
    #[must_use]
    pub(crate) fn back_to(self, index: Index, leader_epoch: i32, next_offset: i64) -> Self {
        Self {
            applied: index,
            next_offset,
            log_start: self.log_start.min(next_offset),
            producers: self.producers.back_to(index.0, next_offset),
            epochs: self.epochs.back_to(leader_epoch, next_offset),
            compactable: self.compactable.map(|compactable| compactable.up_to(next_offset)),
            transactions: self.transactions.for_log_from(next_offset),
        }
    }

    /// Encodes the checkpoint as a [`Stored`], in chunks.
    #[must_use]
    pub(crate) fn encode(&self) -> Vec<Bytes> {
        let mut epochs = Vec::new();
        self.epochs.encode(&mut epochs);
        let position = (self.applied, self.next_offset, self.log_start);
        let encoded = versioned::encode_around(FORMAT_VERSION, &position, self.producers.encode(), &epochs);
        let unlisted_below = self.transactions.unlisted_below;
        match self.compactable {
            _ if unlisted_below > 0 && !planted("unlisted-aborts-forgotten") => versioned::extend(
                &encoded,
                WITH_UNLISTED,
                &(self.compactable, &self.transactions, unlisted_below),
            ),
            _ if !self.transactions.is_empty() && !planted("checkpoint-without-transactions") => {
                versioned::extend(&encoded, WITH_TRANSACTIONS, &(self.compactable, &self.transactions))
            }
            Some(compactable) => versioned::extend(&encoded, COMPACTED, &compactable),
            None => encoded,
        }
    }

    /// Decodes the output of [`Self::encode`].
    ///
    /// # Errors
    /// If [`Self::encode`] cannot have written these bytes.
    pub fn decode(bytes: &[u8], now_ms: i64) -> Result<Self, CheckpointError> {
        Ok(Self::decode_state(bytes, now_ms)?.0)
    }

    /// Decodes the whole stored state of a partition.
    pub(crate) fn decode_state(state: &[u8], now_ms: i64) -> Result<(Self, Extras), CheckpointError> {
        let (extras, bytes) = Extras::split(state)?;
        let (stored, compactable, transactions): (Stored, _, TransactionTable) =
            match versioned::split(bytes)? {
                (WITH_TRANSACTIONS, rest) => versioned::decode_rest(rest)?,
                (WITH_UNLISTED, rest) => {
                    let (stored, compactable, mut table, below): (_, _, TransactionTable, _) =
                        versioned::decode_rest(rest)?;
                    table.unlisted_below = below;
                    (stored, compactable, table)
                }
                _ => versioned::decode_extended(bytes, COMPACTED)
                    .map(|(it, more)| (it, more, Default::default()))?,
            };
        let checkpoint = Self {
            transactions: transactions.restored(now_ms),
            compactable,
            applied: stored.applied,
            next_offset: stored.next_offset,
            log_start: stored.log_start,
            producers: ProducerTable::decode(&stored.producers, now_ms)?,
            epochs: EpochCache::decode(&stored.epochs)?,
        };
        Ok((checkpoint, extras))
    }
}

impl Partition {
    /// The state as of the last applied entry.
    pub(crate) fn checkpoint(&self) -> PartitionCheckpoint {
        PartitionCheckpoint {
            applied: self.applied,
            next_offset: self.view.high_watermark(),
            log_start: self.view.log_start(),
            producers: self.producers.table().clone(),
            epochs: self.epochs.clone(),
            compactable: self.view.compactable(),
            transactions: self.view.transactions().table().clone(),
        }
    }

    /// Replaces the whole state: the log now begins after the checkpoint's last entry, which is of `term`.
    pub(crate) fn install(&mut self, checkpoint: PartitionCheckpoint, term: Term) {
        let PartitionCheckpoint {
            applied,
            next_offset,
            log_start,
            producers,
            epochs,
            compactable,
            transactions,
        } = checkpoint;
        self.stop_serving(term);
        self.producers = super::Producers::new(producers);
        self.epochs = epochs;
        self.applied = applied;
        self.view.set_applied_index(applied.0);
        self.view.set_epochs(self.epochs.clone());
        self.view.set_compactable(compactable);
        self.view.reset(log_start, next_offset);
        *self.view.transactions() = Transactions::new(transactions, next_offset).restored_at(next_offset);
        self.view.set_log_end(next_offset);
    }
}

#[cfg(test)]
mod tests;
