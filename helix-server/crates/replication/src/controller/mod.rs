//! The cluster's metadata as a pure state machine. Group 0 replicates `commands`, `machine` applies them to
//! the `image` that every request reads, and `placement` chooses the nodes of new partitions.
//! `balance` and `voters` decide what changes when nodes join or leave.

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
