//! Elections with recovering replicas, whose logs may lack acknowledged entries.
//!
//! A majority of verified voters elects a leader as in any Raft. Without such a majority, an acknowledged
//! entry may be left on *any* voter, so only all voters together can tell which log is the most up-to-date.

use thiserror::Error;

use crate::quorum::{self, VoteResult};
use crate::types::{GroupId, Membership, ReplicaId};

/// A recovering replica waits this many election timeouts before it campaigns, so that verified replicas go
/// first.
pub(crate) const RECOVERING_TIMEOUTS: u32 = 3;

/// The votes that an election needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// A majority, all of them verified.
    Verified,
    /// Every voter of both configurations, recovering or not.
    EveryVoter,
    /// A majority, recovering or not, at the operator's risk.
    Forced,
    /// Only the candidate's own: it continues the group alone.
    Takeover { forced: bool },
    /// The candidate's own, and that of an arbiter outside the group.
    Arbitrated,
}

impl Election {
    /// Whether recovering replicas may vote too.
    pub(crate) const fn is_unclean(self) -> bool {
        !matches!(self, Election::Verified)
    }
}

/// The response of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    pub(crate) granted: bool,
    pub(crate) recovering: bool,
}

impl Ballot {
    /// A recovering replica that refuses a vote that it may grant has either refused an earlier request or
    /// campaigns itself. Neither decides this election.
    pub(crate) const fn counts_in(self, election: Election) -> bool {
        self.granted || !self.recovering || !election.is_unclean()
    }
}

/// The state of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElectionOutcome {
    /// Won; `clean` if a majority of verified voters has granted its vote.
    Won { clean: bool },
    /// Lost.
    Lost,
    /// Lost because too few voters are verified: the candidate must ask every voter.
    TooFewVerified,
    /// Undecided.
    Pending,
}

/// Counts the ballots of an election, including that of the candidate `me`.
pub(crate) fn tally(
    election: Election,
    membership: &Membership,
    me: ReplicaId,
    ballot: impl Fn(ReplicaId) -> Option<Ballot>,
) -> ElectionOutcome {
    let verified = quorum::vote_result(membership, |voter| {
        ballot(voter).map(|ballot| ballot.granted && !ballot.recovering)
    });
    let clean = verified == VoteResult::Won;
    match election {
        Election::Verified => match verified {
            VoteResult::Won => ElectionOutcome::Won { clean },
            VoteResult::Pending => ElectionOutcome::Pending,
            VoteResult::Lost if may_be_verified(membership, ballot) => ElectionOutcome::Lost,
            VoteResult::Lost => ElectionOutcome::TooFewVerified,
        },
        Election::EveryVoter => {
            let voters = membership.all_voters();
            let candidate_verified = ballot(me).is_some_and(|ballot| !ballot.recovering);
            let granted = |voter: &ReplicaId| ballot(*voter).is_some_and(|ballot| ballot.granted);
            if (clean && candidate_verified) || voters.iter().all(granted) {
                ElectionOutcome::Won { clean }
            } else if voters.iter().any(|voter| ballot(*voter).is_some_and(|ballot| !ballot.granted)) {
                ElectionOutcome::Lost
            } else {
                ElectionOutcome::Pending
            }
        }
        Election::Forced => {
            match quorum::vote_result(membership, |voter| ballot(voter).map(|ballot| ballot.granted)) {
                VoteResult::Won => ElectionOutcome::Won { clean },
                VoteResult::Lost => ElectionOutcome::Lost,
                VoteResult::Pending => ElectionOutcome::Pending,
            }
        }
        Election::Arbitrated => ElectionOutcome::Pending,
        Election::Takeover { forced } => match ballot(me) {
            Some(_) => ElectionOutcome::Won { clean: !forced },
            None => ElectionOutcome::Pending,
        },
    }
}

/// Whether a winner without a verified majority may lack committed entries. It does not if the other voters are
/// too few to have committed one by themselves: of two voters, one verified one is enough.
pub(crate) fn may_lack_entries(
    election: Election,
    membership: &Membership,
    ballot: impl Fn(ReplicaId) -> Option<Ballot>,
) -> bool {
    let vouches = |voter| ballot(voter).is_some_and(|ballot| ballot.granted && !ballot.recovering);
    matches!(election, Election::Takeover { .. })
        || membership.is_joint()
        || quorum::has_majority(membership, |voter| !vouches(voter))
}

/// Whether a majority may still turn out to be verified.
fn may_be_verified(membership: &Membership, ballot: impl Fn(ReplicaId) -> Option<Ballot>) -> bool {
    quorum::has_majority(membership, |voter| ballot(voter).is_none_or(|ballot| !ballot.recovering))
}

