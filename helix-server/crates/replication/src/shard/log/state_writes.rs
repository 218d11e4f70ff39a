//! Spreads the checkpoints and snapshots of a shard over its ticks. A state has all producers of its partition,
//! and records would wait behind all states that are written in a row.

use std::collections::VecDeque;

use helix_raft::GroupId;
use helix_wal::Record;

use crate::shard::core::Shard;
use crate::shard::mailbox::FirstKept;

/// The WAL writes this much in about two milliseconds.
const MAX_BYTES_PER_TICK: u64 = 2 << 20;
/// With small segments, a tick gets one of so many parts of a segment.
const SEGMENT_PARTS: u64 = 64;

pub(crate) struct StateWrites {
    bytes_per_tick: usize,
    /// Since the last tick.
    written_bytes: usize,
    /// The starts of logs that wait for a tick. Waiting checkpoints stay in their own queue.
    pub(super) waiting_starts: VecDeque<(GroupId, FirstKept)>,
}

impl StateWrites {
    pub(crate) fn new(segment_bytes: u64) -> Self {
        let bytes_per_tick = (segment_bytes / SEGMENT_PARTS).clamp(1, MAX_BYTES_PER_TICK) as usize;
        Self { bytes_per_tick, written_bytes: 0, waiting_starts: VecDeque::new() }
    }

    /// Whether another state may be written before the next tick, however large it is.
    pub(super) const fn has_room(&self) -> bool {
        self.written_bytes < self.bytes_per_tick
    }

    pub(super) fn count(&mut self, state: &Record) {
        self.written_bytes += state.payload.len();
    }
}

impl Shard {
    /// Writes the states that have waited for this tick, as far as it has room.
    pub(crate) fn write_waiting_states(&mut self) {
        self.state_writes.written_bytes = 0;
        self.write_waiting_starts();
        self.write_due_checkpoints();
    }
}
