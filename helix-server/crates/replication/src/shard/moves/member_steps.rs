//! Finds the next step from a group's members to those that it should have. Pure.
//!
//! A new replica becomes a learner first, and then a voter in the place of one that leaves.

use helix_raft::{Membership, ReplicaId, planted, quorum};

/// The next step from a configuration to the target.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The configuration is the target.
    Done,
    /// The previous change is not complete.
    InProgress,
    /// Change the learners, which does not change any majority.
    SetLearners(Membership),
    /// Change voters. The candidates are in order of preference; the first that the core accepts is taken.
    /// There are none if each would give up a live majority.
    ChangeVoters(Vec<Membership>),
}

pub(super) fn next_step(
    current: &Membership,
    target: &Membership,
    is_live: impl Fn(ReplicaId) -> bool,
) -> Step {
    if current.is_joint() {
        return Step::InProgress;
    }
    if current == target {
        return Step::Done;
    }
    let with_voters = |voters: Vec<ReplicaId>| {
        let learners = target.members().into_iter().filter(|member| !voters.contains(member)).collect();
        Membership { learners, ..Membership::of_voters(voters) }
    };
    let with_learners = with_voters(current.voters.clone());
    if with_learners != *current {
        return Step::SetLearners(with_learners);
    }
    let mut surplus: Vec<ReplicaId> = current.voters.clone();
    surplus.retain(|voter| !target.voters.contains(voter));
    let first_to_leave = surplus.into_iter().min_by_key(|voter| is_live(*voter));
    // While some new members lag, the others need not wait. Each takes a place, so the group keeps its size.
    let with_one = |&new: &ReplicaId| match (current.lone_voter(), first_to_leave) {
        (Some(lone), _) => with_voters(vec![lone, new]),
        (None, Some(old)) => with_voters(current.replacing(old, new).voters),
        (None, None) => with_voters(current.voters.iter().copied().chain([new]).collect()),
    };
    let missing = target.voters.iter().filter(|voter| !current.voters.contains(voter));
    // Two voters need both, so a single one waits until it can get more.
    let is_worse = |next: &Membership| next.voters.len() == 2 && current.voters.len() == 1;
    let mut candidates: Vec<Membership> = missing.map(with_one).filter(|next| !is_worse(next)).collect();
    candidates.insert(0, target.clone());
    candidates.retain(|next| quorum::has_majority(next, &is_live) || planted("step-to-dead-voters"));
    Step::ChangeVoters(candidates)
}

/// The step of a pair that has shrunk during a move. Its `former` replica has most of the log, so it rejoins
/// unless the new ones catch up first.
pub(super) fn next_step_keeping(
    former: ReplicaId,
    current: &Membership,
    mut target: Membership,
    is_live: impl Fn(ReplicaId) -> bool,
) -> Step {
    target.learners.push(former);
    let mut step = next_step(current, &target, &is_live);
    if let (Step::ChangeVoters(candidates), Some(lone)) = (&mut step, current.lone_voter())
        && is_live(former)
    {
        let learners = current.learners.iter().copied().filter(|it| *it != former).collect();
        candidates.push(Membership { learners, ..Membership::of_voters(vec![lone, former]) });
    }
    step
}

/// Whether a group has the voters that the metadata assigns, apart from a new disk that is only joining.
pub(super) fn is_settled(current: &Membership, target: &[ReplicaId], joining: ReplicaId) -> bool {
    let sorted = |replicas: &[ReplicaId]| {
        let mut replicas: Vec<_> = replicas.iter().copied().filter(|replica| *replica != joining).collect();
        replicas.sort_unstable();
        replicas
    };
    let only_joining = target.contains(&joining) && !current.voters.contains(&joining);
    let learners = sorted(&current.learners);
    !current.is_joint() && learners.is_empty() && (only_joining || sorted(&current.voters) == sorted(target))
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
            match next_step(&current, &membership(desired, &[]), |_| true) {
                Step::Done => return seen,
                Step::InProgress => current = current.leave_joint(),
                Step::SetLearners(target) => current = target,
                Step::ChangeVoters(mut targets) => {
                    let target = targets.pop().expect("there is always a candidate");
                    // Another order alone needs no joint configuration.
                    let is_same = target.voters.len() == current.voters.len()
                        && target.voters.iter().all(|voter| current.voters.contains(voter));
                    current =
                        Membership { outgoing: if is_same { Vec::new() } else { current.voters }, ..target };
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

    #[test]
    fn no_step_gives_up_a_live_majority() {
        let step = |current: &Membership, target: &[u64], dead: &[u64]| match next_step(
            current,
            &membership(target, &[]),
            |replica| !dead.contains(&replica.0),
        ) {
            Step::ChangeVoters(candidates) => {
                candidates.into_iter().map(|next| next.voters).collect::<Vec<_>>()
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(step(&membership(&[1, 2, 3, 4, 5], &[]), &[1, 2, 3], &[2, 3]), Vec::<Vec<_>>::new());
        // The dead voter leaves first, and only for the live learner.
        let moving = membership(&[1, 2, 3], &[4, 5]);
        assert_eq!(step(&moving, &[1, 4, 5], &[3, 5]), [ids(&[1, 4, 5]), ids(&[1, 2, 4]), ids(&[1, 2, 5])]);
        assert_eq!(step(&moving, &[1, 4, 5], &[4, 5]), [ids(&[1, 4, 3]), ids(&[1, 5, 3])]);
    }

    #[test]
    fn a_voter_can_stay_as_a_learner() {
        let (current, target) = (membership(&[1, 2, 3], &[4, 5]), membership(&[2, 3, 4], &[1, 5]));
        let Step::ChangeVoters(candidates) = next_step(&current, &target, |_| true) else { panic!() };
        assert_eq!(candidates, [target, membership(&[4, 2, 3], &[1, 5])]);
    }

    #[test]
    fn a_lone_voter_takes_whichever_replica_catches_up_first() {
        let (current, target) = (membership(&[1, 1], &[3, 2]), membership(&[1, 3], &[]));
        let offers = |dead, next| {
            let step = next_step_keeping(ReplicaId(2), &current, target.clone(), |it| it.0 != dead);
            matches!(step, Step::ChangeVoters(candidates) if candidates.contains(next))
        };
        let (back, forward) = (&membership(&[1, 2], &[3]), &membership(&[1, 3], &[2]));
        assert_eq!([0, 2, 3].map(|dead| offers(dead, back)), [true, false, true]);
        assert_eq!([0, 2, 3].map(|dead| offers(dead, forward)), [true, true, false]);
    }
}
