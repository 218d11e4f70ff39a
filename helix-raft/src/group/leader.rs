//! The leader: proposals, contact with a quorum, and leadership transfer.

use std::collections::BTreeMap;

use crate::config::{ProposeError, TransferError};
use crate::group::leader_state::{LeaderState, Rounds};
use crate::group::state::Group;
use crate::message::{Message, MessageBody};
use crate::peers::Context;
use crate::progress::ProgressState;
use crate::quorum;
use crate::types::{Body, Durability, Entry, Index, Membership, Payload, Position, ReplicaId, Role};
use crate::votes::{Election, may_lack_entries};

impl<P: Payload> Group<P> {
    /// This replica has won an election; `clean` if a majority of the voters was verified.
    pub(super) fn become_leader(&mut self, cx: &Context, clean: bool) {
        let ballot = |voter| self.votes.get(&voter).copied();
        let is_whole = clean || (self.is_alone(cx) && !matches!(self.election, Election::Takeover { .. }));
        self.out.unclean_recovery |= !is_whole && may_lack_entries(self.election, self.membership(), ballot);
        self.role = Role::Leader;
        self.leader = Some(cx.me());
        self.leader_confirmed = true;
        self.election_timer = None;
        self.votes.clear();
        self.deferred_pre_vote = None;
        let first_index = self.log.last().index.next();
        let leading = LeaderState {
            progress: BTreeMap::new(),
            departing: BTreeMap::new(),
            last_seq: 0,
            first_index,
            unclean_last: (!clean).then(|| first_index.prev()),
            stuck_ticks: 0,
            ready: false,
            transfer: None,
            contact_ticks_left: None,
            rounds: Rounds::default(),
            ticked: false,
        };
        let members = self.membership().members();
        let leading = self.leading.insert(leading);
        if matches!(self.election, Election::Takeover { .. }) {
            self.append_membership(cx, Membership::of_voters(vec![cx.me()]));
        } else if self.election == Election::Arbitrated && !crate::planted("winner-keeps-voters") {
            self.append_membership(cx, self.membership().shrunk_to(cx.me()));
        } else {
            leading.set_members(cx, &members, first_index);
            self.append_entry(Body::NoOp);
        }
        self.check_own_log_verified();
        self.check_quorum_contact(cx);
    }

    /// A leader's log is verified by definition, once the entries that it was elected with are stored. Until
    /// then a crash of the process may take them, and the replica must still be marked as recovering after
    /// such a crash.
    pub(super) fn check_own_log_verified(&mut self) {
        let Some(leading) = &self.leading else { return };
        if self.recovering && self.log.durable(self.required) >= leading.first_index.prev() {
            self.recovering = false;
            self.out.verified = true;
        }
    }

    pub(super) fn append_entry(&mut self, body: Body<P>) -> Position {
        let last = self.log.last();
        let entry = Entry { index: last.index.next(), term: self.hard.term, prev_term: last.term, body };
        let position = entry.position();
        self.log.push(entry);
        if self.requires_sync_through(position.index) {
            self.log.require_sync(position.index);
        }
        position
    }

    /// Whether an uncommitted entry through `index` must be synced before it counts.
    pub(super) fn requires_sync_through(&self, index: Index) -> bool {
        self.syncs_everything() || self.memberships.changes_within(self.log.committed(), index)
    }

    /// Whether every uncommitted entry must be synced before it counts. A lone or sole voter elects itself
    /// after a power failure, also while another one joins.
    pub(super) fn syncs_everything(&self) -> bool {
        let has_one_copy = |members: &Membership| {
            (members.lone_voter().is_some() && !crate::planted("lone-commit-unsynced"))
                || (self.sole_voter_syncs && members.has_half_of_one())
        };
        self.required == Durability::Synced || self.memberships.since(self.log.committed()).any(has_one_copy)
    }

    pub(crate) fn set_sole_voter_syncs(&mut self, syncs: bool) {
        let synced_before = self.syncs_everything();
        self.sole_voter_syncs = syncs;
        if self.syncs_everything() != synced_before {
            self.on_durability_changed(!synced_before);
        }
    }

