//! Takes replicas from one state to the next, as `shard/replicas/life_cycle/mod.rs` decides, and starts the
//! effects.

use helix_raft::{GroupId, Role, RoleChange};

use super::life_cycle;
use super::life_cycle::{AfterReset, Effect, ReplicaEvent, State};
use super::record::ReplicaRecord;
use crate::shard::core::Shard;
use crate::shard::log_dirs::choice::DirChoice;

impl Shard {
    /// Whether an event would concern a replica in its present state.
    pub(super) fn accepts(&self, group: GroupId, event: ReplicaEvent) -> bool {
        life_cycle::next(self.replicas.state(group), event).is_some()
    }

    /// Applies an event to a replica. Returns false if the event is outdated, or its effect has failed. A
    /// failure takes the replica out of service.
    pub(crate) fn change_state(&mut self, group: GroupId, event: ReplicaEvent) -> bool {
        let is_accepted = self.accepts(group, event);
        let result = self.try_change_state(group, event);
        if let Err(reason) = &result {
            self.put_out_of_service(group, reason);
        }
        debug_assert!(
            self.replicas.find(group).is_none_or(ReplicaRecord::is_consistent),
            "group {group} is {:?} after {event:?}, but its record doesn't fit that",
            self.replicas.state(group)
        );
        is_accepted && result.is_ok()
    }

    /// Applies an event as part of an effect, whose caller deals with a failure.
    ///
    /// # Errors
    /// If the replica's log, state or vote is unusable.
    pub(super) fn try_change_state(&mut self, group: GroupId, event: ReplicaEvent) -> Result<(), String> {
        let state = self.replicas.state(group);
        let Some((next, effect)) = life_cycle::next(state, event) else { return Ok(()) };
        if state == State::Open {
            self.remove_replica(group, next);
        }
        self.replicas.set_state(group, next);
        self.carry_out(group, effect)
    }

    fn carry_out(&mut self, group: GroupId, effect: Effect) -> Result<(), String> {
        match effect {
            Effect::Wait => {}
            Effect::ChooseDirectory => DirChoice::of(&self.context, group).assign_first(),
            Effect::ChooseRefill => self.refill(group, DirChoice::of(&self.context, group).best().number),
            Effect::Open(origin) => self.open_from(group, origin)?,
            Effect::Reload(at_damage) => self.load(group, at_damage)?,
            Effect::RequestRepair(index) => self.request_repair(group, index),
            Effect::Serve => self.serve(group)?,
            Effect::StoreVote => self.store_vote(group),
            Effect::GiveUp => self.rescue.give_up(&self.context, group, None, true),
            Effect::DeleteLog => self.delete_log(group),
            Effect::Release => self.begin_release(group),
            Effect::Refill(dir) => self.begin_refill(group, dir)?,
            Effect::RecordRefill => DirChoice::of(&self.context, group).record_refill(),
            Effect::EndRefill => {
                self.context.damaged.mark([group]);
                self.end_reset(group, AfterReset::Recover)?;
            }
            Effect::EndReset(after) => self.end_reset(group, after)?,
        }
        Ok(())
    }

    /// Removes a replica from Raft, from the clients' view and from every queue of work. Its record stays.
    fn remove_replica(&mut self, group: GroupId, next: State) {
        self.replicas.record_mut(group).reopens_recovering =
            self.raft.status(group).is_some_and(|it| it.recovering);
        self.raft.remove_group(group);
        // The node stays alive, so the others would not notice that the group has lost its leader.
        if matches!(next, State::Moving | State::Offline(_)) {
            let term = self.replicas.record(group).hard_state.unwrap_or_default().term;
            self.on_role_changed(group, RoleChange { role: Role::Follower, term, leader: None });
        }
        self.context.partitions.remove(group);
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.stop_serving(replica.applied_term);
            if replica.announced.take().is_some() {
                self.context.metrics.leadership_lost();
            }
        }
        self.tails.close(group);
        self.work.forget(group);
        self.refills.forget(group);
        self.waits.forget(group);
    }
}
