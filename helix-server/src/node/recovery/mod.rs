//! Continues partitions and the metadata after they have lost their majority.

pub(super) mod cluster_recovery;
pub(crate) mod force_election;
mod force_repair;
pub(super) mod takeover;
