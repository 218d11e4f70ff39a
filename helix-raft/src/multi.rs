//! The consensus groups of one shard. A tick visits only the groups that wait for a timeout, and `take_ready`
//! only those to which something happened.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use crate::config::{
    AddGroupError, ConfirmError, GroupOptions, MultiRaftConfig, ProposeError, TransferError,
};
use crate::digest::{BucketDigests, DigestSource};
use crate::group::Group;
use crate::indexes::{Indexed, Indexes};
use crate::membership_change::ChangeError;
use crate::message::{Message, Snapshot};
use crate::peers::{Context, IncarnationChange, Liveness};
use crate::planted::planted;
use crate::ready::{Ready, Status};
use crate::takeover::Takeover;
use crate::types::{
    Bucket, Durability, Entry, GroupId, HardState, Incarnation, Index, Membership, Payload, Position,
    ReplicaId, Term,
};
use crate::votes::ForceRecoverError;

/// If this many groups have work at once, they tell their followers about commits at the next tick instead of
/// at once, unless other entries do so before.
const MANY_GROUPS: usize = 32;

/// The outcome of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The group has processed it.
    Handled,
    /// This replica has no such group.
    UnknownGroup,
    /// It is addressed to another replica.
    NotForMe,
    /// It is from or for a process that is gone.
    OldIncarnation,
}

#[derive(Debug)]
struct Slot<P> {
    group: Group<P>,
    indexed: Indexed,
}

/// The consensus groups of one shard.
#[derive(Debug)]
pub struct MultiRaft<P> {
    cx: Context,
    slots: FxHashMap<GroupId, Box<Slot<P>>>,
    indexes: Indexes,
    /// The groups whose work is being handed out.
    pass: VecDeque<GroupId>,
    is_pass_short: bool,
    ticks_visited: u64,
    /// If set, only this group tells its followers about commits at once.
    prompt_group: Option<GroupId>,
}

impl<P: Payload> MultiRaft<P> {
    /// Creates the core without groups.
    pub fn new(config: MultiRaftConfig) -> MultiRaft<P> {
        MultiRaft {
            cx: Context::new(config),
            slots: FxHashMap::default(),
            indexes: Indexes::default(),
            pass: VecDeque::new(),
            is_pass_short: true,
            ticks_visited: 0,
            prompt_group: None,
        }
    }

    /// From now on, followers of all other groups learn of commits with the next entries or at the next tick. That
    /// saves two messages for each entry and follower, where nobody reads from followers.
    pub const fn defer_commits_except(&mut self, group: GroupId) {
        self.prompt_group = Some(group);
    }

    /// The configuration.
    pub const fn config(&self) -> &MultiRaftConfig {
        &self.cx.config
    }

    // -------------------------------------------------------------------------------------------------------
    // Groups

    /// Adds a recovered or new group.
    ///
    /// # Errors
    ///
    /// If the group exists, or if `options` are inconsistent.
    pub fn add_group(&mut self, id: GroupId, options: GroupOptions<P>) -> Result<(), AddGroupError> {
        if self.slots.contains_key(&id) {
            return Err(AddGroupError::Exists(id));
        }
        let group = Group::open(&self.cx, id, options)?;
        self.slots.insert(id, Box::new(Slot { group, indexed: Indexed::default() }));
        self.with_group(id, |_, _| ());
        Ok(())
    }

    /// Removes a group. Later reports about it are ignored.
    pub fn remove_group(&mut self, id: GroupId) {
        if let Some(slot) = self.slots.remove(&id) {
            self.indexes.remove(id, &slot.indexed);
        }
    }

