//! The events that reach a group: messages, ticks, reports from the driver, and changes of other nodes.

use crate::group::state::Group;
use crate::message::{Message, MessageBody};
use crate::peers::Context;
use crate::planted::planted;
use crate::types::{Durability, HardState, Incarnation, Index, Payload, Position, ReplicaId, Role};
use crate::votes::Ballot;

impl<P: Payload> Group<P> {
    pub(crate) fn tick(&mut self, cx: &Context) {
        if self.leading.is_some() {
            self.tick_leader(cx);
        } else {
            self.tick_election(cx);
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Messages

    pub(crate) fn step(&mut self, cx: &Context, message: Message<P>) {
        if let Some(leading) = &mut self.leading {
            leading.observe_incarnation(message.from, message.from_incarnation);
        }
        match &message.body {
            // The sender does not know that it was removed. If it has just become a voter instead, it can win
            // without this vote.
            MessageBody::Vote { .. }
                if !self.membership().is_voter(message.from) && self.has_live_leader(cx) => {}
            MessageBody::PreVote { .. } => self.on_pre_vote(cx, message),
            MessageBody::PreVoteResponse { granted: true, .. } => self.on_pre_vote_granted(cx, &message),
            _ if message.term < self.hard.term && !planted("append-of-an-old-term") => {
                self.on_old_term(cx, &message);
            }
            _ => {
                let refused = matches!(message.body, MessageBody::PreVoteResponse { .. });
                if message.term > self.hard.term {
                    let was_asking = self.role == Role::PreCandidate;
                    self.on_new_term(cx, &message);
                    if refused {
                        // Only the candidate's term was old: it asks again in the new term.
                        if was_asking && self.may_campaign(cx) {
                            self.pre_campaign_for(cx, self.election);
                        }
                        return;
                    }
                }
                self.step_in_term(cx, message);
            }
        }
    }

    fn on_new_term(&mut self, cx: &Context, message: &Message<P>) {
        let from_leader = matches!(
            message.body,
            MessageBody::Append(_)
                | MessageBody::Heartbeat { .. }
                | MessageBody::InstallSnapshot { .. }
                | MessageBody::TimeoutNow
        );
        self.become_follower(cx, message.term, from_leader.then_some(message.from));
    }

    fn on_old_term(&mut self, cx: &Context, message: &Message<P>) {
        match message.body {
            // A pre-vote updates no term, and the candidate must learn that too few voters are verified.
            MessageBody::PreVoteResponse { granted: false, recovering: true }
                if !self.election.is_unclean() =>
            {
                self.on_ballot(
                    cx,
                    Role::PreCandidate,
                    message.from,
                    Ballot { granted: false, recovering: true },
                );
            }
            MessageBody::Vote { .. } => {
                let recovering = self.recovering;
                self.send(cx, message.from, MessageBody::VoteResponse { granted: false, recovering });
            }
            MessageBody::Append(_) | MessageBody::Heartbeat { .. } | MessageBody::InstallSnapshot { .. } => {
                self.reject_old_term(cx, message.from);
            }
            _ => {}
        }
    }

    fn step_in_term(&mut self, cx: &Context, message: Message<P>) {
        let from = message.from;
        match message.body {
            MessageBody::Vote { last_index, last_term, unclean } => {
                self.on_vote(cx, from, Position::new(last_index, last_term), unclean);
            }
            MessageBody::VoteResponse { granted, recovering } => {
                self.on_ballot(cx, Role::Candidate, from, Ballot { granted, recovering });
            }
            MessageBody::PreVoteResponse { granted, recovering } => {
                self.on_ballot(cx, Role::PreCandidate, from, Ballot { granted, recovering });
            }
            MessageBody::Append(append) => self.on_append(cx, from, &append),
            MessageBody::Heartbeat { seq, commit } => self.on_heartbeat(cx, from, seq, commit),
            MessageBody::InstallSnapshot { snapshot } => self.on_install_snapshot(cx, from, snapshot),
            MessageBody::TimeoutNow => self.on_timeout_now(cx, from),
            MessageBody::AppendResponse(response) => self.on_append_response(from, &response),
            MessageBody::InstallSnapshotResponse { index } => self.on_install_snapshot_response(from, index),
            MessageBody::PreVote { .. } => {}
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Reports from the driver

    pub(crate) fn hard_state_persisted(&mut self, cx: &Context, persisted: HardState) {
        if !persisted.covers(&self.hard_persisted) {
            return;
        }
        self.hard_persisted = persisted;
        while self.held_messages.front().is_some_and(|held| persisted.covers(&held.0)) {
            let Some((depends_on, message)) = self.held_messages.pop_front() else { break };
            // Messages of an earlier term are of no use.
            if depends_on.term == self.hard.term {
                self.out.messages.push(message);
            }
        }
        if self.role == Role::Candidate && persisted.covers(&self.hard) {
            self.on_ballot(cx, Role::Candidate, cx.me(), self.own_ballot());
        }
    }

    pub(crate) fn appended(&mut self, cx: &Context, position: Position, durability: Durability) {
        let before = (self.log.stored(), self.log.synced());
        self.log.mark_stored(position, durability);
        if (self.log.stored(), self.log.synced()) == before {
            return;
        }
        if self.leading.is_some() {
            self.check_own_log_verified();
            self.try_commit();
        } else {
            self.report_stored(cx, before);
        }
    }

    pub(crate) fn append_failed(&mut self, cx: &Context) {
        if self.log.discard_unstored().is_some_and(|cut| self.roll_back_memberships(cut)) {
            self.membership_version += 1;
            self.update_election_timer(cx);
        }
        self.following.matched = self.following.matched.min(self.log.last().index);
        // A candidate has claimed entries that it no longer has, so it must not win with them.
        if self.role != Role::Follower {
            self.become_follower(cx, self.hard.term, None);
        }
    }

    pub(crate) fn committed_read(&mut self, through: Index) {
        self.log.committed_read(through);
        if let Some(start) = self.pending_log_start.take() {
            self.log_start_moved(start);
        }
    }

    /// A driver that reads committed entries in parts may have applied more than it has reported. In that
    /// case the new start waits for the report.
    pub(crate) fn log_start_moved(&mut self, start: Position) {
        if self.log.move_start(start) {
            self.memberships.move_start(start.index);
        } else if start.index > self.log.applied() {
            self.pending_log_start = Some(start);
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Other nodes

    /// The node of `replica` is heard from again, or no longer.
    pub(crate) fn heard_changed(&mut self, cx: &Context, replica: ReplicaId) {
        if let Some(leading) = &mut self.leading {
            if cx.hears(replica) {
                self.send_heartbeat(cx, replica);
            } else {
                leading.mark_disconnected(replica);
            }
            return;
        }
        if self.leader == Some(replica) || (self.leader.is_none() && !cx.hears(replica)) {
            self.suspect_leader(cx);
        }
    }

    /// The node of some replica responds again, or no longer.
    pub(crate) fn round_trip_changed(&mut self, cx: &Context) {
        self.check_quorum_contact(cx);
    }

    /// The process of `replica` has restarted: it no longer leads, and messages in flight to it are lost.
    pub(crate) fn on_peer_restarted(&mut self, cx: &Context, replica: ReplicaId, incarnation: Incarnation) {
        if let Some(leading) = &mut self.leading {
            leading.observe_incarnation(replica, incarnation);
        } else if self.leader == Some(replica) {
            self.leader = None;
            self.leader_confirmed = false;
            self.suspect_leader(cx);
        }
    }

    /// Whether this replica or `replica` leads, as far as this replica knows.
    pub(crate) fn leads_or_follows(&self, replica: ReplicaId) -> bool {
        self.leading.is_some() || self.leader == Some(replica)
    }

    /// This node and that of `replica` disagree on the leader of some group: checks this one.
    pub(crate) fn wake(&mut self, cx: &Context, replica: ReplicaId) {
        if self.leading.is_some() {
            self.send_heartbeat(cx, replica);
        } else if self.leader == Some(replica) {
            self.leader_confirmed = false;
            self.update_election_timer(cx);
            self.reconsider_pre_vote(cx);
        }
    }
}
