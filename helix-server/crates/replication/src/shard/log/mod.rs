//! The logs of a shard's replicas in the WAL: their entries, syncs, checkpoints and starts.

mod applied_state;
mod catch_up;
pub(super) mod checkpoint;
pub(super) mod checkpoint_queue;
mod checkpoints;
pub(super) mod durability;
pub mod entries;
pub(super) mod flush;
mod history;
mod log_start;
mod retention;
mod room;
mod snapshots;
pub(super) mod state_writes;
pub(super) mod tails;
pub(super) mod wal_writes;
pub(super) mod writer;
