//! The logs of a shard's replicas in the WAL: their entries, syncs, checkpoints and starts.

mod applied_state;
pub(super) mod checkpoint;
pub(super) mod checkpoint_queue;
pub mod entries;
pub(super) mod flush;
mod history;
mod log_start;
mod room;
pub(super) mod tails;
pub(super) mod wal_writes;
