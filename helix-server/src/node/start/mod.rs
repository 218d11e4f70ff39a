//! The steps of a node's start. `node/mod.rs` takes them in order.

pub(super) mod broker_parts;
pub(super) mod catching_up;
pub(super) mod closed_start;
pub(super) mod engine;
mod expected_cluster;
pub(super) mod foreign_peers;
pub(super) mod joining;
pub(super) mod last_start;
pub mod listeners;
mod log_jobs;
pub(super) mod own_directory;
pub(super) mod registration;
pub(super) mod replacing_disk;
pub(super) mod storage;
pub(super) mod stored_logs;
pub(super) mod upkeep;
pub(super) mod wal_opener;