    /// Sets how durably entries must be stored before they count. Returns whether the setting changed.
    pub(crate) fn set_required(&mut self, required: Durability) -> bool {
        if self.required == required {
            return false;
        }
        self.required = required;
        self.on_durability_changed(required == Durability::Synced);
        true
    }

    fn on_durability_changed(&mut self, is_raised: bool) {
        if self.leading.is_none() {
            return;
        }
        // The entries in flight did not ask for a sync. The next entry does, and it covers all earlier ones.
        if is_raised {
            self.append_entry(Body::NoOp);
        } else {
            self.try_commit();
        }
    }

    pub(crate) fn propose(&mut self, payload: P) -> Result<Position, ProposeError> {
        let Some(leading) = &self.leading else {
            return Err(ProposeError::NotLeader { leader: self.leader });
        };
        if let Some(to) = leading.transferring_to() {
            return Err(ProposeError::Transferring { to });
        }
        Ok(self.append_entry(Body::Data(payload)))
    }

    // -------------------------------------------------------------------------------------------------------
    // Contact

    pub(super) fn has_quorum_contact(&self, cx: &Context) -> bool {
        quorum::has_majority(self.membership(), |voter| {
            cx.reaches(voter) && !cx.offline.contains(&(self.id, voter))
        })
    }

    pub(super) fn check_quorum_contact(&mut self, cx: &Context) {
        let contact = self.has_quorum_contact(cx);
        let Some(leading) = &mut self.leading else { return };
        if contact {
            leading.contact_ticks_left = None;
        } else if leading.contact_ticks_left.is_none() {
            leading.contact_ticks_left = Some(cx.config.election_timeout_ticks);
        }
    }

    pub(crate) fn assume_recovering(&mut self, follower: ReplicaId) {
        if let Some(progress) = self.leading.as_mut().and_then(|it| it.progress.get_mut(&follower)) {
            progress.reset(progress.incarnation);
            *progress = progress.clone().with_seq_after(progress.seq);
            progress.recovering = true;
        }
    }

    /// Tells `replica` that this replica leads, whatever else is in flight.
    pub(super) fn send_heartbeat(&mut self, cx: &Context, replica: ReplicaId) {
        let committed = self.log.committed();
        let Some(progress) = self.leading.as_mut().and_then(|leading| leading.progress.get_mut(&replica))
        else {
            return;
        };
        // Messages in flight to an absent node are usually lost. A snapshot is too large to send again on a
        // guess.
        if progress.state != ProgressState::Snapshot {
            progress.assume_lost();
        }
        let seq = progress.next_seq();
        progress.commit_seq = Some(seq);
        let commit = committed.min(progress.matched);
        self.send(cx, replica, MessageBody::Heartbeat { seq, commit });
    }

    // -------------------------------------------------------------------------------------------------------
    // Time

    pub(super) fn tick_leader(&mut self, cx: &Context) {
        let last = self.log.last().index;
        let Some(leading) = &mut self.leading else { return };
        leading.ticked = true;
        for (replica, progress) in &mut leading.progress {
            progress.lag.tick(progress.matched, last, cx.config.election_timeout_ticks);
            if cx.hears(*replica) && (progress.awaits_response() || progress.recovering) {
                progress.silent_ticks += 1;
                if progress.silent_ticks >= progress.response_timeout_ticks(cx.config.election_timeout_ticks)
                {
                    progress.time_out();
                }
            }
        }
        for ticks in leading.departing.values_mut() {
            *ticks = ticks.saturating_sub(1);
        }
        self.tick_transfer(cx);
        self.tick_rounds(cx);
        self.tick_contact(cx);
        self.tick_stuck(cx);
    }

