//! The cluster's metadata as a pure state machine. Group 0 replicates `commands`, and `machine` applies them
//! to the `image` that every request reads. `moves` chooses the nodes of replicas, and `nodes` those that
//! vote.

pub mod access;
mod apply;
pub mod commands;
pub mod image;
pub mod levels;
pub mod machine;
pub mod moves;
pub mod nodes;
pub mod pairs;
pub mod recovery;
