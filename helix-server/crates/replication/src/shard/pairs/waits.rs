//! Decides when a pair has waited long enough for its other replica to ask for the metadata's vote. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_raft::{GroupId, ReplicaId, Role, Status};

use crate::cluster::peer_rules::PeerSnapshot;
use crate::shard::timing::Timing;

/// The election timeouts for which a follower may lag that has just been sick.
const RELAPSE_TIMEOUTS: u64 = 4;

/// The pairs of a shard that wait, or may.
#[derive(Default)]
pub(crate) struct Waits {
    /// The pairs that wait for their other replica, each since this tick.
    stuck: BTreeMap<GroupId, u64>,
    /// Pairs that have been active since the last check.
    unchecked: BTreeSet<GroupId>,
    /// Damaged replicas that wait for the current votes.
    damaged: BTreeSet<GroupId>,
}

impl Waits {
    pub(crate) fn note_active(&mut self, groups: impl Iterator<Item = GroupId>) {
        self.unchecked.extend(groups);
    }

    pub(super) fn take_active(&mut self) -> Vec<GroupId> {
        Vec::from_iter(std::mem::take(&mut self.unchecked))
    }

    pub(super) fn note_damaged(&mut self, group: GroupId) {
        self.damaged.insert(group);
    }

    pub(super) fn take_damaged(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.damaged)
    }

    pub(super) fn stuck(&self) -> impl Iterator<Item = GroupId> {
        self.stuck.keys().copied()
    }

    /// From now on just these pairs wait, each with the ticks for which it should. Returns whether one is
    /// due.
    pub(super) fn set_stuck(&mut self, waiting: &[(GroupId, u64)], now_tick: u64) -> bool {
        let since = |group| self.stuck.get(&group).copied().unwrap_or(now_tick);
        self.stuck = waiting.iter().map(|&(group, _)| (group, since(group))).collect();
        waiting.iter().any(|&(group, patience_ticks)| self.is_due(group, patience_ticks, now_tick))
    }

    pub(super) fn is_due(&self, group: GroupId, patience_ticks: u64, now_tick: u64) -> bool {
        self.stuck.get(&group).is_some_and(|since| now_tick >= since + patience_ticks)
    }

    /// A pair asks for the vote. Its candidacy may hide the cause, so it stays due.
    pub(super) fn note_asked(&mut self, group: GroupId) {
        self.stuck.insert(group, 0);
    }

    /// Drops all checks of a replica that has left service.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.stuck.remove(&group);
        self.unchecked.remove(&group);
        self.damaged.remove(&group);
    }
}

/// For how many ticks the replica `me` should wait before it asks for the vote. `None` if its pair is well.
pub(super) fn patience_ticks(
    me: ReplicaId,
    group: GroupId,
    status: &Status,
    peers: &PeerSnapshot,
    timing: Timing,
) -> Option<u64> {
    let members = &status.membership;
    let max_lag_ticks = |follower| match peers.is_on_probation(group, follower) {
        true => timing.max_lag_ticks.min(RELAPSE_TIMEOUTS * timing.timeout_ticks),
        false => timing.max_lag_ticks,
    };
    let followers = || status.progress.iter().filter(|it| members.is_voter(it.replica));
    let is_served = status.quorum_contact && (status.leader_ready || status.role != Role::Leader);
    if followers().any(|it| u64::from(it.lagging_ticks) > max_lag_ticks(it.replica))
        || members.all_voters().into_iter().any(|it| it != me && peers.holds_up_pair(group, it))
    {
        Some(if peers.yields_to_partner(group) { timing.steady_ticks() } else { timing.timeout_ticks })
    } else {
        (!is_served || followers().any(|it| it.recovering)).then(|| timing.steady_ticks())
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ops::conditions::Fitness::{Fit, Recovered};
    use helix_raft::ReplicaProgress;

    use super::*;
    use crate::cluster::peer_rules::tests::{follower, leading, snapshot};

    const GROUP: GroupId = GroupId(9);

    #[test]
    fn a_pair_is_due_once_it_has_waited_without_a_break() {
        let (mut waits, waiting) = (Waits::default(), [(GROUP, 20)]);
        assert!(!waits.set_stuck(&waiting, 100));
        assert!(!waits.set_stuck(&[], 110));
        assert_eq!([115, 134, 135].map(|tick| waits.set_stuck(&waiting, tick)), [false, false, true]);
        waits.note_asked(GROUP);
        assert!(waits.is_due(GROUP, 100, 136));
        waits.forget(GROUP);
        assert!(!waits.is_due(GROUP, 0, 137));
    }

    #[test]
    fn a_partner_that_has_just_been_sick_may_lag_less() {
        let timing = Timing { now_tick: 0, timeout_ticks: 10, max_lag_ticks: 600 };
        let patience = |partner, progress| {
            patience_ticks(ReplicaId(1), GROUP, &leading(&[progress]), &snapshot(&[Fit, partner]), timing)
        };
        let lagging = |lagging_ticks| ReplicaProgress { lagging_ticks, ..follower(ReplicaId(2)) };
        assert_eq!([600, 601].map(|ticks| patience(Fit, lagging(ticks))), [None, Some(10)]);
        assert_eq!([40, 41].map(|ticks| patience(Recovered, lagging(ticks))), [None, Some(10)]);
        assert_eq!(patience(Fit, ReplicaProgress { recovering: true, ..lagging(0) }), Some(100));
    }
}
