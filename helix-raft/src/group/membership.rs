//! Membership changes: the part of the leader, and the part of every replica.

use crate::group::state::Group;
use crate::membership_change::{self, ChangeError, Fitness, MAX_PROMOTION_LAG};
use crate::memberships::Memberships;
use crate::peers::Context;
use crate::progress::ProgressState;
use crate::ready::CommittedMembership;
use crate::types::{Body, Entry, Index, Membership, Payload, Position, ReplicaId, Role};

impl<P: Payload> Group<P> {
    // -------------------------------------------------------------------------------------------------------
    // On the leader

    pub(crate) fn change_membership(
        &mut self,
        cx: &Context,
        target: &Membership,
    ) -> Result<Index, ChangeError> {
        self.check_changeable()?;
        let next = membership_change::plan(self.membership(), target, |learner| self.fitness(cx, learner))?;
        Ok(self.append_membership(cx, next))
    }

    pub(crate) fn assume_first_membership(
        &mut self,
        cx: &Context,
        first: impl FnOnce() -> Option<Membership>,
    ) {
        if !self.recovering {
            self.assume_membership(cx, first);
        }
    }

    /// A recovering replica needs the vote of every voter. One of two could have missed that it was alone.
    pub(crate) fn assume_unchanged_membership(
        &mut self,
        cx: &Context,
        unchanged: impl FnOnce() -> Option<Membership>,
    ) {
        self.assume_membership(cx, || unchanged().filter(|it| it.voters.len() > 2));
    }

    fn assume_membership(&mut self, cx: &Context, first: impl FnOnce() -> Option<Membership>) {
        let is_filled = self.log.last().index > Index::ZERO && self.floor.index == Index::ZERO;
        if is_filled
            && self.membership().voters.is_empty()
            && let Some(first) = first().filter(|it| it.is_voter(cx.me()))
        {
            self.memberships = Memberships::new(self.log.start().index, first, Vec::new());
            self.membership_changed(cx);
        }
    }

    pub(crate) fn restate_membership(&mut self, cx: &Context) -> Result<Index, ChangeError> {
        self.check_changeable()?;
        Ok(self.append_membership(cx, self.membership().clone()))
    }

    fn check_changeable(&self) -> Result<(), ChangeError> {
        let Some(leading) = &self.leading else {
            return Err(ChangeError::NotLeader { leader: self.leader });
        };
        if !leading.ready {
            return Err(ChangeError::NotReady);
        }
        if let Some(to) = leading.transferring_to() {
            return Err(ChangeError::Transferring { to });
        }
        let index = self.memberships.current_index();
        if self.membership().is_joint() || index > self.log.committed() {
            return Err(ChangeError::UnderWay { index });
        }
        Ok(())
    }

    /// Whether the learner could vote without delaying the group.
    fn fitness(&self, cx: &Context, learner: ReplicaId) -> Fitness {
        let last = self.log.last().index.get();
        let Some(progress) = self.leading.as_ref().and_then(|leading| leading.progress.get(&learner)) else {
            return Fitness::Behind(last);
        };
        let behind = last.saturating_sub(progress.matched.get());
        let streaming = progress.state == ProgressState::Replicate && cx.hears(learner);
        // The learner knows that it is a member. A replica that does not know it may still delete its log.
        // After a restart, the index of a configuration from a checkpoint is too low to show that.
        let informed = progress.matched >= self.memberships.current_index()
            && self.log.term_at(progress.matched) == Some(self.hard.term);
        if progress.recovering {
            Fitness::Recovering
        } else if streaming && informed && (behind <= MAX_PROMOTION_LAG || progress.lag.keeps_pace) {
            Fitness::Fit
        } else {
            Fitness::Behind(behind)
        }
    }

    pub(super) fn append_membership(&mut self, cx: &Context, membership: Membership) -> Index {
        let index = self.log.last().index.next();
        self.memberships.push(index, membership.clone());
        self.append_entry(Body::Membership(membership));
        self.membership_changed(cx);
        index
    }

    /// Continues a membership change once the configuration in force is committed: leaves a joint
    /// configuration, steps down if this leader is not a voter, and drops removed replicas that know of their
    /// removal.
    pub(super) fn advance_membership(&mut self, cx: &Context) {
        let index = self.memberships.current_index();
        if index > self.log.committed() {
            return;
        }
        let Some(leading) = &mut self.leading else { return };
        if leading.drop_informed(index) {
            self.membership_version += 1;
        }
        let Some(leading) = &self.leading else { return };
        if leading.transferring_to().is_some() {
            return;
        }
        if self.membership().is_joint() {
            if leading.ready {
                self.append_membership(cx, self.membership().leave_joint());
            }
        } else if !self.membership().is_voter(cx.me()) {
            self.retire(cx);
        }
    }

