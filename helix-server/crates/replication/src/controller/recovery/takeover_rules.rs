//! Decides whether a replica may continue its group alone. Pure. `helix-raft/tests/takeover_model` shows why
//! each rule is needed.

use helix_platform::ids::NodeId;
use helix_raft::{Index, Membership, ReplicaId, TAKEOVER_TERMS, Takeover, Term, planted, quorum};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::controller::pairs::Vote;

/// Leader epochs are terms, and have 31 bits.
const LAST_TAKEOVER_TERM: u64 = i32::MAX as u64 - TAKEOVER_TERMS;

/// What a replica in service says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Its term.
    pub term: Term,
    /// The last entry of its log.
    pub last: (Term, Index),
    /// Its log may lack acknowledged entries.
    pub recovering: bool,
    /// It is a voter, and has missed no takeover that it knows of.
    pub may_campaign: bool,
    /// Its configuration.
    pub membership: Membership,
}

impl Standing {
    /// Whether the assigned disks are enough to elect this replica.
    pub fn is_electable(&self, assigned: &[ReplicaId]) -> bool {
        self.may_campaign && quorum::has_majority(&self.membership, |voter| assigned.contains(&voter))
    }

    /// Whether the replica's voters are the assigned disks.
    pub fn is_settled(&self, assigned: &[ReplicaId]) -> bool {
        let voters = &self.membership.voters;
        self.may_campaign
            && !self.membership.is_joint()
            && voters.len() == assigned.len()
            && self.is_electable(assigned)
    }

    /// Whether `me` has lost the other one of two voters, and certainly has every committed entry.
    pub fn survives(&self, me: ReplicaId, assigned: &[ReplicaId], last: Option<Takeover>) -> bool {
        let has_been_away = last.is_some_and(|last| self.last.0 < last.term);
        let Membership { voters, outgoing, .. } = &self.membership;
        // While one of two voters is exchanged, nothing is committed without the other.
        let is_needed = |half: &[ReplicaId]| half.len() <= 2 && half.contains(&me);
        let is_one_of_two =
            is_needed(voters) && if outgoing.is_empty() { voters.len() == 2 } else { is_needed(outgoing) };
        is_one_of_two
            && self.may_campaign
            && (!self.recovering || planted("recovering-takes-over"))
            && !has_been_away
            && !quorum::has_majority(&self.membership, |voter| assigned.contains(&voter))
    }
}

/// An assigned disk, and the standing of its replica if that has answered.
#[derive(Clone, Debug)]
pub struct Answer {
    pub node: NodeId,
    pub replica: ReplicaId,
    pub standing: Option<Standing>,
}

/// Why a replica does not take over.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TakeoverError {
    #[error(
        "the replica on node {0} has not answered, and may hold more: start that node with this release, with an \
         empty data directory if its disk is lost. If it has lost one of several, use helix.log.dirs.lost"
    )]
    NoAnswer(NodeId),
    #[error("the replica on node {0} holds more: run the command there")]
    HoldsLess(NodeId),
    #[error("the replica on node {0} is taking over: wait for it, and see that node's log if it takes long")]
    UnderWay(NodeId),
    #[error(
        "no running node has its records. If a volume is only not mounted, mount it. Otherwise name the topic with \
         --topic, which starts the partition again empty"
    )]
    Empty,
    #[error("it has used up its leader epochs: delete the topic and create it again")]
    NoTermLeft,
}

/// The term of a takeover, after all of these.
pub fn next_term(known: impl IntoIterator<Item = Term>) -> Result<Term, TakeoverError> {
    let term = known.into_iter().max().unwrap_or_default().0.saturating_add(TAKEOVER_TERMS);
    if term > LAST_TAKEOVER_TERM { Err(TakeoverError::NoTermLeft) } else { Ok(Term(term)) }
}

/// The first term after the last takeover that may have been forced. The metadata keeps only the newest one,
/// but each has added [`TAKEOVER_TERMS`].
pub(crate) fn last_possible_cut(newest: Takeover) -> Option<Term> {
    let earlier_takeovers = (newest.term.0 / TAKEOVER_TERMS).saturating_sub(1);
    match newest.forced {
        true => Some(newest.term),
        false => (earlier_takeovers > 0).then_some(Term(earlier_takeovers * TAKEOVER_TERMS)),
    }
}

/// Checks that a forced takeover by `me` loses only what no assigned disk has. Returns the terms of these disks.
pub fn check_forced(
    me: &Standing,
    answers: &[Answer],
    last: Option<Takeover>,
    may_be_empty: bool,
) -> Result<Vec<Term>, TakeoverError> {
    let assigned: Vec<ReplicaId> = answers.iter().map(|answer| answer.replica).collect();
    let mut terms = Vec::new();
    for Answer { node, replica, standing } in answers {
        let other = standing.as_ref().ok_or(TakeoverError::NoAnswer(*node))?;
        if last.is_some_and(|last| last.replica == *replica && other.last.0 < last.term && !other.recovering)
        {
            return Err(TakeoverError::UnderWay(*node));
        }
        if (other.last, other.is_electable(&assigned)) > (me.last, false) {
            return Err(TakeoverError::HoldsLess(*node));
        }
        // A lone voter elects itself, even if its learner has an entry that it has not synced.
        let members = &other.membership;
        if other.may_campaign && members.lone_voter() == Some(*replica) && !members.is_joint() {
            return Err(TakeoverError::UnderWay(*node));
        }
        terms.push(other.term);
    }
    if me.last.1 == Index::ZERO && !may_be_empty { Err(TakeoverError::Empty) } else { Ok(terms) }
}

