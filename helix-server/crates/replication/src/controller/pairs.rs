//! The metadata's votes: which one of two replicas may continue a partition alone. From level 20 on. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_raft::{GroupId, ReplicaId, Term, planted};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::recovery::takeovers::NOBODY;

/// The replica may lead alone from this term on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    pub term: Term,
    pub replica: ReplicaId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteRequest {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: u32,
    pub(crate) vote: Vote,
    /// The term of the candidate's last entry.
    pub(crate) last_term: Term,
}

/// Copies share each part until it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arbiter {
    /// The last vote for each partition since its last takeover.
    votes: Arc<BTreeMap<GroupId, Vote>>,
    /// A forced recovery of the metadata may have lost later votes for these.
    suspended: Arc<BTreeSet<GroupId>>,
}

impl Vote {
    /// Whether a log shows what became of this vote. Otherwise it may lack what the winner has committed.
    pub(crate) fn admits(self, replica: ReplicaId, last_term: Term) -> bool {
        last_term >= self.term || replica == self.replica || planted("stale-replica-wins")
    }
}

impl Arbiter {
    pub fn vote_in(&self, group: GroupId) -> Option<Vote> {
        self.votes.get(&group).copied()
    }

    pub fn suspended(&self) -> &BTreeSet<GroupId> {
        &self.suspended
    }

    /// Whether no other replica can have used a vote that this log doesn't show.
    pub(crate) fn admits(&self, group: GroupId, replica: ReplicaId, last_term: Term) -> bool {
        !self.suspended.contains(&group) && self.vote_in(group).is_none_or(|it| it.admits(replica, last_term))
    }

    /// `last` is the partition's last vote or takeover.
    pub(super) fn decide(&mut self, group: GroupId, last: Option<Vote>, request: &VoteRequest) {
        let VoteRequest { vote, last_term, .. } = *request;
        let follows = |last: Vote| {
            (vote.term > last.term || planted("late-request-votes")) && last.admits(vote.replica, last_term)
        };
        if last.is_none_or(follows) && !self.suspended.contains(&group) {
            Arc::make_mut(&mut self.votes).insert(group, vote);
        }
    }

    pub(super) fn suspend(&mut self, groups: impl Iterator<Item = GroupId>) {
        Arc::make_mut(&mut self.suspended).extend(groups.chain(self.votes.keys().copied()));
    }

    /// Two voters have confirmed the leader of this term, so no lost vote is later.
    pub(super) fn resume(&mut self, group: GroupId, term: Term) {
        if Arc::make_mut(&mut self.suspended).remove(&group) {
            Arc::make_mut(&mut self.votes).insert(group, Vote { term, replica: NOBODY });
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        if self.votes.contains_key(&group) || self.suspended.contains(&group) {
            Arc::make_mut(&mut self.votes).remove(&group);
            Arc::make_mut(&mut self.suspended).remove(&group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn grants(arbiter: &mut Arbiter, replica: u64, term: u64, last_term: u64) -> bool {
        let vote = Vote { term: Term(term), replica: ReplicaId(replica) };
        let request = VoteRequest { topic_id: Uuid::nil(), partition: 0, vote, last_term: Term(last_term) };
        arbiter.decide(GROUP, arbiter.vote_in(GROUP), &request);
        arbiter.vote_in(GROUP) == Some(vote)
    }

    #[test]
    fn votes_rise_and_go_only_to_logs_that_show_the_last_one() {
        let arbiter = &mut Arbiter::default();
        assert!(grants(arbiter, 1, 2, 1));
        assert!(!grants(arbiter, 2, 9, 1), "it may lack entries of term 2");
        assert!(grants(arbiter, 1, 4, 1), "it knows that it has not used its vote");
        assert!(!grants(arbiter, 1, 3, 1), "a late request");
        assert!(grants(arbiter, 2, 5, 4));
    }

    #[test]
    fn after_a_forced_recovery_nobody_gets_a_vote_until_a_leader_is_confirmed() {
        let arbiter = &mut Arbiter::default();
        assert!(grants(arbiter, 1, 2, 1));
        arbiter.suspend([].into_iter());
        assert!(!grants(arbiter, 1, 9, 2));
        arbiter.resume(GROUP, Term(7));
        arbiter.resume(GROUP, Term(2));
        assert!(!grants(arbiter, 1, 9, 2));
        assert!(grants(arbiter, 2, 8, 7));
    }
}
