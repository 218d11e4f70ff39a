//! The assignors. Members and topics are numbers here. Pure.
//!
//! Balance comes first, then a replica in the member's rack, then that partitions stay where they are.

mod racks;
mod range;
pub(super) mod simple;
mod uniform;

use std::collections::BTreeSet;

use helix_platform::config::group::assignment::Assignor;

/// A set of racks, one bit each.
pub(super) type Racks = u64;

/// What an assignor gives to one member as a whole.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unit {
    /// Where it has replicas.
    pub(super) racks: Racks,
    /// Its member in the previous target.
    pub(super) owner: Option<usize>,
}

#[derive(Debug, Clone)]
pub(super) struct Topic {
    /// The classes that subscribe to it, at least one.
    pub(super) classes: BTreeSet<usize>,
    pub(super) partitions: Vec<Unit>,
}

#[derive(Debug, Clone)]
pub(super) struct Problem {
    /// The rack of each member, if it has one.
    pub(super) member_racks: Vec<Racks>,
    /// The members with the same subscription. Most groups have one class, however large they are.
    pub(super) classes: Vec<Vec<usize>>,
    pub(super) topics: Vec<Topic>,
}

/// The member for each partition of each topic.
pub(super) fn solve(assignor: Assignor, problem: &Problem) -> Vec<Vec<usize>> {
    match assignor {
        Assignor::Uniform => uniform::solve(problem),
        Assignor::Range => range::solve(problem),
    }
}

#[cfg(test)]
mod tests;
