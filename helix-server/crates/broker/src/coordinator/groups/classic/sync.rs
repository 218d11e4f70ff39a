//! SyncGroup: the leader's assignments are stored, then every member gets its own.

use std::collections::BTreeMap;

use helix_platform::ordered::CollectOrdered;

use super::membership::State;
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupError, Reply, SyncGroup, SyncResult};
use crate::coordinator::groups::continuation::{Action, Effects};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::undecided::Change;
use crate::coordinator::machine::Now;

impl Groups {
    pub(in super::super) fn sync(
        &mut self,
        request: &SyncGroup,
        reply: Reply<SyncResult>,
        now: Now,
        effects: &mut Effects,
    ) {
        let id = request.group.clone();
        let mut reply = Some(reply);
        self.with(&id, |groups, group| {
            let Some(reply) = reply.take() else { return };
            match check(group, request) {
                Ok(()) => groups.sync_member(group, request, reply, now, effects),
                Err(error) => reply.send(Err(error)),
            }
        });
        if let Some(reply) = reply {
            let empty = id.is_empty();
            reply.send(Err(if empty { GroupError::InvalidGroupId } else { GroupError::UnknownMemberId }));
        }
    }

    fn sync_member(
        &self,
        group: &mut Group,
        request: &SyncGroup,
        reply: Reply<SyncResult>,
        now: Now,
        effects: &mut Effects,
    ) {
        let Some(member) = group.classic.members.get_mut(&request.member) else { return };
        member.synced = true;
        member.renew_session(now);
        if group.classic.state == State::Stable {
            let member = &group.classic.members[&request.member];
            reply.send(Ok(group.classic.synced(member)));
        } else {
            member.syncing = Some(reply);
            if group.classic.is_leader(&request.member) && !group.classic.storing {
                self.store_assignments(group, request, now, effects);
            }
        }
        if group.classic.members.values().all(|member| member.synced) {
            group.classic.sync_deadline = None;
        }
    }

    fn store_assignments(&self, group: &mut Group, request: &SyncGroup, now: Now, effects: &mut Effects) {
        let assignments: BTreeMap<&str, _> =
            request.assignments.iter().map(|(member, bytes)| (member.as_str(), bytes.clone())).collect_map();
        let (record, generation) = (group.classic.to_store(&assignments), group.classic.generation);
        if let Err(error) = self.admit_record(group, &record) {
            return self.assignment_refused(group, generation, &error, now, effects);
        }
        group.classic.storing = true;
        let change = Change::default().group(&group.id, Some(&record));
        group.write(change, Action::AssignmentStored { generation }, effects);
    }

    /// The assignments were refused: the members have to join again.
    pub(in super::super) fn assignment_refused(
        &self,
        group: &mut Group,
        generation: i32,
        error: &GroupError,
        now: Now,
        effects: &mut Effects,
    ) {
        if group.classic.generation != generation || group.classic.state != State::CompletingRebalance {
            return;
        }
        group.classic.clear_assignments(error);
        self.prepare_rebalance(group, now, effects);
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub(in super::super) fn sync_timed_out(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        group.classic.sync_deadline = None;
        if !matches!(group.classic.state, State::CompletingRebalance | State::Stable) {
            return;
        }
        let expired: Vec<String> = group
            .classic
            .members
            .values()
            .filter(|member| !member.synced)
            .map(|member| member.id.clone())
            .collect();
        for id in &expired {
            group.classic.remove_member(id, &GroupError::UnknownMemberId);
        }
        if !expired.is_empty() {
            self.prepare_rebalance(group, now, effects);
        }
    }
}

fn check(group: &Group, request: &SyncGroup) -> Result<(), GroupError> {
    group.classic.check_generation(&request.member, request.instance.as_deref(), request.generation)?;
    let differs =
        |requested: &Option<String>, actual: &Option<String>| requested.is_some() && requested != actual;
    if differs(&request.protocol_type, &group.classic.protocol_type)
        || differs(&request.protocol, &group.classic.protocol)
    {
        return Err(GroupError::InconsistentGroupProtocol);
    }
    match group.classic.state {
        State::Empty => Err(GroupError::UnknownMemberId),
        State::PreparingRebalance => Err(GroupError::RebalanceInProgress),
        State::CompletingRebalance | State::Stable => Ok(()),
    }
}

impl Group {
    /// The assignments of this generation have been committed and replayed into [`Group::stored`]: gives them
    /// to the members.
    pub(in super::super) fn assignment_stored(&mut self, generation: i32, now: Now) {
        let is_current = self.classic.storing && self.classic.generation == generation;
        let Some(stored) = self.stored.as_ref().filter(|_| is_current) else { return };
        self.classic.storing = false;
        for stored_member in &stored.members {
            if let Some(member) = self.classic.members.get_mut(&stored_member.id) {
                member.assignment = stored_member.assignment.clone();
            }
        }
        self.classic.enter(State::Stable, now);
        let ids: Vec<String> = self.classic.members.keys().cloned().collect();
        for id in ids {
            let synced = self.classic.synced(&self.classic.members[&id]);
            let Some(member) = self.classic.members.get_mut(&id) else { continue };
            if let Some(reply) = member.syncing.take() {
                member.renew_session(now);
                reply.send(Ok(synced));
            }
        }
    }
}
