//! Which partition may give suspects to each member. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use helix_raft::GroupId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A leader uses a turn for this long after it has asked. The coordinator reserves it for twice as long.
pub(crate) const TURN_TIME: Duration = Duration::from_secs(5);

/// The members whose turns a partition wants. It gives up all others.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Wish {
    pub(crate) kept: BTreeSet<String>,
    /// It gets one of these, so that other partitions get some too.
    pub(crate) candidates: Vec<String>,
}

impl Wish {
    pub(crate) fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.candidates.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Reservations(BTreeMap<String, (GroupId, Instant)>);

impl Reservations {
    pub(super) fn grant(&mut self, partition: GroupId, wish: Wish, now: Instant) -> Vec<String> {
        self.0.retain(|_, (holder, until)| *holder != partition && now < *until);
        let is_free = |member: &String| !self.0.contains_key(member);
        let granted = Vec::from_iter(
            wish.kept.into_iter().filter(is_free).chain(wish.candidates.into_iter().find(is_free)),
        );
        self.0.extend(granted.iter().map(|member| (member.clone(), (partition, now + 2 * TURN_TIME))));
        granted
    }
}