    /// Too few voters are verified to commit an entry, and no replica becomes verified before an entry is
    /// committed. Only an election by every voter resolves this.
    fn tick_stuck(&mut self, cx: &Context) {
        let committed = self.log.committed();
        let Some(leading) = &mut self.leading else { return };
        let verified = |voter| leading.progress.get(&voter).is_none_or(|progress| !progress.recovering);
        if leading.verification_point(committed).is_some()
            || quorum::has_majority(self.memberships.current(), verified)
        {
            leading.stuck_ticks = 0;
            return;
        }
        leading.stuck_ticks += 1;
        if leading.stuck_ticks >= cx.config.election_timeout_ticks {
            self.become_follower(cx, self.hard.term, None);
            self.pre_campaign(cx);
        }
    }

    fn tick_transfer(&mut self, cx: &Context) {
        let retired = self.is_retired(cx);
        let Some(leading) = &mut self.leading else { return };
        let Some(transfer) = &mut leading.transfer else { return };
        transfer.ticks_left = transfer.ticks_left.saturating_sub(1);
        transfer.retry_ticks = transfer.retry_ticks.map(|ticks| ticks.saturating_sub(1));
        if transfer.ticks_left == 0 {
            leading.transfer = None;
            if retired {
                self.become_follower(cx, self.hard.term, None);
            }
        }
    }

    fn tick_contact(&mut self, cx: &Context) {
        let Some(ticks) = self.leading.as_mut().and_then(|leading| leading.contact_ticks_left.as_mut())
        else {
            return;
        };
        *ticks = ticks.saturating_sub(1);
        if *ticks == 0 {
            self.become_follower(cx, self.hard.term, None);
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Leadership transfer

    pub(crate) fn transferring_to(&self) -> Option<ReplicaId> {
        self.leading.as_ref().and_then(LeaderState::transferring_to)
    }

    pub(crate) fn transfer_leadership(&mut self, cx: &Context, to: ReplicaId) -> Result<(), TransferError> {
        let voter = self.membership().voters.contains(&to);
        let leader = self.leader;
        let Some(leading) = &mut self.leading else {
            return Err(TransferError::NotLeader { leader });
        };
        if let Some(to) = leading.transferring_to() {
            return Err(TransferError::UnderWay { to });
        }
        if to == cx.me() {
            return Ok(());
        }
        if !voter || leading.progress.get(&to).is_none_or(|progress| progress.recovering) {
            return Err(TransferError::Unfit(to));
        }
        leading.begin_transfer(cx, to);
        Ok(())
    }

    pub(crate) fn request_to_campaign(&self, cx: &Context, to: ReplicaId) -> Option<Message<P>> {
        self.leading.is_some().then(|| self.message(cx, to, self.hard.term, MessageBody::TimeoutNow))
    }

    pub(crate) fn hurry_transfer(&mut self) {
        if let Some(transfer) = self.leading.as_mut().and_then(|leading| leading.transfer.as_mut()) {
            transfer.is_urgent = true;
        }
    }

    /// Tells the target of a transfer to campaign once it holds the whole log.
    pub(super) fn advance_transfer(&mut self, cx: &Context) {
        let last = self.log.last().index;
        let Some(leading) = &mut self.leading else { return };
        let Some(transfer) = &mut leading.transfer else { return };
        let caught_up = leading.progress.get(&transfer.to).is_some_and(|progress| progress.matched >= last);
        let is_overdue = transfer.is_urgent && transfer.ticks_left <= cx.config.election_timeout_ticks / 2;
        if (caught_up || is_overdue) && transfer.retry_ticks.is_none_or(|ticks| ticks == 0) {
            transfer.retry_ticks = Some((cx.config.election_timeout_ticks / 3).max(1));
            let to = transfer.to;
            self.send(cx, to, MessageBody::TimeoutNow);
        }
    }

    /// Checks whether the first entry of this term has been handed out to be applied.
    pub(super) fn check_leader_ready(&mut self) {
        let applied = self.log.applied();
        if let Some(leading) = &mut self.leading
            && !leading.ready
            && applied >= leading.first_index
        {
            leading.ready = true;
            self.out.leader_ready = true;
        }
    }
}
