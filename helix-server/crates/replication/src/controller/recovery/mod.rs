//! Decides how groups without a majority continue (`rules`, `takeover_rules`), and records it.
//!
//! This file has what recoveries leave for the cluster to finish, from level 26 on: losses, missing replicas,
//! and the hold on retention.

mod changes;
pub mod rules;
pub mod takeover_rules;
pub mod takeovers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use helix_platform::ops::reports::losses::{Extent, Lost};
use helix_raft::{GroupId, planted};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A topic's id, and the number of one of its partitions.
pub type PartitionId = (Uuid, u32);

/// The metadata doesn't know `default.replication.factor`.
const USUAL_FACTOR: usize = 3;

/// Copies share each part until it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recoveries {
    pub(super) losses: Arc<BTreeMap<GroupId, Vec<Lost>>>,
    /// An offset that each large partition has reached, or the source of a mirror that is far behind. It tells
    /// of a partition that loses all its replicas, or its source.
    pub(super) reached: Arc<BTreeMap<GroupId, i64>>,
    /// The replication factors of partitions that a recovery has left with fewer replicas.
    pub(super) factors: Arc<BTreeMap<GroupId, u16>>,
    /// The partitions that follow `default.replication.factor`, in order. On a single node these may be all,
    /// and a set would be copied for each new topic.
    with_default: Arc<Vec<Range<u64>>>,
    /// Retention and compaction spare the user topics that were created before this group.
    pub(super) held_below: Option<GroupId>,
}

impl Recoveries {
    pub fn losses_of(&self, group: GroupId) -> &[Lost] {
        self.losses.get(&group).map_or(&[], Vec::as_slice)
    }

    pub fn groups_with_losses(&self) -> impl Iterator<Item = GroupId> {
        self.losses.keys().copied()
    }

    pub fn reached(&self, group: GroupId) -> i64 {
        self.reached.get(&group).copied().unwrap_or(0)
    }

    pub fn extent_of(&self, group: GroupId) -> Extent {
        Extent { end: self.reached(group), losses: self.losses_of(group).to_vec() }
    }

    /// The offset below which a partition takes no more records.
    pub fn continues_at(&self, group: GroupId) -> i64 {
        let gaps = self.losses_of(group).iter().filter(|it| !it.gap.is_empty() && !planted("offsets-repeat"));
        gaps.map(|it| it.gap.end).max().unwrap_or(0)
    }

    /// The number of replicas that a partition should have, if that may be more than it has.
    pub fn factor_of(&self, group: GroupId, default: usize) -> Option<usize> {
        let default = self.default_run(group).map(|_| default);
        self.factors.get(&group).map(|it| usize::from(*it)).max(default)
    }

    /// Whether any partition may lack replicas.
    pub fn has_factors(&self) -> bool {
        !self.factors.is_empty() || !self.with_default.is_empty()
    }

    pub const fn is_holding(&self) -> bool {
        self.held_below.is_some()
    }

    /// Whether the hold differs from an earlier one.
    pub fn has_other_hold(&self, before: &Self) -> bool {
        self.held_below != before.held_below
    }

    pub(super) const fn release(&mut self) {
        self.held_below = None;
    }

    /// An operator has chosen the number of its replicas. It keeps a lower one, in case that move is
    /// cancelled.
    pub(super) fn limit_factor(&mut self, group: GroupId, chosen: u16) {
        let Some(wanted) = self.factor_of(group, USUAL_FACTOR) else { return };
        self.forget_factor(group);
        Arc::make_mut(&mut self.factors).insert(group, chosen.min(wanted as u16));
    }

    fn forget_factor(&mut self, group: GroupId) {
        if self.factors.contains_key(&group) {
            Arc::make_mut(&mut self.factors).remove(&group);
        }
        if let Some(at) = self.default_run(group) {
            let runs = Arc::make_mut(&mut self.with_default);
            let rest = [runs[at].start..group.0, group.0 + 1..runs[at].end];
            runs.splice(at..=at, rest.into_iter().filter(|it| !it.is_empty()));
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.forget_factor(group);
        if self.reached.contains_key(&group) {
            Arc::make_mut(&mut self.reached).remove(&group);
        }
        if self.losses.contains_key(&group) {
            Arc::make_mut(&mut self.losses).remove(&group);
        }
    }

    /// The `new` partitions of a topic want as many replicas as its `first` one.
    pub(super) fn inherit_factor(&mut self, first: GroupId, new: Range<u64>) {
        if let Some(factor) = self.factors.get(&first).copied() {
            Arc::make_mut(&mut self.factors).extend(new.clone().map(|group| (GroupId(group), factor)));
        }
        if self.default_run(first).is_some() {
            self.follow_default(new);
        }
    }

    /// `new` are the groups that were allocated last.
    pub(super) fn follow_default(&mut self, new: Range<u64>) {
        let runs = Arc::make_mut(&mut self.with_default);
        match runs.last_mut().filter(|last| last.end == new.start) {
            Some(last) => last.end = new.end,
            None => runs.extend(Some(new).filter(|it| !it.is_empty())),
        }
    }

    fn default_run(&self, group: GroupId) -> Option<usize> {
        let at = self.with_default.partition_point(|run| run.end <= group.0);
        self.with_default.get(at).is_some_and(|run| run.contains(&group.0)).then_some(at)
    }
}
