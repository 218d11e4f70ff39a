//! The cluster's metadata as a pure state machine. Group 0 replicates `commands`, `machine` applies them to
//! the `image` that every request reads, and `placement` chooses the nodes of new partitions.
//! `balance` and `voters` decide what changes when nodes join or leave.

pub mod access;
pub(crate) mod balance;
pub mod commands;
pub mod group_configs;
pub mod image;
pub(crate) mod internal_topics;
pub(crate) mod levels;
pub mod machine;
pub mod moves;
pub mod node_states;
pub mod placement;
pub mod proposed;
mod reassign;
pub mod registration;
mod stored_image;
pub(crate) mod takeover_rules;
pub mod takeovers;
pub mod topics;
pub(crate) mod voters;
