//! The copier: a client of a source cluster and of Helix, without files of its own.
//!
//! `routes` gives each pair of leaders a `lane`, which copies what the `position` of each partition allows.
//! `topics` and `offsets` follow the rest. `survey` and `verify` compare the clusters. Errors are sentences for
//! the operator, because the copier treats them all alike: it asks both clusters again. `holdings` lists what
//! else a cluster holds, and `standby` decides whether that is followed. `guard` stops a standby whose source
//! has gone back in time.

pub(crate) mod access;
pub(crate) mod acls;
pub(crate) mod age;
pub(crate) mod cluster_settings;
mod compare;
mod cursor;
mod evidence;
pub(crate) mod expiry;
pub(crate) mod facts;
pub(crate) mod fuzzed;
pub(crate) mod gaps;
pub(crate) mod groups;
pub(crate) mod guard;
pub(crate) mod holdings;
pub(crate) mod lane;
mod link;
pub(crate) mod listing;
pub(crate) mod lookups;
pub(crate) mod marks;
pub(crate) mod offsets;
pub(crate) mod pins;
mod point;
pub(crate) mod position;
pub(crate) mod quotas;
pub(crate) mod report;
pub(crate) mod routes;
pub(crate) mod schemas;
pub(crate) mod settings;
pub(crate) mod shared;
pub(crate) mod site;
pub(crate) mod sizes;
pub(crate) mod standby;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod topics;
pub(crate) mod users;
pub(crate) mod verify;

pub(crate) use link::Side;
