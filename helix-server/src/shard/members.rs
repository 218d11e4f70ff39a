//! Changes the members of groups to those that the metadata assigns. Each group's leader compares its
//! configuration with the metadata and changes it step by step: a new replica becomes a learner first, then a
//! voter in the place of the one that it replaces.
//!
//! No state is kept about a change in progress: the current leader derives each step from the configuration
//! in force.

use helix_raft::{ChangeError, GroupId, Membership, ReplicaId, Status};
use helix_wal::SpaceClass;
use tracing::{debug, info, warn};

use crate::shard::core::Shard;
use crate::shard::slots::Slot;

/// Ticks between two attempts to change the members of groups.
pub(super) const RECONCILE_TICKS: u64 = 4;
/// Groups of a shard that send their logs to new members at the same time. The limit leaves disk and network
/// capacity for clients.
const MAX_CATCHING_UP: usize = 8;
/// An upper bound for the size of a membership entry.
const ENTRY_BYTES: u64 = 4096;

/// The next step from a configuration to the assigned one.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// The configuration is as assigned.
    Done,
    /// The previous change is not complete.
    InProgress,
    /// Add new members as learners, which does not change any majority.
    AddLearners(Membership),
    /// Change one voter. The candidates are in order of preference; the first that the core accepts is taken.
    ChangeVoters(Vec<Membership>),
}

fn next_step(current: &Membership, desired: &[ReplicaId]) -> Step {
    if current.is_joint() {
        return Step::InProgress;
    }
    if current.learners.is_empty() && current.voters == desired {
        return Step::Done;
    }
    let missing: Vec<ReplicaId> = desired.iter().copied().filter(|r| !current.voters.contains(r)).collect();
    let mut with_learners = current.clone();
    with_learners.learners.retain(|learner| desired.contains(learner));
    let unknown = missing.iter().filter(|replica| !current.learners.contains(replica));
    with_learners.learners.extend(unknown);
    if with_learners != *current {
        return Step::AddLearners(with_learners);
    }
    let surplus: Vec<ReplicaId> =
        current.voters.iter().copied().filter(|voter| !desired.contains(voter)).collect();
    if missing.is_empty() {
        return Step::ChangeVoters(vec![Membership::of_voters(desired.to_vec())]);
    }
    // A new member takes the place of one that leaves, so the group keeps its size while a disk is replaced.
    let change = |(place, &new): (usize, &ReplicaId)| match surplus.get(place) {
        Some(&old) => current.replacing(old, new),
        None => {
            let mut grown = current.clone();
            grown.learners.retain(|learner| *learner != new);
            grown.voters.push(new);
            grown
        }
    };
    Step::ChangeVoters(missing.iter().enumerate().map(change).collect())
}

impl Shard {
    /// The metadata assigns these replicas to a group, or has recorded a takeover of it.
    pub(super) fn set_target_replicas(&mut self, group: GroupId, replicas: Vec<ReplicaId>) {
        let Some(slot) = self.replicas.slot_mut(group) else { return };
        slot.set_target_replicas(replicas);
        if matches!(slot, Slot::Open(_)) {
            self.reconfiguring.insert(group);
            self.follow_takeover(group);
        }
    }

    /// The groups whose members, as this replica knows them, are not those that the metadata assigns. Followers
    /// answer too: a group that is about to lose its majority may have no leader.
    pub(super) fn changing_members(&self, joining: ReplicaId) -> Vec<GroupId> {
        if self.context.image.load().broker_of_replica(self.context.me).is_none() {
            // This disk is waiting itself.
            return Vec::new();
        }
        let is_changing = |group: &GroupId, target: &[ReplicaId]| {
            // With one or two replicas the change may wait for an operator. Another blank disk loses nothing then:
            // the last sound replica continues when its disk is back.
            target.len() > 2
                && self
                    .raft
                    .status(*group)
                    .is_some_and(|status| !is_settled(&status.membership, target, joining))
        };
        let replicas = self.replicas.iter();
        replicas
            .filter(|(group, it)| is_changing(group, &it.target_replicas))
            .map(|(group, _)| group)
            .collect()
    }

    /// Takes the next step in every group that this node leads and whose members differ from those assigned.
    pub(super) fn reconcile_members(&mut self) {
        let mut catching_up = 0;
        for group in self.reconfiguring.clone() {
            self.guarded(group, |shard| {
                if !shard.reconcile_group(group, &mut catching_up) {
                    shard.reconfiguring.remove(&group);
                }
            });
        }
        self.context.metrics.groups_changing(self.reconfiguring_reported, self.reconfiguring.len());
        self.reconfiguring_reported = self.reconfiguring.len();
    }

    /// Returns whether the group needs another step.
    fn reconcile_group(&mut self, group: GroupId, catching_up: &mut usize) -> bool {
        if self.follow_takeover(group) {
            return true;
        }
        let Some(replica) = self.replicas.get(group).filter(|replica| replica.leads()) else {
            // The leader checks for itself.
            return false;
        };
        let Some(status) = self.raft.status(group) else { return false };
        match next_step(&status.membership, &replica.target_replicas) {
            Step::Done => return false,
            Step::InProgress => {}
            Step::AddLearners(target) => {
                if *catching_up < MAX_CATCHING_UP {
                    *catching_up += 1;
                    self.change_members(group, &target);
                }
            }
            Step::ChangeVoters(targets) => {
                *catching_up += usize::from(is_catching_up(&status));
                for target in targets {
                    if self.change_members(group, &target) {
                        break;
                    }
                }
            }
        }
        true
    }

