//! Gives new replicas their log directories, and closes those whose directory has failed.

use helix_raft::{GroupId, HardState, Message, MessageBody, Role, RoleChange, planted};

use super::core::Shard;
use super::hand_over::last_successor;
use super::mailbox::{DirMessage, ShardMessage, WantedPartition};
use super::replica::Machine;
use super::slots::{AfterReset, ClosedFor, Opening, Slot};
use crate::durable::directories::{DirChange, DirId};
use crate::log_dirs::{Location, LogDir};

impl Shard {
    pub(super) fn on_dir_message(&mut self, message: DirMessage) {
        match message {
            DirMessage::Failed => {
                // Votes must not stay behind in the core.
                self.process_ready();
                let groups = self.replicas.slots().map(|(group, _)| group);
                for group in Vec::from_iter(groups.filter(|it| self.context.dirs.is_offline(*it))) {
                    self.take_offline(group);
                }
            }
            DirMessage::Recorded(group, dir) => self.guarded(group, |it| it.on_recorded(group, dir)),
            DirMessage::Refill(group, dir) => self.guarded(group, |it| it.refill(group, dir)),
            // The caller may have given up.
            DirMessage::Consent { group, epoch, follower, reply } => {
                _ = reply.send(self.consent_to_refill(group, epoch, follower));
            }
            DirMessage::Close { view, copies, reply } => {
                self.guarded(view.group, |it| it.close_for_move(&view, &copies, reply));
            }
            DirMessage::Reopen(group, dir, state, done) => {
                self.guarded(group, |it| it.reopen(group, dir, state, done));
            }
        }
    }

    /// Returns the replica if it can open now.
    pub(super) fn find_directory(&mut self, wanted: WantedPartition) -> Option<WantedPartition> {
        let (group, context) = (wanted.group, &self.context);
        let choose = || context.dirs.choose(group, &context.hosted.get(), &context.config.get());
        let requested = || context.dirs.with_id(context.dirs.future_of(group)?).filter(|it| !it.is_offline());
        let is_unwelcome = |dir: &LogDir| {
            !context.dirs.is_single()
                && !dir.has_entries(group)
                && context.config.get().is_cordoned(&dir.path)
        };
        match context.dirs.locate(group) {
            // It has left this node before, and returns to a directory that takes no new replicas.
            Location::Online(_) if is_unwelcome(context.dir(group)) && requested().is_none() => {
                context.dirs.change(DirChange::Future(group, Some(choose().id)), || {});
                return Some(wanted);
            }
            Location::Online(_) => return Some(wanted),
            Location::Offline(_) | Location::Lost if planted("missing-directory-is-empty") => {
                return Some(wanted);
            }
            Location::Nowhere => {
                self.record_directory(group, DirChange::Assigned, requested().unwrap_or_else(choose));
                self.replicas.close(wanted, None, ClosedFor::Assignment);
            }
            location @ (Location::Offline(_) | Location::Lost) => {
                let next = (location == Location::Lost).then(|| choose().number);
                self.replicas.close(wanted, self.released.remove(&group), ClosedFor::Failure);
                next.into_iter().for_each(|dir| self.refill(group, dir));
            }
        }
        None
    }

    pub(super) fn record_directory(
        &self,
        group: GroupId,
        change: fn(GroupId, DirId) -> DirChange,
        dir: &LogDir,
    ) {
        let (shards, recorded) = (self.context.shards.clone(), DirMessage::Recorded(group, dir.number));
        self.context
            .dirs
            .change(change(group, dir.id), move || shards.send(group, ShardMessage::Dir(recorded)));
    }

    pub(super) fn on_recorded(&mut self, group: GroupId, dir: usize) {
        if self.context.dirs.is_offline(group) {
            return self.take_offline(group);
        }
        if self.context.dirs.locate(group) != Location::Online(dir) {
            return;
        }
        if let Some(closed) = self.replicas.take_closed(group, ClosedFor::Assignment) {
            self.reopening.extend(closed.hard_state.map(|it| (group, it)));
            self.create_partition(closed.wanted);
            // It may have led until its move. If another one leads, this changes nothing.
            if closed.hard_state.is_some_and(|it| it.vote == Some(self.context.me)) {
                self.raft.campaign(group);
            }
        } else if let Some(Slot::Resetting(resetting)) = self.replicas.slot_mut(group)
            && resetting.after == AfterReset::Refill
        {
            resetting.after = AfterReset::Recover;
            self.context.damaged.mark([group]);
            self.on_log_deleted(group);
        }
    }

    /// From now on the replica neither votes nor acknowledges.
    pub(super) fn take_offline(&mut self, group: GroupId) {
        self.name_successor(group);
        if let Some((wanted, hard_state)) = self.close(group) {
            self.replicas.close(wanted, hard_state, ClosedFor::Failure);
        }
    }

    /// This node stays alive, so the followers would take seconds to miss their leader.
    fn name_successor(&self, group: GroupId) {
        let (context, Some(status)) = (&self.context, self.raft.status(group)) else { return };
        if let Some(to) = last_successor(&context.cluster.health().view(), group, &status) {
            context.cluster.send_raft(Message {
                group,
                from: context.me,
                to,
                from_incarnation: context.incarnation,
                to_incarnation: self.raft.incarnation_of(to),
                term: status.term,
                body: MessageBody::TimeoutNow,
            });
        }
    }

    /// Removes the replica of a partition in any state, and returns what opens it again.
    pub(super) fn close(&mut self, group: GroupId) -> Option<(WantedPartition, Option<HardState>)> {
        let slot = self.replicas.slot_mut(group)?;
        // Its configuration will come from its log, or from its leader.
        let again = |machine: &Machine, hard_state| {
            let Machine::Partition(partition) = machine else { return None };
            let (config, numbering, replicas) =
                (partition.view().config(), partition.numbering(), slot.target_replicas().to_vec());
            Some((
                WantedPartition { group, founders: Vec::new(), replicas, config, numbering, is_new: false },
                Some(hard_state),
            ))
        };
        let (wanted, hard_state) = match &*slot {
            Slot::AwaitsRepair(waiting) => match &waiting.opening {
                Opening::Partition(wanted) => (wanted.clone(), None),
                Opening::Metadata(_) => return None,
            },
            Slot::Closed(it) => (it.wanted.clone(), it.hard_state),
            Slot::Marking(it) => again(&it.machine, it.options.hard_state)?,
            Slot::Resetting(it) => again(&it.machine, it.hard_state)?,
            Slot::Open(it) => again(&it.machine, it.hard_state)?,
        };
        self.raft.remove_group(group);
        if let Some(term) = self.replicas.get(group).map(|it| it.hard_state.term) {
            self.on_role_changed(group, RoleChange { role: Role::Follower, term, leader: None });
        }
        self.remove_replica(group);
        self.throttled.retain(|(of, _)| *of != group);
        Some((wanted, hard_state))
    }
}
