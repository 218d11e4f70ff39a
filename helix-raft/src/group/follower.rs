//! The follower: appends the leader's entries, acknowledges them once they are stored, and installs
//! snapshots.

use crate::group::state::Group;
use crate::log::AppendOutcome;
use crate::memberships::Memberships;
use crate::message::{Append, AppendResponse, AppendResult, MessageBody, Snapshot};
use crate::peers::Context;
use crate::types::{Durability, Index, Payload, Position, ReplicaId, Role};

impl<P: Payload> Group<P> {
    /// Accepts `from` as the leader of this term. Returns `false` if this replica leads the term itself.
    fn accept_leader(&mut self, cx: &Context, from: ReplicaId) -> bool {
        if self.role == Role::Leader {
            return false;
        }
        if self.role != Role::Follower || self.leader != Some(from) {
            self.become_follower(cx, self.hard.term, Some(from));
        }
        self.leader_confirmed = true;
        self.deferred_pre_vote = None;
        self.election_timer = None;
        self.update_election_timer(cx);
        true
    }

    pub(super) fn on_append(&mut self, cx: &Context, from: ReplicaId, append: &Append<P>) {
        if !append.is_well_formed(self.hard.term) || !self.accept_leader(cx, from) {
            return;
        }
        self.following.seq = self.following.seq.max(append.seq);
        if self.following.installing.is_some() || self.following.diverged {
            return;
        }
        let prev = Position::new(append.prev_index, append.prev_term);
        match self.log.try_append(prev, &append.entries) {
            AppendOutcome::Mismatch(hint) => {
                let result = AppendResult::Mismatch {
                    prev_index: prev.index,
                    hint_index: hint.index,
                    hint_term: hint.term,
                };
                let response = AppendResponse { seq: append.seq, result, recovering: self.recovering };
                self.send(cx, from, MessageBody::AppendResponse(response));
            }
            AppendOutcome::Diverged(at) => self.diverge(at),
            AppendOutcome::Matched { truncated_from, added_from } => {
                self.update_memberships(cx, append, truncated_from, added_from);
                self.accept_entries(cx, from, append, added_from.is_none());
            }
        }
    }

    fn diverge(&mut self, at: Position) {
        self.following.diverged = true;
        self.recovering = true;
        self.out.diverged = Some(at);
    }

    fn update_memberships(
        &mut self,
        cx: &Context,
        append: &Append<P>,
        truncated_from: Option<Index>,
        added_from: Option<Index>,
    ) {
        let mut changed = truncated_from.is_some_and(|from| self.roll_back_memberships(from));
        if let Some(from) = added_from {
            let added = append.entries.partition_point(|entry| entry.index < from);
            changed |= self.add_memberships(&append.entries[added..]);
        }
        if changed {
            self.membership_changed(cx);
        }
    }

    /// The log matches the leader's through the end of `append`. Advances the commit index, and responds if
    /// all entries are stored or known. Otherwise the response follows once they are stored.
    fn accept_entries(&mut self, cx: &Context, from: ReplicaId, append: &Append<P>, nothing_new: bool) {
        let through = append.last_index();
        let following = &mut self.following;
        following.matched = following.matched.max(through);
        following.required = append.required;
        if append.verify_through.is_some() {
            following.verify_through = append.verify_through;
        }
        if append.required == Durability::Synced {
            self.log.require_sync(through);
        }
        self.log.commit_to(append.commit.min(self.following.matched));
        self.check_verified();
        if nothing_new || self.log.durable(append.required) >= through {
            self.send_append_response(cx, from);
        }
    }

    pub(super) fn on_heartbeat(&mut self, cx: &Context, from: ReplicaId, seq: u64, commit: Index) {
        if !self.accept_leader(cx, from) || self.following.diverged {
            return;
        }
        self.following.seq = self.following.seq.max(seq);
        self.log.commit_to(commit.min(self.following.matched));
        self.send_append_response(cx, from);
    }

    /// The log is stored further than `before`. Tells the leader, if its own log contains these entries.
    pub(super) fn report_stored(&mut self, cx: &Context, before: (Index, Index)) {
        let was_recovering = self.recovering;
        self.check_verified();
        let matched = self.following.matched;
        let advanced = before.0.min(matched) < self.log.stored().min(matched)
            || before.1.min(matched) < self.log.synced().min(matched)
            || was_recovering != self.recovering;
        let Some(leader) = self.leader.filter(|_| self.role == Role::Follower) else { return };
        // The entries are in the page cache and not synced yet: the response waits for the required
        // durability.
        let partial = self.following.required == Durability::Synced && before.1 == self.log.synced();
        if advanced && !partial {
            self.send_append_response(cx, leader);
        }
    }

    fn check_verified(&mut self) {
        let durable = self.log.durable(self.following.required).min(self.following.matched);
        let through = self.following.verify_through;
        if self.recovering && through.is_some_and(|through| durable >= through) {
            self.recovering = false;
            self.out.verified = true;
        }
    }

    fn send_append_response(&mut self, cx: &Context, leader: ReplicaId) {
        let matched = self.following.matched;
        let result = AppendResult::Matched {
            stored: self.log.stored().min(matched),
            synced: self.log.synced().min(matched),
            received: matched,
            commit: self.log.committed(),
        };
        let response = AppendResponse { seq: self.following.seq, result, recovering: self.recovering };
        self.send(cx, leader, MessageBody::AppendResponse(response));
    }

    pub(super) fn reject_old_term(&mut self, cx: &Context, leader: ReplicaId) {
        let response = AppendResponse { seq: 0, result: AppendResult::OldTerm, recovering: self.recovering };
        self.send(cx, leader, MessageBody::AppendResponse(response));
    }

    // -------------------------------------------------------------------------------------------------------
    // Snapshots

    pub(super) fn on_install_snapshot(&mut self, cx: &Context, from: ReplicaId, snapshot: Box<Snapshot<P>>) {
        if !self.accept_leader(cx, from) || self.following.installing.is_some() || self.following.diverged {
            return;
        }
        if self.log.is_committed_otherwise(Position::new(snapshot.index, snapshot.term)) {
            let term = self.log.term_at(snapshot.index).unwrap_or_default();
            return self.diverge(Position::new(snapshot.index, term));
        }
        if snapshot.index <= self.log.committed() || self.log.term_at(snapshot.index) == Some(snapshot.term) {
            // This replica has these entries already. The response tells the leader where to continue.
            self.following.matched = self.following.matched.max(snapshot.index);
            self.log.commit_to(snapshot.index);
            self.send_append_response(cx, from);
            return;
        }
        self.following.installing =
            Some((Position::new(snapshot.index, snapshot.term), snapshot.membership.clone()));
        self.following.snapshot = Some(snapshot);
    }

    pub(crate) fn snapshot_installed(&mut self, cx: &Context, snapshot: Position) {
        let Some((_, membership)) = self.following.installing.take_if(|installing| installing.0 == snapshot)
        else {
            return;
        };
        self.following.snapshot = None;
        self.log.restore(snapshot);
        self.memberships = Memberships::new(snapshot.index, membership, Vec::new());
        self.following.matched = snapshot.index;
        self.membership_changed(cx);
        if let Some(leader) = self.leader.filter(|_| self.role == Role::Follower) {
            self.send(cx, leader, MessageBody::InstallSnapshotResponse { index: snapshot.index });
        }
    }
}