/// Why an election is not forced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ForceRecoverError {
    /// There is no such group on this replica.
    #[error("group {0} is not on this replica; force the recovery on one of its replicas")]
    UnknownGroup(GroupId),
    /// Only a voter can lead.
    #[error("{0} is not a voter of the group; force the recovery on a voter")]
    NotAVoter(ReplicaId),
    /// There is nothing to recover from, unless that leader waits for a majority of verified voters.
    #[error("the group is led by {leader}; if it does not become ready, force the recovery there")]
    HasLeader {
        /// The leader.
        leader: ReplicaId,
    },
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ME: ReplicaId = ReplicaId(1);
    const YES: Option<Ballot> = Some(Ballot { granted: true, recovering: false });
    const NO: Option<Ballot> = Some(Ballot { granted: false, recovering: false });
    const SUSPECT_YES: Option<Ballot> = Some(Ballot { granted: true, recovering: true });
    const SUSPECT_NO: Option<Ballot> = Some(Ballot { granted: false, recovering: true });

    fn count(election: Election, ballots: &[Option<Ballot>]) -> ElectionOutcome {
        let voters = (1..=ballots.len() as u64).map(ReplicaId).collect();
        let ballot = |voter: ReplicaId| ballots[voter.get() as usize - 1];
        tally(election, &Membership::of_voters(voters), ME, ballot)
    }

    #[test]
    fn a_majority_of_verified_voters_elects() {
        let count = |ballots: &[Option<Ballot>]| count(Election::Verified, ballots);
        assert_eq!(count(&[YES, YES, None]), ElectionOutcome::Won { clean: true });
        assert_eq!(count(&[YES, SUSPECT_NO, None]), ElectionOutcome::Pending);
        assert_eq!(count(&[YES, SUSPECT_NO, SUSPECT_NO]), ElectionOutcome::TooFewVerified);
        assert_eq!(count(&[YES, SUSPECT_NO, NO]), ElectionOutcome::Lost);
        assert_eq!(count(&[YES, NO, NO]), ElectionOutcome::Lost);
    }

    #[test]
    fn without_a_verified_majority_every_voter_is_needed() {
        let every = |ballots: &[Option<Ballot>]| count(Election::EveryVoter, ballots);
        assert_eq!(every(&[YES, SUSPECT_YES, None]), ElectionOutcome::Pending);
        assert_eq!(every(&[YES, SUSPECT_YES, SUSPECT_YES]), ElectionOutcome::Won { clean: false });
        assert_eq!(every(&[SUSPECT_YES, SUSPECT_YES, SUSPECT_YES]), ElectionOutcome::Won { clean: false });
        assert_eq!(every(&[SUSPECT_YES, YES, NO]), ElectionOutcome::Lost);
        assert_eq!(
            every(&[YES, YES, None]),
            ElectionOutcome::Won { clean: true },
            "a majority was verified after all"
        );
        assert_eq!(every(&[SUSPECT_YES, YES, YES]), ElectionOutcome::Won { clean: true });
        assert_eq!(
            every(&[SUSPECT_YES, YES, YES, YES, None]),
            ElectionOutcome::Pending,
            "the candidate itself is recovering"
        );
    }

    #[test]
    fn a_forced_election_needs_a_plain_majority() {
        let forced = |ballots: &[Option<Ballot>]| count(Election::Forced, ballots);
        assert_eq!(forced(&[SUSPECT_YES, None, None]), ElectionOutcome::Pending);
        assert_eq!(forced(&[SUSPECT_YES, SUSPECT_YES, None]), ElectionOutcome::Won { clean: false });
        assert_eq!(forced(&[SUSPECT_YES, NO, NO]), ElectionOutcome::Lost);
    }

    fn ballots() -> impl Strategy<Value = Vec<Option<Ballot>>> {
        let ballot =
            (any::<bool>(), any::<bool>()).prop_map(|(granted, recovering)| Ballot { granted, recovering });
        prop::collection::vec(prop::option::of(ballot), 6)
    }

    proptest! {
        /// Two elections won without force have a verified voter in common in each half, or one of them has
        /// all votes.
        #[test]
        fn an_unforced_victory_needs_a_verified_majority_or_all_votes(
            ballots in ballots(),
            unclean in any::<bool>(),
            split in 1usize..6,
        ) {
            let all: Vec<ReplicaId> = (0..6).map(ReplicaId).collect();
            let membership = Membership {
                voters: all[..split].to_vec(),
                outgoing: all[split.min(3)..].to_vec(),
                learners: Vec::new(),
            };
            let election = if unclean { Election::EveryVoter } else { Election::Verified };
            let ballot = |voter: ReplicaId| ballots[voter.get() as usize];
            if let ElectionOutcome::Won { clean } = tally(election, &membership, ME, ballot) {
                let verified = |voter: &&ReplicaId| ballot(**voter) == YES;
                let majority = [&membership.voters, &membership.outgoing]
                    .into_iter()
                    .all(|half| 2 * half.iter().filter(verified).count() > half.len());
                let granted = |voter: &ReplicaId| matches!(ballot(*voter), YES | SUSPECT_YES);
                prop_assert_eq!(clean, majority);
                prop_assert!(majority || all.iter().all(granted));
            }
        }
    }
}
