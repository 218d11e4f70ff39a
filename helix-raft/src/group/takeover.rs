//! Carries out a takeover, on the replica that continues the group and on all others.

use crate::group::state::Group;
use crate::peers::Context;
use crate::planted::planted;
use crate::takeover::{Takeover, is_takeover_between};
use crate::types::{HardState, Payload, Role};
use crate::votes::Election;

impl<P: Payload> Group<P> {
    /// Whether the log lacks a takeover that the term shows.
    pub(super) fn is_superseded(&self) -> bool {
        is_takeover_between(self.log.last().term, self.hard.term) && !planted("superseded-leads")
    }

    /// Returns whether this replica has yet to store the first entry of the takeover.
    pub(crate) fn follow_takeover(&mut self, cx: &Context, takeover: Takeover) -> bool {
        if self.hard.term < takeover.term {
            self.become_follower(cx, takeover.term, None);
        }
        let is_stored = self.log.term_at(self.log.stored()).is_some_and(|term| term >= takeover.term);
        if takeover.replica != cx.me() || is_stored || is_takeover_between(takeover.term, self.hard.term) {
            return false;
        }
        let is_busy = self.following.installing.is_some() || self.following.diverged;
        if self.role == Role::Follower && self.log.last().term < takeover.term && !is_busy {
            let first = HardState { term: takeover.term, vote: Some(cx.me()) };
            let has_begun = self.hard.covers(&first);
            // The log may have lost entries since the decision, and the operator has not accepted that.
            if self.recovering && (has_begun || !takeover.forced) {
                return false;
            }
            self.election = Election::Takeover { forced: takeover.forced };
            self.campaign_in(cx, if has_begun { self.hard.term.next() } else { takeover.term });
        }
        true
    }
}
