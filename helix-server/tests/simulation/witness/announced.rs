//! Checks that a recovery loses only what its plan has announced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use helix_raft::GroupId;

use super::{Inner, Path, Place, Witness};

/// No client sends a batch with so many records.
const LEAST_GAP: u64 = 500_000;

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
    /// Whether every plan so far was made at a level with gaps and factors; `None` before the first.
    finishes_itself: Option<bool>,
    /// The offsets that takeovers have lost. Readers may have got beyond them, so no record may get them
    /// again.
    closed: BTreeMap<GroupId, Vec<Range<u64>>>,
    /// The committed entries without records that lead over such offsets.
    gaps: BTreeMap<GroupId, Vec<Range<u64>>>,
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

    pub(super) fn close(&mut self, group: GroupId, offsets: Range<u64>) {
        if self.finishes_itself == Some(true) && !self.is_bypassed {
            self.closed.entry(group).or_default().push(offsets);
        }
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

    pub(crate) fn note_plan(&self, finishes_itself: bool) {
        *self.inner.lock().announced.finishes_itself.get_or_insert(true) &= finishes_itself;
    }

    /// Whether a recovery has lost machines, and must restore the replicas.
    pub(crate) fn promises_replicas(&self) -> bool {
        let announced = &self.inner.lock().announced;
        announced.has_lost_machines && announced.finishes_itself == Some(true)
    }

    pub(crate) fn is_closed(&self, group: GroupId, offset: u64) -> bool {
        let announced = &self.inner.lock().announced;
        announced.closed.get(&group).is_some_and(|all| all.iter().any(|it| it.contains(&offset)))
    }

    /// The first offset from this one on that lies in no gap.
    pub(crate) fn after_gaps(&self, group: GroupId, offset: i64) -> i64 {
        let announced = &self.inner.lock().announced;
        let gaps = announced.gaps.get(&group).into_iter().flatten();
        gaps.fold(offset as u64, |offset, gap| if gap.contains(&offset) { gap.end } else { offset }) as i64
    }

    /// Events of the node's present process mean nothing from now on.
    pub(crate) fn ignore(&self, place: Place) {
        self.inner.lock().processes.remove(&place);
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
    /// Only a recovery may leave a gap.
    pub(super) fn note_entry(&mut self, group: GroupId, offsets: Range<u64>) {
        let is_recovered = self.announced.is_bypassed || self.announced.losses.contains_key(&group);
        if offsets.end - offsets.start >= LEAST_GAP && is_recovered {
            self.seen.reach(Path::GapLeft);
            self.announced.gaps.entry(group).or_default().push(offsets);
        }
    }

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
