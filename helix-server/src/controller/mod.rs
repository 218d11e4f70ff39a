//! The cluster's metadata as a pure state machine. Group 0 replicates `commands`, `machine` applies them to
//! the `image` that every request reads, and `placement` chooses the nodes of new partitions.
//! `balance` and `voters` decide what changes when nodes join or leave.

pub mod access;
mod apply;
pub(crate) mod arbiter;
pub(crate) mod attachments;
pub(crate) mod balance;
pub(crate) mod bans;
#[cfg(test)]
mod command_bytes;
pub mod commands;
pub(crate) mod console_sessions;
pub(crate) mod deleted_topics;
pub(crate) mod forgotten_groups;
pub mod group_configs;
pub(crate) mod healing;
pub(crate) mod hosted;
pub mod image;
pub(crate) mod intents;
pub(crate) mod internal_topics;
pub(crate) mod levels;
pub mod machine;
pub(crate) mod migration;
pub mod moves;
mod node_settings;
pub mod node_states;
pub mod placement;
pub mod proposed;
mod racks;
mod reassign;
pub(crate) mod recoveries;
mod recovery_changes;
pub(crate) mod recovery_rules;
pub mod registration;
pub(crate) mod room;
#[cfg(test)]
mod scaling_tests;
mod stored_image;
pub(crate) mod takeover_rules;
pub mod takeovers;
mod temporary_reassignments;
pub mod topics;
pub(crate) mod voters;
