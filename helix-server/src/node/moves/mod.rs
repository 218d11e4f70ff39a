//! Plans moves of partitions between nodes, and reports their completion.

pub(super) mod cluster_reconciler;
pub(super) mod mover;
mod replanning;
