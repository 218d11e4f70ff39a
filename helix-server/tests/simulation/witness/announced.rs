//! Checks that a recovery loses only what its plan has announced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use helix_raft::GroupId;

use super::{Inner, Path, Place, Witness};

#[derive(Default)]
pub(super) struct Announced {
    /// The offsets that the operator has agreed to lose.
    losses: BTreeMap<GroupId, Vec<Range<u64>>>,
    /// These groups have had no leader since the operator agreed to a loss.
    awaiting_leader: BTreeSet<GroupId>,
    /// Below this offset, each group's records were uploaded, or deleted before that.
    uploaded: BTreeMap<GroupId, u64>,
    /// The operator has used a command that announces nothing.
    is_bypassed: bool,
    /// A majority of any group may be gone.
    pub(super) has_lost_machines: bool,
}

impl Announced {
    /// Whether the next election may lose the entry with this first offset. A plan forces an election, and no
    /// takeover, if the node that has lost its copy can still vote.
    pub(super) fn lets_election_lose(&self, group: GroupId, offset: Option<u64>) -> bool {
        let is_announced = |offset| self.losses[&group].iter().any(|it| it.contains(&offset));
        self.awaiting_leader.contains(&group) && offset.is_none_or(is_announced)
    }

    pub(super) fn note_leader(&mut self, group: GroupId) {
        self.awaiting_leader.remove(&group);
    }
}

impl Witness {
    pub(crate) fn announce_loss(&self, group: GroupId, offsets: Vec<Range<u64>>) {
        let announced = &mut self.inner.lock().announced;
        if !offsets.is_empty() {
            announced.awaiting_leader.insert(group);
        }
        announced.losses.entry(group).or_default().extend(offsets);
    }

    pub(crate) fn note_upload(&self, group: GroupId, end: u64) {
        let inner = &mut *self.inner.lock();
        let known = inner.announced.uploaded.entry(group).or_default();
        *known = end.max(*known);
    }

    pub(crate) fn newest_group(&self) -> Option<GroupId> {
        self.inner.lock().replicas.keys().map(|(_, group)| *group).max()
    }

    pub(crate) fn bypass_plans(&self) {
        self.inner.lock().announced.is_bypassed = true;
    }

    pub(crate) fn note_lost_machines(&self) {
        self.inner.lock().announced.has_lost_machines = true;
    }
}

impl Inner {
    /// A forced replica lacks the committed entry with this first offset. Returns from which offset on clients
    /// may miss records because of that.
    pub(super) fn judge_loss(&mut self, place: Place, group: GroupId, offset: u64) -> u64 {
        let Announced { losses, uploaded, is_bypassed, .. } = &self.announced;
        let announced = losses.get(&group).map_or(&[][..], Vec::as_slice);
        let history_end = announced.iter().map(|it| it.start).min();
        let history_end = history_end.filter(|end| uploaded.get(&group).is_some_and(|it| it >= end));
        if announced.iter().any(|it| it.contains(&offset)) {
            self.seen.reach(Path::AnnouncedLoss);
        } else if *is_bypassed || self.deleted.contains(&group) {
            return offset;
        } else if let Some(end) = history_end.filter(|end| offset < *end) {
            return end;
        } else {
            let node = place + 1;
            self.report_violation(format!(
                "node {node}, group {group}: it loses offset {offset}, but the plans announced {announced:?}"
            ));
        }
        offset
    }
}
