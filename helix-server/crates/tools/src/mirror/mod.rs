//! The copier: a client of a source cluster and of Helix, without files of its own.
//!
//! `routes` gives each pair of leaders a `lane`, which copies what the `position` of each partition allows.
//! `topics` and `offsets` follow the rest. `survey` and `verify` compare the clusters. Errors are sentences for
//! the operator, because the copier treats them all alike: it asks both clusters again. `holdings` lists what
//! else a cluster holds, and `standby` decides whether that is followed. `guard` stops a standby whose source
//! has gone back in time.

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
