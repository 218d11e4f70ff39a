//! The simulated clients: producers, readers, members of groups, and an administrator. Their requests enter
//! the node where those of real connections do after their frames were read.
//!
//! When they sleep, simulated time passes: the pauses of a real client between two attempts, and the delay of
//! the network.

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod call;
#[path = "../../support/copies.rs"]
mod copies;
pub(crate) mod damaged;
pub(crate) mod dir_mover;
mod fetch_session;
pub(crate) mod keyed;
pub(crate) mod ledger;
pub(crate) mod member;
pub(crate) mod message;
pub(crate) mod mirror;
mod mirror_offsets;
pub(crate) mod mover;
pub(crate) mod newcomers;
pub(crate) mod offsets;
pub(crate) mod orderly;
pub(crate) mod outputs;
pub(crate) mod producer;
pub(crate) mod reader;
pub(crate) mod schemas;
pub(crate) mod sessions;
pub(crate) mod share_member;
pub(crate) mod shares;
#[path = "../../support/sharing.rs"]
pub(crate) mod sharing;
mod stream;
#[path = "../../support/transactional.rs"]
pub(crate) mod transactional;
pub(crate) mod transactor;