    /// This leader is no longer a voter: transfers leadership to the voter with the longest matching log, or
    /// steps down.
    fn retire(&mut self, cx: &Context) {
        let Some(leading) = &mut self.leading else { return };
        let mut successor: Option<(Index, ReplicaId)> = None;
        for voter in &self.memberships.current().voters {
            let Some(progress) = leading.progress.get(voter) else { continue };
            let fit = cx.hears(*voter) && !progress.recovering;
            if fit && successor.is_none_or(|(matched, _)| progress.matched > matched) {
                successor = Some((progress.matched, *voter));
            }
        }
        match successor {
            Some((_, to)) => leading.begin_transfer(cx, to),
            None => self.become_follower(cx, self.hard.term, None),
        }
    }

    /// Whether a committed configuration leaves this replica without a vote.
    pub(super) fn is_retired(&self, cx: &Context) -> bool {
        !self.membership().is_voter(cx.me()) && self.memberships.current_index() <= self.log.committed()
    }

    /// `replica` requests votes although there is a leader: it has missed the leader's messages or its own
    /// removal.
    pub(super) fn respond_to_stray(&mut self, cx: &Context, replica: ReplicaId) {
        let next = self.log.last().index.next();
        if !self.membership().contains(replica)
            && let Some(leading) = &mut self.leading
        {
            leading.track_removed(cx, replica, next);
            self.membership_version += 1;
        }
        self.send_heartbeat(cx, replica);
    }

    // -------------------------------------------------------------------------------------------------------
    // On every replica

    /// The configuration at `index`, if the log contains that index.
    pub(crate) fn membership_at(&self, index: Index) -> Option<&Membership> {
        self.log.term_at(index).map(|_| &self.memberships.at(index).1)
    }

    /// Whether the configuration in force is committed and excludes this replica.
    pub(crate) fn is_removed(&self, cx: &Context) -> bool {
        !self.membership().contains(cx.me()) && self.memberships.current_index() <= self.log.committed()
    }

    pub(crate) fn set_floor(&mut self, cx: &Context, floor: Position) {
        if floor.covers(self.floor) {
            self.floor = floor;
            if self.role == Role::Follower {
                self.update_election_timer(cx);
            }
        }
    }

    /// Whether no configuration after `floor`, which excludes this replica, can count on its log.
    pub(crate) fn may_release(&self, cx: &Context, floor: Position) -> bool {
        let has_returned = self.memberships.since(floor.index).any(|later| later.contains(cx.me()));
        // A longer log has the floor's entry, also if it has forgotten that this is committed.
        let is_needless = floor.covers(self.log.last()) || !has_returned;
        self.leading.is_none() && self.following.installing.is_none() && is_needless
    }

    pub(super) fn committed_membership(&self) -> CommittedMembership {
        let (index, membership) = self.memberships.at(self.log.committed().min(self.log.stored()));
        CommittedMembership { index: *index, membership: membership.clone() }
    }

    /// The committed configuration, if it was not reported yet.
    pub(super) fn next_committed_membership(&mut self) -> Option<CommittedMembership> {
        let index = self.memberships.at(self.log.committed().min(self.log.stored())).0;
        if index <= self.membership_reported {
            return None;
        }
        self.membership_reported = index;
        Some(self.committed_membership())
    }

    /// The other replicas whose liveness matters to this group: the members, the leader even if it is being
    /// removed, and removed replicas that do not know it yet.
    pub(crate) fn related_replicas(&self, cx: &Context) -> Vec<ReplicaId> {
        let mut related_replicas = self.membership().members();
        let others = self.leading.iter().flat_map(|leading| leading.progress.keys());
        for other in others.chain(&self.leader) {
            if !related_replicas.contains(other) {
                related_replicas.push(*other);
            }
        }
        related_replicas.retain(|member| *member != cx.me());
        related_replicas
    }

    pub(super) fn membership_changed(&mut self, cx: &Context) {
        self.membership_version += 1;
        self.was_member |= self.membership().contains(cx.me());
        let members = self.membership().members();
        let next = self.log.last().index.next();
        if let Some(leading) = &mut self.leading {
            leading.set_members(cx, &members, next);
            self.check_quorum_contact(cx);
        } else {
            self.update_election_timer(cx);
        }
    }

    /// Removes the configurations from `from` on; returns whether there were any.
    pub(super) fn roll_back_memberships(&mut self, from: Index) -> bool {
        self.memberships.truncate_from(from)
    }

    pub(super) fn add_memberships(&mut self, entries: &[Entry<P>]) -> bool {
        let mut changed = false;
        for entry in entries {
            if let Body::Membership(membership) = &entry.body {
                self.memberships.push(entry.index, membership.clone());
                self.log.require_sync(entry.index);
                changed = true;
            }
        }
        changed
    }
}
