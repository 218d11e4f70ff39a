//! Pairs: groups of two voters that continue on one. `docs/internals/raft.md` has the rules.

use super::Group;
use crate::peers::Context;
use crate::planted;
use crate::types::{Payload, ReplicaId, Role, Term};
use crate::votes::Election;

/// The arbiter may have to elect its own leader first.
const ARBITER_TIMEOUTS: u32 = 4;

impl<P: Payload> Group<P> {
    /// Whether the pair has shrunk to this replica, whose synced log then has every committed entry.
    pub(super) fn is_alone(&self, cx: &Context) -> bool {
        self.membership().lone_voter() == Some(cx.me()) && !self.membership().is_joint()
    }

    /// If a crash left the shrunk configuration only on a learner, no election might succeed any more.
    pub(super) fn is_shrinking_unsynced(&self, cx: &Context) -> bool {
        self.is_alone(cx)
            && self.log.synced() < self.memberships.current_index()
            && !planted("unsynced-shrink-sent")
    }

    /// Whether this replica certainly has everything that was committed without the arbiter.
    pub(crate) fn may_ask_arbiter(&self, cx: &Context) -> bool {
        let members = self.membership();
        let needs_me = |half: &[ReplicaId]| half.len() <= 2 && half.contains(&cx.me());
        let is_needed = needs_me(&members.voters) && (!members.is_joint() || needs_me(&members.outgoing));
        ((is_needed && self.may_campaign(cx)) || planted("learner-asks"))
            && (!self.recovering || planted("recovering-asks"))
            && !members.is_sole_voter(cx.me())
            && self.following.installing.is_none()
    }

    fn awaits_arbiter(&self) -> bool {
        self.role == Role::Candidate && self.election == Election::Arbitrated
    }

    pub(crate) fn ask_arbiter(&mut self, cx: &Context) -> Option<Term> {
        if !self.may_ask_arbiter(cx) {
            return None;
        }
        if planted("asks-before-voting") {
            return Some(self.hard.term.next());
        }
        if !self.awaits_arbiter() {
            self.campaign_alone(cx);
        }
        self.election_timer = Some(ARBITER_TIMEOUTS * cx.config.election_timeout_ticks);
        // From then on it acknowledges nothing to an earlier leader, such as its own removal.
        self.hard_persisted.covers(&self.hard).then_some(self.hard.term)
    }

    fn campaign_alone(&mut self, cx: &Context) {
        self.become_follower(cx, self.hard.term, None);
        self.election = Election::Arbitrated;
        self.campaign(cx);
    }

    pub(crate) fn on_arbiter_vote(&mut self, cx: &Context, term: Term) {
        if planted("asks-before-voting") && term == self.hard.term.next() {
            self.campaign_alone(cx);
        }
        let is_for_this_candidacy = term == self.hard.term || planted("old-vote-counts");
        if self.awaits_arbiter() && is_for_this_candidacy && self.may_ask_arbiter(cx) {
            self.become_leader(cx, true);
        }
    }

    pub(crate) fn set_damaged(&mut self, cx: &Context, alone_in: Term) {
        self.damage = (!planted("damaged-lone-leads")).then_some(alone_in);
        let must_wait = self.role == Role::Candidate
            && self.election != (Election::Takeover { forced: true })
            && self.may_lack_lone_entries(cx);
        if self.role == Role::Follower {
            self.update_election_timer(cx);
        } else if must_wait {
            self.become_follower(cx, self.hard.term, None);
        }
    }

    /// Whether a log that ends in `last_term` is older than what this replica may have committed alone, and
    /// then lost.
    pub(super) fn is_before_damage(&self, last_term: Term) -> bool {
        self.recovering && self.damage.is_some_and(|alone_in| last_term < alone_in)
    }

    pub(super) fn may_lack_lone_entries(&self, cx: &Context) -> bool {
        let was_alone = self.membership().lone_voter() == Some(cx.me());
        (self.recovering && self.damage.is_some() && was_alone) || self.is_before_damage(self.log.last().term)
    }
}
