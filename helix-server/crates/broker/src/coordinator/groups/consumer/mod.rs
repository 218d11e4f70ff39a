//! The members of a group under the consumer protocol (KIP-848): the coordinator computes a [`target`] with
//! an assignor ([`assign`]), and each [`heartbeat`] moves one [`member`] towards it.
//!
//! [`members`] holds their state, which changes at once in memory. [`writes`] stores the changes as
//! [`records`], and responses wait for that. Members of the [`classic`] protocol can take part while a group
//! changes its protocol ([`migrate`]).

mod assign;
pub mod call;
mod classic;
mod commits;
mod describe;
pub(super) mod embedded;
mod heartbeat;
pub mod member;
pub(super) mod members;
mod migrate;
mod patterns;
pub(super) mod records;
mod route;
pub(super) mod state;
mod subscriptions;
mod target;
mod writes;
