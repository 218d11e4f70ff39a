//! The work that a group hands to its driver, and its status.

use crate::group::state::Group;
use crate::peers::Context;
use crate::progress::ProgressState;
use crate::ready::{BallotCount, Ready, ReplicaProgress, RoleChange, Status};
use crate::types::{Payload, Role};

impl<P: Payload> Group<P> {
    /// Moves all pending work to an empty `ready`. Nothing is handed out twice. Without `tell_commits`,
    /// followers learn of commits with the next entries or at the next tick.
    pub(crate) fn take_ready(&mut self, cx: &Context, tell_commits: bool, ready: &mut Ready<P>) {
        if self.out.messages.is_empty() {
            // The group borrows the driver's list. One of its own would take memory while it is idle.
            self.out.messages = std::mem::take(&mut ready.messages);
        }
        self.take_committed(ready);
        self.check_leader_ready();
        self.advance_membership(cx);
        self.replicate(cx, tell_commits);
        self.advance_transfer(cx);
        ready.confirmed = self.advance_rounds(cx);
        if self.hard != self.hard_submitted {
            self.hard_submitted = self.hard;
            ready.hard_state = Some(self.hard);
        }
        self.take_writes(ready);
        ready.messages = std::mem::take(&mut self.out.messages);
        ready.reads = std::mem::take(&mut self.out.reads);
        ready.needs_snapshot = std::mem::take(&mut self.out.needs_snapshot);
        ready.leader_ready = std::mem::take(&mut self.out.leader_ready);
        ready.verified = std::mem::take(&mut self.out.verified);
        ready.membership = self.next_committed_membership().map(Box::new);
        ready.unclean_recovery = std::mem::take(&mut self.out.unclean_recovery);
        ready.diverged = self.out.diverged.take();
        let now = RoleChange { role: self.role, term: self.hard.term, leader: self.leader };
        if now != self.reported_role {
            self.reported_role = now;
            ready.role_changed = Some(now);
        }
    }

    fn take_committed(&mut self, ready: &mut Ready<P>) {
        if self.following.installing.is_some() {
            return;
        }
        self.log.take_committed(&mut ready.committed);
        ready.committed_to_read = self.log.next_committed_to_read();
    }

    fn take_writes(&mut self, ready: &mut Ready<P>) {
        ready.snapshot = self.following.snapshot.take();
        if self.following.installing.is_some() {
            return;
        }
        if let Some(required) = self.log.take_write(&mut ready.append) {
            ready.append_required = required;
        }
        ready.sync = self.log.next_sync();
    }

    pub(crate) fn status(&self, cx: &Context) -> Status {
        let leading = self.leading.as_ref();
        let progress = leading.map_or_else(Vec::new, |leading| {
            leading
                .progress()
                .filter(|(replica, _)| self.membership().contains(*replica))
                .map(|(replica, progress)| ReplicaProgress {
                    replica,
                    matched: progress.matched,
                    replicating: progress.state == ProgressState::Replicate,
                    lagging_ticks: progress.lag.lagging_ticks,
                    caught_up: progress.lag.caught_up,
                    heard: cx.hears(replica),
                    recovering: progress.recovering,
                })
                .collect()
        });
        Status {
            role: self.role,
            term: self.hard.term,
            leader: self.leader,
            commit: self.log.committed(),
            applied: self.log.applied(),
            start_index: self.log.start().index,
            last_index: self.log.last().index,
            stored_index: self.log.stored(),
            leader_ready: leading.is_some_and(|leading| leading.ready),
            quorum_contact: match self.role {
                Role::Leader => self.has_quorum_contact(cx),
                _ => self.has_live_leader(cx),
            },
            recovering: self.recovering,
            may_campaign: self.may_campaign(cx),
            ballots: BallotCount {
                answered: self.votes.len(),
                verified: self.votes.values().filter(|ballot| !ballot.recovering).count(),
            },
            transferring_to: self.transferring_to(),
            progress,
            membership: self.membership().clone(),
            committed_membership: self.committed_membership(),
        }
    }
}