/// Checks that no replica is about to continue with the metadata's vote.
pub fn check_vote_unused(vote: Option<Vote>, answers: &[Answer]) -> Result<(), TakeoverError> {
    let has_it = |it: &&Answer| {
        let able = it.standing.as_ref().filter(|it| it.may_campaign && !it.recovering);
        able.is_some_and(|able| {
            vote == Some(Vote { term: able.term, replica: it.replica }) && able.last.0 < able.term
        })
    };
    answers.iter().find(has_it).map_or(Ok(()), |it| Err(TakeoverError::UnderWay(it.node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ReplicaId = ReplicaId(1);
    const LOST: ReplicaId = ReplicaId(2);
    const BLANK: ReplicaId = ReplicaId(3);
    const ASSIGNED: &[ReplicaId] = &[ME, BLANK];

    fn voter(last_term: u64, last_index: u64) -> Standing {
        Standing {
            term: Term(last_term),
            last: (Term(last_term), Index(last_index)),
            recovering: false,
            may_campaign: true,
            membership: Membership::of_voters(vec![ME, LOST]),
        }
    }

    fn blank() -> Standing {
        Standing { may_campaign: false, membership: Membership::default(), ..voter(0, 0) }
    }

    fn by(replica: ReplicaId, term: u64) -> Option<Takeover> {
        Some(Takeover { term: Term(term), replica, forced: false })
    }

    #[test]
    fn only_a_sound_voter_of_the_newest_configuration_survives() {
        let sound = voter(3, 9);
        let with = |membership| Standing { membership, ..voter(3, 9) };
        assert!(sound.survives(ME, ASSIGNED, None) && sound.survives(ME, ASSIGNED, by(LOST, 3)));
        let exchange =
            Membership { outgoing: vec![ME, ReplicaId(4)], ..Membership::of_voters(vec![ME, LOST]) };
        assert!(with(exchange).survives(ME, &[ME, BLANK, ReplicaId(4)], None), "it is in both halves");
        assert!(!sound.survives(ME, &[ME, LOST], None), "the other disk is only down");
        assert!(!sound.survives(ME, ASSIGNED, by(LOST, 100_003)), "it has been away");
        for (uncertain, why) in [
            (Standing { recovering: true, ..voter(3, 9) }, "recovering"),
            (with(Membership { learners: vec![ME], ..Membership::of_voters(vec![LOST]) }), "a learner"),
            (with(Membership { outgoing: vec![LOST], ..Membership::of_voters(vec![LOST, ME]) }), "joint"),
            (with(Membership::of_voters(vec![ME, LOST, ReplicaId(4)])), "one of three"),
            (blank(), "blank"),
        ] {
            assert!(!uncertain.survives(ME, ASSIGNED, None), "{why}");
        }
    }

    #[test]
    fn force_is_for_the_best_log_once_every_disk_has_answered() {
        let check = |me: Standing, other: Option<Standing>, last, may_be_empty| {
            let own = Answer { node: NodeId(1), replica: ME, standing: Some(me.clone()) };
            let other = Answer { node: NodeId(2), replica: BLANK, standing: other };
            check_forced(&me, &[own, other], last, may_be_empty)
        };
        let electable = Standing { membership: Membership::of_voters(vec![BLANK]), ..voter(3, 9) };
        let lone = Standing { membership: Membership::default().shrunk_to(BLANK), ..voter(3, 8) };
        assert_eq!(check(voter(3, 9), Some(voter(2, 50)), None, false), Ok(vec![Term(3), Term(2)]));
        assert_eq!(check(blank(), Some(blank()), None, true), Ok(vec![Term(0), Term(0)]));
        for (refused, expected) in [
            (check(voter(3, 9), None, None, true), TakeoverError::NoAnswer(NodeId(2))),
            (check(blank(), Some(voter(1, 1)), None, true), TakeoverError::HoldsLess(NodeId(2))),
            (check(voter(3, 9), Some(electable), None, true), TakeoverError::HoldsLess(NodeId(2))),
            (check(voter(3, 9), Some(blank()), by(BLANK, 100_003), true), TakeoverError::UnderWay(NodeId(2))),
            (check(voter(3, 9), Some(lone), None, true), TakeoverError::UnderWay(NodeId(2))),
            (check(blank(), Some(blank()), None, false), TakeoverError::Empty),
        ] {
            assert_eq!(refused, Err(expected));
        }
    }

    #[test]
    fn an_automatic_takeover_hides_no_earlier_forced_one() {
        let cut = |term, forced| last_possible_cut(Takeover { term: Term(term), replica: ME, forced });
        assert_eq!(cut(100_007, true), Some(Term(100_007)));
        assert_eq!(cut(100_007, false), None);
        assert_eq!(cut(200_012, false), Some(Term(100_000)));
    }

    #[test]
    fn terms_of_takeovers_fit_into_leader_epochs() {
        assert_eq!(next_term([Term(7), Term(3)]), Ok(Term(100_007)));
        assert_eq!(next_term([Term(LAST_TAKEOVER_TERM)]), Err(TakeoverError::NoTermLeft));
    }
}
