//! The copier: a client of a source cluster and of Helix, without files of its own.
//!
//! In `records`, `routes` gives each pair of leaders a `lane`, which copies what the `position` of each
//! partition allows. `topics`, `groups` and `access` follow the rest, and `survey` compares the clusters.
//! `standby` decides whether all that a cluster holds is followed, and stops if the source has gone back in
//! time.
//!
//! Errors are sentences for the operator, because the copier treats them all alike: it asks both clusters
//! again.

pub(crate) mod access;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
pub(crate) mod groups;
mod link;
pub(crate) mod lookups;
pub(crate) mod records;
pub(crate) mod report;
pub(crate) mod shared;
pub(crate) mod site;
pub(crate) mod standby;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod topics;

pub(crate) use self::link::Side;
