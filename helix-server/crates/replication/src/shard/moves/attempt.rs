//! A leader's attempt to give its group the members that the metadata assigns. Pure.

use helix_raft::{Index, Position, ReplicaId, Status, Term, planted};

use super::stage::Stage;

#[derive(Debug)]
pub(crate) struct Attempt {
    pub(super) stage: Stage,
    /// The end of the log when the replica got its current target replicas, or began to lead.
    aimed_after: Index,
    /// The last term of this replica's leadership in which the node's image has been current.
    confirmed_in: Term,
}

impl Attempt {
    pub(crate) const NEW: Self =
        Self { stage: Stage::Queued, aimed_after: Index::ZERO, confirmed_in: Term::ZERO };

    /// The target or the leader is new. Only an entry after `last_index` shows that this replica has led the
    /// group to the target: it may have been deposed long ago.
    pub(super) fn restart(&mut self, last_index: Index) {
        self.stage = Stage::Queued;
        self.aimed_after = last_index;
    }

    /// This node's image has been current at some moment of `term`.
    pub(super) const fn confirm(&mut self, term: Term) {
        self.confirmed_in = term;
    }

    /// Whether the image is as new as any on which an earlier leader has acted. An older one would undo a
    /// move.
    pub(super) fn is_confirmed(&self, term: Term) -> bool {
        self.confirmed_in == term || planted("old-image-steers")
    }

    /// The entry of this attempt with which the group's present members are committed.
    pub(super) fn arrival(&self, status: &Status) -> Option<Position> {
        let committed = &status.committed_membership;
        (committed.index > self.aimed_after && committed.membership == status.membership)
            .then(|| Position::new(committed.index, status.term))
    }
}

/// What a leader waits for while it can't change the voters. Members that are kept out count as silent.
pub(super) fn waiting_stage(
    status: &Status,
    is_kept_out: impl Fn(ReplicaId) -> bool,
    lacks_room: impl Fn(ReplicaId) -> bool,
) -> Stage {
    let silent = status.progress.iter().filter(|it| !it.heard || is_kept_out(it.replica));
    let silent = Vec::from_iter(silent.map(|progress| progress.replica));
    let mut learners = status.membership.learners.clone();
    learners.retain(|learner| !silent.contains(learner));
    let has_caught_up = |learner: &ReplicaId| {
        status.progress.iter().any(|it| it.replica == *learner && it.matched >= status.commit)
    };
    if learners.iter().all(has_caught_up) && !silent.is_empty() {
        Stage::Silent(silent)
    } else if let Some(full) = learners.iter().find(|it| lacks_room(**it)) {
        Stage::NoRoom(*full)
    } else {
        Stage::Copying(learners)
    }
}

/// How many whole copies of the log the `targets` that don't vote yet lack, together.
pub(super) fn copies_left(status: &Status, targets: &[ReplicaId]) -> f64 {
    let entries = status.last_index.0.saturating_sub(status.start_index.0).max(1);
    let lacks = |disk: &ReplicaId| {
        let progress = status.progress.iter().find(|progress| progress.replica == *disk);
        let behind = status.last_index.0.saturating_sub(progress.map_or(0, |progress| progress.matched.0));
        behind.min(entries) as f64 / entries as f64
    };
    targets.iter().filter(|disk| !status.membership.is_voter(**disk)).map(lacks).sum()
}

#[cfg(test)]
mod tests {
    use helix_raft::ReplicaProgress;

    use super::*;
    use crate::cluster::peer_rules::tests::{follower, leading};

    const VOTER: ReplicaId = ReplicaId(2);
    const LEARNER: ReplicaId = ReplicaId(3);

    /// A leader of ten entries, with a voter and a learner.
    fn copying(matched: u64, is_voter_heard: bool) -> Status {
        let mut status = leading(&[ReplicaProgress { heard: is_voter_heard, ..follower(VOTER) }]);
        status.membership.learners.push(LEARNER);
        status.progress.push(ReplicaProgress { matched: Index(matched), ..follower(LEARNER) });
        status
    }

    #[test]
    fn only_members_that_were_committed_in_this_attempt_have_arrived() {
        let (mut attempt, mut status) = (Attempt::NEW, leading(&[follower(VOTER)]));
        attempt.restart(Index(8));
        status.committed_membership.index = Index(8);
        assert_eq!(attempt.arrival(&status), None);
        status.committed_membership.index = Index(9);
        assert_eq!(attempt.arrival(&status), Some(Position::new(Index(9), status.term)));
        status.membership.learners.push(LEARNER);
        assert_eq!(attempt.arrival(&status), None);
    }

    #[test]
    fn a_confirmed_image_counts_for_one_term() {
        let mut attempt = Attempt::NEW;
        attempt.confirm(Term(3));
        assert_eq!([3, 4].map(|term| attempt.is_confirmed(Term(term))), [true, false]);
    }

    #[test]
    fn a_move_waits_for_silent_members_only_once_it_has_nothing_to_copy() {
        let stage = |status, lacks_room| waiting_stage(&status, |_| false, |_| lacks_room);
        assert_eq!(stage(copying(4, false), false), Stage::Copying(vec![LEARNER]));
        assert_eq!(stage(copying(4, true), true), Stage::NoRoom(LEARNER));
        assert_eq!(stage(copying(10, false), false), Stage::Silent(vec![VOTER]));
        assert_eq!(
            waiting_stage(&copying(4, true), |it| it == LEARNER, |_| false),
            Stage::Silent(vec![LEARNER])
        );
    }

    #[test]
    fn a_target_that_is_no_member_yet_lacks_a_whole_copy() {
        assert_eq!(copies_left(&copying(5, true), &[VOTER, LEARNER, ReplicaId(4)]), 1.5);
    }
}
