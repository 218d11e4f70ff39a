//! What a reader may spend on unpacking a batch. Pure.
//!
//! The size of a compressed batch says little about its cost. So a reader begins with a small allowance, and
//! repeats the work with a larger one where that delays fewer others.

use std::cell::Cell;

/// The most decompressed bytes of a batch that are read.
pub(crate) const MAX_DECOMPRESSED_BYTES: u64 = 128 * 1024 * 1024;
/// The same for produced batches that no pass will read. It is above the largest message of librdkafka.
const MAX_CHECKED_BYTES: u64 = 1 << 30;
/// A batch of any size may unpack to this much without being costly, and a decompressor may hold as much.
const USUAL_BYTES: usize = 16 << 20;
/// Larger batches may grow by this factor. Snappy can't exceed it: its densest element makes 64 bytes of 3.
pub(super) const USUAL_GROWTH: usize = 22;
/// For a usual batch, a decompressor holds at most one of this many shares of `helix.memory.bytes`.
const MEMORY_SHARES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// For threads that serve clients.
    Quick,
    /// For the few readers that run side by side on a node with this budget.
    Usual { memory_bytes: usize },
    /// For one reader at a time.
    Full,
    /// The same for the check of a produced batch.
    Check,
    /// For a command, which has a process of its own.
    Command,
}

impl Effort {
    /// The most bytes that a batch of this size may unpack to.
    pub(super) fn unpacked_bytes(self, batch_bytes: usize) -> u64 {
        match self {
            Self::Quick => 128 << 10,
            Self::Usual { .. } => usual_bytes(batch_bytes) as u64,
            Self::Full => MAX_DECOMPRESSED_BYTES,
            Self::Check | Self::Command => MAX_CHECKED_BYTES,
        }
    }

    /// The most bytes that the decompressor may hold.
    pub(super) fn held_bytes(self, batch_bytes: usize) -> usize {
        match self {
            // Some clients announce LZ4 blocks of 4 MiB for every batch.
            Self::Quick => 5 << 20,
            Self::Usual { memory_bytes } => usual_bytes(batch_bytes).min(memory_bytes / MEMORY_SHARES),
            Self::Full | Self::Check => usual_bytes(batch_bytes),
            Self::Command => MAX_DECOMPRESSED_BYTES as usize,
        }
    }
}

fn usual_bytes(batch_bytes: usize) -> usize {
    batch_bytes.saturating_mul(USUAL_GROWTH).clamp(USUAL_BYTES, MAX_DECOMPRESSED_BYTES as usize)
}

/// An effort for each batch, and the bytes that all of them have unpacked to.
#[derive(Debug)]
pub struct Allowance {
    pub(super) effort: Effort,
    spent_bytes: Cell<u64>,
}

impl Allowance {
    pub const fn new(effort: Effort) -> Self {
        Self { effort, spent_bytes: Cell::new(0) }
    }

    /// The most that a reader of stored batches may spend.
    pub const fn full() -> Self {
        Self::new(Effort::Full)
    }

    pub fn spent_bytes(&self) -> u64 {
        self.spent_bytes.get()
    }

    pub(super) fn spend(&self, bytes: usize) {
        self.spent_bytes.set(self.spent_bytes.get() + bytes as u64);
    }
}