    fn change_members(&mut self, group: GroupId, target: &Membership) -> bool {
        if self.context.wal.check_space(ENTRY_BYTES, SpaceClass::Critical).is_err() {
            return false;
        }
        match self.raft.change_membership(group, target) {
            Ok(index) => {
                let (voters, learners) = (&target.voters, &target.learners);
                info!(%group, %index, ?voters, ?learners, "changing the members of a group");
                true
            }
            Err(refused @ ChangeError::Invalid(_)) => {
                warn!(%group, %refused, ?target, "the metadata assigns members that the group cannot have");
                false
            }
            Err(refused) => {
                debug!(%group, %refused, "cannot change the members of a group now");
                false
            }
        }
    }
}

/// Whether a group has the members that the metadata assigns, apart from a new disk that is only joining.
fn is_settled(current: &Membership, target: &[ReplicaId], joining: ReplicaId) -> bool {
    let sorted = |replicas: &[ReplicaId]| {
        let mut replicas: Vec<_> = replicas.iter().copied().filter(|replica| *replica != joining).collect();
        replicas.sort_unstable();
        replicas
    };
    let only_joining = target.contains(&joining) && !current.voters.contains(&joining);
    let learners = sorted(&current.learners);
    !current.is_joint() && learners.is_empty() && (only_joining || sorted(&current.voters) == sorted(target))
}

/// Whether the leader is sending the log to a reachable learner.
fn is_catching_up(status: &Status) -> bool {
    let learners = &status.membership.learners;
    status.progress.iter().any(|progress| progress.heard && learners.contains(&progress.replica))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(numbers: &[u64]) -> Vec<ReplicaId> {
        numbers.iter().copied().map(ReplicaId).collect()
    }

    fn membership(voters: &[u64], learners: &[u64]) -> Membership {
        Membership { learners: ids(learners), ..Membership::of_voters(ids(voters)) }
    }

    /// The sequence of configurations, if every change succeeds at once and the last candidate is always
    /// taken.
    fn path(mut current: Membership, desired: &[u64]) -> Vec<Membership> {
        let mut seen = Vec::new();
        loop {
            assert!(seen.len() < 20, "the change does not end: {seen:?}");
            match next_step(&current, &ids(desired)) {
                Step::Done => return seen,
                Step::InProgress => current = current.leave_joint(),
                Step::AddLearners(target) => current = target,
                Step::ChangeVoters(mut targets) => {
                    let target = targets.pop().expect("there is always a candidate");
                    current = Membership { outgoing: current.voters.clone(), ..target };
                }
            }
            seen.push(current.clone());
        }
    }

    #[test]
    fn a_new_disk_takes_the_place_of_the_lost_one() {
        let seen = path(membership(&[1, 2, 3], &[]), &[1, 4, 3]);
        let joint = Membership { outgoing: ids(&[1, 2, 3]), ..membership(&[1, 4, 3], &[]) };
        assert_eq!(seen, [membership(&[1, 2, 3], &[4]), joint, membership(&[1, 4, 3], &[])]);
    }

    #[test]
    fn a_group_is_settled_when_it_has_its_members() {
        let settled = |current, target: &[u64]| is_settled(&current, &ids(target), ReplicaId(9));
        assert!(settled(membership(&[3, 1, 2], &[]), &[1, 2, 3]), "in any order");
        assert!(!settled(membership(&[1, 2, 3], &[]), &[1, 2, 4]), "a disk was replaced");
        assert!(!settled(membership(&[1, 2, 3], &[4]), &[1, 2, 4]));
        assert!(!settled(membership(&[], &[]), &[1, 2, 3]), "this replica has just been created");
        assert!(settled(membership(&[1, 2, 3], &[9]), &[1, 2, 9]), "it waits for the disk that asks");
        let joint = Membership { outgoing: ids(&[1, 2, 3]), ..membership(&[1, 2, 4], &[]) };
        assert!(!settled(joint, &[1, 2, 4]));
    }

    #[test]
    fn two_lost_disks_are_replaced_one_after_the_other() {
        let seen = path(membership(&[1, 2, 3], &[]), &[1, 4, 5]);
        assert_eq!(seen.first(), Some(&membership(&[1, 2, 3], &[4, 5])));
        assert_eq!(seen.last(), Some(&membership(&[1, 4, 5], &[])));
        for joint in seen.iter().filter(|seen| seen.is_joint()) {
            let gone = joint.outgoing.iter().filter(|voter| !joint.voters.contains(voter));
            assert_eq!(gone.count(), 1, "{joint:?}");
        }
    }

    #[test]
    fn a_learner_that_is_no_longer_assigned_is_removed() {
        let seen = path(membership(&[1, 2, 3], &[4]), &[1, 2, 5]);
        assert_eq!(seen.first(), Some(&membership(&[1, 2, 3], &[5])));
        assert_eq!(seen.last(), Some(&membership(&[1, 2, 5], &[])));
    }

    #[test]
    fn groups_grow_shrink_and_reorder_their_voters() {
        assert_eq!(path(membership(&[1], &[]), &[1, 2, 3]).last(), Some(&membership(&[1, 2, 3], &[])));
        assert_eq!(path(membership(&[1, 2, 3], &[]), &[2]).last(), Some(&membership(&[2], &[])));
        assert_eq!(path(membership(&[1, 2, 3], &[]), &[2, 1, 3]).last(), Some(&membership(&[2, 1, 3], &[])));
        assert_eq!(path(membership(&[1, 2, 3], &[]), &[1, 2, 3]), []);
    }
}
