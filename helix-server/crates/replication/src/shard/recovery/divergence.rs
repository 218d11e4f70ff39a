//! Decides whether a takeover may have dropped records that a replica still has. Pure.

use helix_raft::{Membership, ReplicaId, TAKEOVER_TERMS, Takeover, Term, is_takeover_between};

/// A replica that hears from a leader with a takeover between their terms.
pub(super) struct Returning<'a> {
    pub(super) me: ReplicaId,
    pub(super) members: &'a Membership,
    pub(super) is_recovering: bool,
    /// The term of its last entry.
    pub(super) last_term: Term,
}

impl Returning<'_> {
    /// Whether a takeover may have dropped its records. One that was not forced has every committed entry.
    /// The metadata knows only the `last_takeover`.
    pub(super) fn may_have_diverged(&self, leader_term: Term, last_takeover: Option<Takeover>) -> bool {
        let Self { me, members, is_recovering, last_term } = *self;
        let is_only_one = !is_takeover_between(Term(last_term.0 + TAKEOVER_TERMS), leader_term);
        let takeover = last_takeover.filter(|it| it.term > last_term);
        let is_harmless = takeover.is_some_and(|it| it.replica == me || (!it.forced && is_only_one));
        // The learner of a shrunk pair may have the last copy of earlier records.
        let has_voted = members.is_voter(me) || members.lone_voter().is_some();
        // A log that has outlived its primary directory has voted under another replica id.
        let is_adopted = is_recovering && !members.voters.is_empty() && !members.contains(me);
        is_takeover_between(last_term, leader_term) && (has_voted || is_adopted) && !is_harmless
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ReplicaId = ReplicaId(1);
    const OTHER: ReplicaId = ReplicaId(2);
    const LATER: Term = Term(5 + TAKEOVER_TERMS);
    const FORCED: Takeover = Takeover { term: LATER, replica: OTHER, forced: true };

    const fn returning(members: &Membership) -> Returning<'_> {
        Returning { me: ME, members, is_recovering: false, last_term: Term(5) }
    }

    #[test]
    fn a_voter_has_diverged_unless_the_only_takeover_is_known_to_be_harmless() {
        let members = Membership::of_voters(vec![ME, OTHER]);
        let (voter, clean) = (returning(&members), Takeover { forced: false, ..FORCED });
        assert!(voter.may_have_diverged(LATER, Some(FORCED)));
        assert!(voter.may_have_diverged(LATER, None));
        assert!(!voter.may_have_diverged(LATER, Some(clean)));
        assert!(!voter.may_have_diverged(LATER, Some(Takeover { replica: ME, ..FORCED })));
        assert!(!voter.may_have_diverged(Term(9), None));
        let second = Takeover { term: Term(LATER.0 + TAKEOVER_TERMS), ..clean };
        assert!(voter.may_have_diverged(second.term, Some(second)));
    }

    #[test]
    fn only_a_log_that_has_voted_can_have_records_of_its_own() {
        let others = Membership::of_voters(vec![OTHER, ReplicaId(3)]);
        let learning = Membership { learners: vec![ME], ..others.clone() };
        assert!(!returning(&learning).may_have_diverged(LATER, Some(FORCED)));
        let shrunk = Membership::of_voters(vec![ME, OTHER]).shrunk_to(OTHER);
        assert!(returning(&shrunk).may_have_diverged(LATER, Some(FORCED)));
        let adopted = Returning { is_recovering: true, ..returning(&others) };
        assert!(adopted.may_have_diverged(LATER, Some(FORCED)));
    }
}
