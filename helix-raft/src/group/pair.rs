//! Pairs: groups of two voters that continue on one. `docs/internals/raft.md` has the rules.

use super::Group;
use crate::peers::Context;
use crate::planted;
use crate::types::{Durability, Payload, Role, Term};

impl<P: Payload> Group<P> {
    /// Whether every uncommitted entry must be synced before it counts. A lone voter elects itself after a
    /// power failure, also while the other one rejoins.
    pub(super) fn syncs_everything(&self) -> bool {
        let is_shrunk = || self.memberships.since(self.log.committed()).any(|it| it.lone_voter().is_some());
        self.required == Durability::Synced || (is_shrunk() && !planted("lone-commit-unsynced"))
    }

    /// Whether the pair has shrunk to this replica, whose synced log then has every committed entry.
    pub(super) fn is_alone(&self, cx: &Context) -> bool {
        self.membership().lone_voter() == Some(cx.me()) && !self.membership().is_joint()
    }

    pub(crate) fn set_damaged(&mut self, cx: &Context, alone_in: Term) {
        self.damage = Some(alone_in).filter(|_| !planted("damaged-lone-leads"));
        let must_wait = self.role == Role::Candidate && self.may_lack_lone_entries(cx);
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