    /// The ids of all groups.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        let mut groups: Vec<GroupId> = self.slots.keys().copied().collect();
        groups.sort_unstable();
        groups.into_iter()
    }

    /// The status of a group.
    pub fn status(&self, id: GroupId) -> Option<Status> {
        self.slots.get(&id).map(|slot| slot.group.status(&self.cx))
    }

    /// The target of a leadership transfer in progress. Until it ends, the leader refuses proposals.
    pub fn transferring_to(&self, id: GroupId) -> Option<ReplicaId> {
        self.slots.get(&id).and_then(|slot| slot.group.transferring_to())
    }

    /// Whether this replica follows a live leader with a verified log, so that it may show what it knows to
    /// be committed.
    pub fn follows(&self, id: GroupId) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.group.follows(&self.cx))
    }

    /// Runs `act` on a group, then updates the indexes over all groups.
    fn with_group<R>(&mut self, id: GroupId, act: impl FnOnce(&mut Group<P>, &Context) -> R) -> Option<R> {
        let Slot { group, indexed } = self.slots.get_mut(&id).map(Box::as_mut)?;
        let result = act(group, &self.cx);
        self.indexes.update(id, indexed, group, &self.cx);
        Some(result)
    }

    // -------------------------------------------------------------------------------------------------------
    // Input

    /// Handles a message from another replica.
    pub fn step(&mut self, message: Message<P>) -> StepOutcome {
        if message.to != self.cx.me() {
            return StepOutcome::NotForMe;
        }
        let mine = self.cx.config.incarnation;
        // The sender's incarnation counts even if the message does not.
        self.peer_incarnation(message.from, message.from_incarnation);
        if message.to_incarnation != Incarnation::UNKNOWN && message.to_incarnation != mine {
            return StepOutcome::OldIncarnation;
        }
        if !planted("old-incarnation") && message.from_incarnation < self.cx.incarnation_of(message.from) {
            return StepOutcome::OldIncarnation;
        }
        match self.with_group(message.group, |group, cx| group.step(cx, message)) {
            Some(()) => StepOutcome::Handled,
            None => StepOutcome::UnknownGroup,
        }
    }

    /// Appends `payload` to the log of a group that this replica leads, and returns its index and term. It is
    /// committed once an entry with this index and term is handed out to be applied.
    ///
    /// # Errors
    ///
    /// If this replica does not lead the group, or is transferring its leadership.
    pub fn propose(&mut self, id: GroupId, payload: P) -> Result<(Index, Term), ProposeError> {
        let position = self
            .with_group(id, |group, _| group.propose(payload))
            .ok_or(ProposeError::UnknownGroup(id))??;
        Ok((position.index, position.term))
    }

    /// Starts to confirm that this replica still leads a group (Raft thesis, 6.4), and returns the number of
    /// a round. Once [`Ready::confirmed`] is at least this number, in the same term of leadership, no other
    /// leader was elected before this call. A ready leader then had every entry that was committed before
    /// this call, so reads from its state machine are not stale. All calls before the next round begins share
    /// that round. If `Ready::role_changed` comes first, the confirmation has failed.
    ///
    /// # Errors
    ///
    /// If this replica does not lead the group.
    pub fn confirm_leadership(&mut self, id: GroupId) -> Result<u64, ConfirmError> {
        self.with_group(id, |group, _| group.confirm_leadership()).ok_or(ConfirmError::UnknownGroup(id))?
    }

    /// Sets how durably entries of a group must be stored before they count. On a leader this also holds for
    /// entries that are appended but not committed. Returns whether the setting changed; a leader may then
    /// have appended an entry.
    pub fn set_required(&mut self, id: GroupId, required: Durability) -> bool {
        self.with_group(id, |group, _| group.set_required(required)).unwrap_or(false)
    }

    /// Sets whether entries must be synced before they count while the group has one voter, whatever
    /// [`Self::set_required`] says. A leader may append an entry.
    pub fn set_sole_voter_syncs(&mut self, id: GroupId, syncs: bool) {
        self.with_group(id, |group, _| group.set_sole_voter_syncs(syncs));
    }

    /// Transfers the leadership of a group to `to` once `to` holds the whole log. Until then the leader
    /// refuses proposals. It gives up after an election timeout.
    ///
    /// # Errors
    ///
    /// If this replica does not lead the group, or if `to` cannot lead it.
    pub fn transfer_leadership(&mut self, id: GroupId, to: ReplicaId) -> Result<(), TransferError> {
        self.with_group(id, |group, cx| group.transfer_leadership(cx, to))
            .ok_or(TransferError::UnknownGroup(id))?
    }

    /// Lets the target of the current transfer campaign after half an election timeout, even without the
    /// whole log. It is for a leader that can't replicate. As in any election, only uncommitted entries may
    /// be lost.
    pub fn hurry_transfer(&mut self, id: GroupId) {
        self.with_group(id, |group, _| group.hurry_transfer());
    }

    /// The message that asks a follower to campaign at once; `None` unless this replica leads. It is for a
    /// leader that is about to be removed, and can't wait for a transfer. The caller sends it.
    pub fn request_to_campaign(&self, id: GroupId, to: ReplicaId) -> Option<Message<P>> {
        self.slots.get(&id)?.group.request_to_campaign(&self.cx, to)
    }

    /// Tells a leader that a follower is about to give up its log. Its earlier responses no longer count.
    pub fn assume_recovering(&mut self, id: GroupId, follower: ReplicaId) {
        self.with_group(id, |group, _| group.assume_recovering(follower));
    }

    /// Names the replicas of live nodes that are out of service. A leader steps down if it has no majority
    /// without them.
    pub fn set_offline(&mut self, replicas: impl IntoIterator<Item = (GroupId, ReplicaId)>) {
        let others = replicas.into_iter().filter(|it| it.1 != self.cx.me()).collect();
        let before = std::mem::replace(&mut self.cx.offline, others);
        for (id, _) in &before ^ &self.cx.offline {
            self.with_group(id, |group, cx| group.round_trip_changed(cx));
        }
    }

    /// Names the replicas that should lead only if no other can. They vote as usual, but campaign last.
    pub fn set_demoted(&mut self, replicas: Vec<ReplicaId>) {
        self.cx.demoted = replicas;
    }

    /// Changes the members of a group that this replica leads to `target`, which must not be a joint
    /// configuration. Returns the index of the first configuration on the way. If voters change, that is a
    /// joint one, which the current leader or a later one leaves once it is committed. [`Ready::membership`]
    /// reports committed configurations. A new voter must be a learner first. A leader that is not a voter of
    /// `target` transfers its leadership at the end.
    ///
    /// # Errors
    ///
    /// If this replica does not lead the group, the previous change is not complete, or a new voter has not
    /// caught up. All of these are temporary, except for a `target` that is not a valid configuration.
    pub fn change_membership(&mut self, id: GroupId, target: &Membership) -> Result<Index, ChangeError> {
        self.with_group(id, |group, cx| group.change_membership(cx, target))
            .ok_or(ChangeError::UnknownGroup(id))?
    }

    /// Appends the configuration in force again. Once that entry is committed, it can serve as a floor.
    ///
    /// # Errors
    ///
    /// If this replica does not lead the group, or the previous change is not complete.
    pub fn restate_membership(&mut self, id: GroupId) -> Result<Index, ChangeError> {
        self.with_group(id, |group, cx| group.restate_membership(cx)).ok_or(ChangeError::UnknownGroup(id))?
    }

    /// Gives a founder that was reset, and is sound again, the configuration with which the group began. No
    /// entry holds that, so the replica would never campaign. Does nothing if it has any configuration.
    pub fn assume_first_membership(&mut self, id: GroupId, first: impl FnOnce() -> Option<Membership>) {
        self.with_group(id, |group, cx| group.assume_first_membership(cx, first));
    }

    /// The same for a replica that may still be recovering, if the group has three or more voters and they
    /// are
    /// still its founders. If it has the longest log, no other replica could be elected.
    pub fn assume_unchanged_membership(
        &mut self,
        id: GroupId,
        unchanged: impl FnOnce() -> Option<Membership>,
    ) {
        self.with_group(id, |group, cx| group.assume_unchanged_membership(cx, unchanged));
    }

    /// Tells a replica of a *floor*: a configuration, not a joint one, that was committed in its own term. A
    /// replica whose log ends before it neither campaigns nor gets this one's vote. That lets replicas which
    /// the floor excludes give up their logs and return later: without it, they would elect a replica that
    /// has missed their removal.
    pub fn set_floor(&mut self, id: GroupId, floor: Position) {
        self.with_group(id, |group, cx| group.set_floor(cx, floor));
    }

    /// Whether this replica, which `floor` excludes, may give up its log now. It must keep its term and vote,
    /// and be opened with this floor or a later one from then on.
    pub fn may_release(&self, id: GroupId, floor: Position) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.group.may_release(&self.cx, floor))
    }

    /// The configuration of a group at `index`, if the log contains that index. A snapshot or checkpoint at
    /// `index` must include it.
    pub fn membership_at(&self, id: GroupId, index: Index) -> Option<Membership> {
        self.slots.get(&id)?.group.membership_at(index).cloned()
    }

    /// Whether the configuration in force is committed and excludes this replica.
    pub fn is_removed(&self, id: GroupId) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.group.is_removed(&self.cx))
    }

    /// Starts an election, beginning with a pre-vote.
    pub fn campaign(&mut self, id: GroupId) {
        self.with_group(id, |group, cx| group.campaign_on_request(cx));
    }

    /// Starts an election that needs only a plain majority, including recovering replicas. It is for a group
    /// that would wait forever for a lost voter because too few of the others are verified. Entries that only
    /// the missing voters hold are lost, acknowledged or not. Call it on the replica with the most up-to-date
    /// log (by last term, then by `Status::last_index`): a replica with a more up-to-date log refuses its
    /// vote. If there is a leader that does not become ready, call it there. `Ready::role_changed` shows
    /// whether the election was won.
    ///
    /// # Errors
    ///
    /// If this replica is not a voter of the group, or if the group has a leader.
    pub fn force_recover(&mut self, id: GroupId) -> Result<(), ForceRecoverError> {
        self.with_group(id, |group, cx| group.force_recover(cx)).ok_or(ForceRecoverError::UnknownGroup(id))?
    }

    /// Tells a replica of the last takeover of its group. The replica that it names becomes the only voter and
    /// leads. Any other one whose log lacks the takeover neither leads nor campaigns until it has caught up.
    /// Returns whether the call must be repeated later, because this replica has not stored its takeover yet.
    pub fn follow_takeover(&mut self, id: GroupId, takeover: Takeover) -> bool {
        self.with_group(id, |group, cx| group.follow_takeover(cx, takeover)).unwrap_or(false)
    }

    /// Whether this replica is one of a pair, and could continue it with the vote of an arbiter.
    pub fn may_ask_arbiter(&self, id: GroupId) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.group.may_ask_arbiter(&self.cx))
    }

    /// Begins or continues a candidacy for the arbiter's vote. Returns the term to ask for, once that is
    /// persisted. The arbiter must grant only rising terms, and only to the replica of its last vote or to
    /// one whose last entry reaches the term of that vote.
    pub fn ask_arbiter(&mut self, id: GroupId) -> Option<Term> {
        self.with_group(id, |group, cx| group.ask_arbiter(cx))?
    }

    /// The arbiter has granted this replica a term. If that candidacy still runs, the pair shrinks to it.
    pub fn arbiter_voted(&mut self, id: GroupId, term: Term) {
        self.with_group(id, |group, cx| group.on_arbiter_vote(cx, term));
    }

    /// Says that a recovering replica may have lost synced entries too. If its pair has
    /// [shrunk](Membership::shrunk_to) to it, it then waits for a takeover. So it does if it may have led
    /// alone in the term `alone_in`, and no log reaches that.
    pub fn set_damaged(&mut self, id: GroupId, alone_in: Term) {
        self.with_group(id, |group, cx| group.set_damaged(cx, alone_in));
    }

    /// Advances the timers of the active groups. While hundreds wait for elections, those take turns, except
    /// for group 0.
    pub fn tick(&mut self) {
        self.cx.campaigns = 0;
        for id in self.indexes.tick() {
            self.ticks_visited += 1;
            self.with_group(id, |group, cx| group.tick(cx));
        }
    }

    /// The number of groups that ticks have visited so far.
    pub const fn ticks_visited(&self) -> u64 {
        self.ticks_visited
    }

    /// The number of groups that wait for a timeout.
    pub fn active_groups(&self) -> usize {
        self.indexes.active_groups()
    }

    // -------------------------------------------------------------------------------------------------------
    // Reports from the driver

    /// `Ready::hard_state` is durable.
    pub fn hard_state_persisted(&mut self, id: GroupId, persisted: HardState) {
        self.with_group(id, |group, cx| group.hard_state_persisted(cx, persisted));
    }

    /// Everything handed out so far through (`index`, `term`) is stored with this durability. Call it for
    /// each `Ready::append` and `Ready::sync`, in the order of completion. A report about entries that have
    /// been replaced since is harmless.
    pub fn appended(&mut self, id: GroupId, index: Index, term: Term, durability: Durability) {
        self.with_group(id, |group, cx| group.appended(cx, Position::new(index, term), durability));
    }

    /// A write failed, for example because the disk is full. All later writes of the group count as failed
    /// too. A leader steps down, and the entries that are not stored leave the log.
    pub fn append_failed(&mut self, id: GroupId) {
        self.with_group(id, |group, cx| group.append_failed(cx));
    }

    /// Completes `Ready::committed_to_read`: the entries through `through` have been read and applied.
    pub fn committed_read(&mut self, id: GroupId, through: Index) {
        self.with_group(id, |group, _| group.committed_read(through));
    }

    /// Completes one of `Ready::reads`. `entries` is empty if they could not be read.
    pub fn entries_read(
        &mut self,
        id: GroupId,
        to: ReplicaId,
        from: Index,
        prev_term: Term,
        entries: Vec<Entry<P>>,
    ) {
        self.with_group(id, |group, cx| group.entries_read(cx, to, from, prev_term, entries));
    }

    /// Completes one of `Ready::needs_snapshot`.
    pub fn snapshot_provided(&mut self, id: GroupId, to: ReplicaId, snapshot: Snapshot<P>) {
        self.with_group(id, |group, cx| group.snapshot_provided(cx, to, snapshot));
    }

    /// `Ready::snapshot` is durable and has replaced log and state. The log now begins after (`index`,
    /// `term`).
    pub fn snapshot_installed(&mut self, id: GroupId, index: Index, term: Term) {
        self.with_group(id, |group, cx| group.snapshot_installed(cx, Position::new(index, term)));
    }

    /// The log now begins after (`index`, `term`). The WAL may have dropped earlier entries.
    pub fn log_start_moved(&mut self, id: GroupId, index: Index, term: Term) {
        self.with_group(id, |group, _| group.log_start_moved(Position::new(index, term)));
    }

    // -------------------------------------------------------------------------------------------------------
    // Other nodes

    /// The liveness of the node of `replica` has changed. A node counts as live until this reports otherwise.
    pub fn peer_liveness(&mut self, replica: ReplicaId, liveness: Liveness) {
        let before = self.cx.set_liveness(replica, liveness);
        self.with_groups_of(replica, |group, cx| {
            if before.round_trip != liveness.round_trip {
                group.round_trip_changed(cx);
            }
            if before.heard != liveness.heard {
                group.heard_changed(cx, replica);
            }
        });
    }

    fn with_groups_of(&mut self, replica: ReplicaId, act: impl Fn(&mut Group<P>, &Context)) {
        for id in self.indexes.groups_with(replica) {
            let has_begun = self.with_group(id, |group, cx| {
                let had_begun = group.is_pre_candidate();
                act(group, cx);
                group.is_pre_candidate() && !had_begun
            });
            self.cx.campaigns += usize::from(has_begun == Some(true));
        }
    }

    /// The node of `replica` runs as `incarnation`. A new incarnation ends all its leaderships.
    pub fn peer_incarnation(&mut self, replica: ReplicaId, incarnation: Incarnation) {
        if self.cx.observe_incarnation(replica, incarnation) == IncarnationChange::Restarted {
            self.with_groups_of(replica, |group, cx| group.on_peer_restarted(cx, replica, incarnation));
        }
    }

    /// The digests of a bucket differ between this node and that of `replica`. Checks all groups of the
    /// bucket that one of the two leads: where this replica leads it sends a heartbeat, and where `replica`
    /// leads it starts the election timer. Returns the number of these groups.
    pub fn wake(&mut self, replica: ReplicaId, bucket: Bucket) -> usize {
        let concerned =
            |id: &GroupId| self.slots.get(id).is_some_and(|slot| slot.group.leads_or_follows(replica));
        let groups: Vec<GroupId> = self.indexes.groups_in(replica, bucket).filter(concerned).collect();
        for id in &groups {
            self.with_group(*id, |group, cx| group.wake(cx, replica));
        }
        groups.len()
    }

    /// The digest of the groups in `bucket` that this replica leads and `to` is a member of.
    pub fn led_digest(&self, to: ReplicaId, bucket: Bucket) -> u64 {
        self.indexes.digests.led(to, bucket)
    }

    /// The digest of the groups in `bucket` that `leader` leads, as far as this replica knows.
    pub fn followed_digest(&self, leader: ReplicaId, bucket: Bucket) -> u64 {
        self.indexes.digests.followed(leader, bucket)
    }

    // -------------------------------------------------------------------------------------------------------
    // Output

    /// The work of all groups to which something happened.
    pub fn take_ready(&mut self) -> Vec<(GroupId, Ready<P>)> {
        self.begin_pass();
        let mut result = Vec::with_capacity(self.pass.len());
        let mut ready = Ready::default();
        while let Some(id) = self.continue_pass(&mut ready) {
            result.push((id, std::mem::take(&mut ready)));
        }
        result
    }

    /// Replaces `ready` with the work of the next group that has some, and returns that group. Unlike
    /// [`MultiRaft::take_ready`], this reuses the memory of `ready`.
    pub fn next_ready(&mut self, ready: &mut Ready<P>) -> Option<GroupId> {
        ready.clear();
        self.continue_pass(ready).or_else(|| {
            self.begin_pass();
            self.continue_pass(ready)
        })
    }

    /// Queues the groups to which something happened.
    fn begin_pass(&mut self) {
        self.pass.extend(self.indexes.dirty.drain(..));
        // With many groups at work, most commits can travel with the next entries of their group.
        self.is_pass_short = self.pass.len() < MANY_GROUPS;
    }

    /// Visits the queued groups until one has work for the empty `ready`.
    fn continue_pass(&mut self, ready: &mut Ready<P>) -> Option<GroupId> {
        while let Some(id) = self.pass.pop_front() {
            let Some(Slot { group, indexed }) = self.slots.get_mut(&id).map(Box::as_mut) else { continue };
            let tell_commits = self.is_pass_short && self.prompt_group.is_none_or(|prompt| prompt == id);
            group.take_ready(&self.cx, tell_commits, ready);
            self.indexes.update(id, indexed, group, &self.cx);
            indexed.visited();
            if !ready.is_empty() {
                return Some(id);
            }
        }
        None
    }

    /// The groups whose status may have changed since the last call, in order.
    pub fn take_touched(&mut self) -> Vec<GroupId> {
        let touched = Vec::from_iter(std::mem::take(&mut self.indexes.touched));
        for id in &touched {
            if let Some(slot) = self.slots.get_mut(id) {
                slot.indexed.reported();
            }
        }
        touched
    }

    /// Whether `take_ready` has groups to visit.
    pub fn has_ready(&self) -> bool {
        !self.indexes.dirty.is_empty() || !self.pass.is_empty()
    }

    // -------------------------------------------------------------------------------------------------------
    // Memory

    /// The entries of a group from `from` on that are in memory.
    pub fn tail_entries(&self, id: GroupId, from: Index) -> Vec<Entry<P>> {
        self.slots.get(&id).map_or_else(Vec::new, |slot| {
            let log = slot.group.log();
            log.slice(from.max(log.tail_first()), log.last().index, usize::MAX)
        })
    }

    /// The term of the entry at `index`, if the log contains it, in memory or not.
    pub fn term_at(&self, id: GroupId, index: Index) -> Option<Term> {
        self.slots.get(&id)?.group.log().term_at(index)
    }

    /// The latest known incarnation of a replica, this one included.
    pub fn incarnation_of(&self, replica: ReplicaId) -> Incarnation {
        if replica == self.cx.me() { self.cx.config.incarnation } else { self.cx.incarnation_of(replica) }
    }

    /// The known commit index of a group.
    pub fn committed(&self, id: GroupId) -> Option<Index> {
        Some(self.slots.get(&id)?.group.log().committed())
    }

    /// Bytes of entries in memory, over all groups.
    pub const fn tail_bytes(&self) -> u64 {
        self.indexes.tail_bytes as u64
    }

    /// Changes [`MultiRaftConfig::max_tail_bytes`].
    pub const fn set_max_tail_bytes(&mut self, bytes: usize) {
        self.cx.config.max_tail_bytes = bytes;
    }

    /// Drops stored and applied entries from memory until the tails fit the budget, beginning with the least
    /// recently used group.
    pub fn trim_tails(&mut self) {
        let max_bytes = self.cx.config.max_tail_bytes;
        if self.indexes.tail_bytes <= max_bytes {
            return;
        }
        // Frees a little more, so that a few calls do the work of many.
        let wanted_bytes = max_bytes - max_bytes / 16;
        let mut last = None;
        while self.indexes.tail_bytes > wanted_bytes
            && let Some(least_used) = self.indexes.next_tail(last)
        {
            last = Some(least_used);
            let (_, id) = least_used;
            if let Some(Slot { group, indexed }) = self.slots.get_mut(&id).map(Box::as_mut) {
                group.trim_tail(self.indexes.tail_bytes - wanted_bytes);
                self.indexes.update_tail(id, indexed, group.log().tail_bytes());
            }
        }
    }
}

impl<P: Payload> DigestSource for MultiRaft<P> {
    fn led_digests(&self, to: ReplicaId) -> BucketDigests {
        *self.indexes.digests.all_led(to)
    }

    fn followed_digests(&self, leader: ReplicaId) -> BucketDigests {
        *self.indexes.digests.all_followed(leader)
    }

    fn group_count(&self) -> usize {
        self.slots.len()
    }

    fn led_digest(&self, to: ReplicaId, bucket: Bucket) -> u64 {
        self.led_digest(to, bucket)
    }

    fn followed_digest(&self, leader: ReplicaId, bucket: Bucket) -> u64 {
        self.followed_digest(leader, bucket)
    }
}
