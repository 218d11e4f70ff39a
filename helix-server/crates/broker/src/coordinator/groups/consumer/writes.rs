//! Stores the changes of a group's members, and holds responses back until they are committed.
//!
//! A group has one such write in flight, and later changes share the next. So a refused write takes all that
//! was built on it along: the members go back to what is stored.
//!
//! A change of the protocol is one write too, of the old records' tombstones and the new records. Meanwhile
//! the group's calls wait, and the members are restored from the outcome.

use std::time::Duration;

use super::members::Members;
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupCall, GroupError, JoinRefused};
use crate::coordinator::groups::classic::membership::Membership;
use crate::coordinator::groups::continuation::{Action, Effects};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::share::call::ShareCall;
use crate::coordinator::groups::undecided::Change;
use crate::coordinator::machine::Now;

/// The pause after a refused return to the classic protocol.
const RETURN_PAUSE: Duration = Duration::from_secs(10);

impl Group {
    /// Whether the members in memory are those that are stored, so that they can be converted or deleted.
    pub(in super::super) fn is_at_rest(&self) -> bool {
        !self.consumers.is_writing() && !self.undecided.has_group()
    }

    /// Replaces the members of the classic protocol.
    pub(in super::super) fn convert(&mut self, mut members: Members, effects: &mut Effects) {
        let mut change = Change::default().group(&self.id, None);
        change.reserved_bytes = members.bytes();
        change.extend(members.take_changes(&self.id));
        self.consumers.is_converting = true;
        self.write(change, Action::GroupStored, effects);
    }
}

impl Groups {
    /// Begins the next write of the members, if there is one.
    pub(super) fn store_members(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let consumers = &mut group.consumers;
        let Some(members) = consumers.members.as_mut().filter(|members| members.writing.is_empty()) else {
            return;
        };
        if members.changed.is_empty() {
            std::mem::take(&mut consumers.next).into_iter().for_each(|respond| respond(None));
            return self.return_to_classic(group, now, effects);
        }
        let mut change = Change::default();
        change.extend(members.take_changes(&group.id));
        consumers.in_flight = std::mem::take(&mut consumers.next);
        group.write(change, Action::MembersStored, effects);
    }

    fn return_to_classic(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let Some(members) = group.consumers.members.as_ref().filter(|it| it.are_all_classic()) else {
            return;
        };
        let cluster = (self.cluster)(&group.id);
        let may_return = cluster.settings.migration.downgrades()
            && members.len() <= self.config.max_size
            && group.consumers.return_at.is_none_or(|at| at <= now.instant);
        if let Some(stored) = may_return.then(|| members.to_classic(&cluster.image, now)).flatten() {
            group.consumers.return_at = Some(now.instant + RETURN_PAUSE);
            group.write(Change::default().group(&group.id, Some(&stored)), Action::GroupStored, effects);
        }
    }

    /// Removes the members whose time is over.
    pub(in super::super) fn expire_consumers(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        if let Some(members) = &mut group.consumers.members {
            members.expire(&group.id, now);
        }
        self.store_members(group, now, effects);
    }

    /// The outcome of a write of the members is known.
    pub(in super::super) fn members_written(
        &self,
        group: &mut Group,
        error: Option<&GroupError>,
        now: Now,
        effects: &mut Effects,
    ) {
        let settings = error.map(|_| self.cluster_of(group).settings);
        let consumers = &mut group.consumers;
        if let Some(settings) = settings {
            consumers.in_flight.append(&mut consumers.next);
            consumers.members = Members::restore(&consumers.stored, &settings, now);
        }
        std::mem::take(&mut consumers.in_flight).into_iter().for_each(|respond| respond(error.cloned()));
        if let Some(members) = &mut consumers.members {
            members.writing.clear();
        }
        self.store_members(group, now, effects);
    }

    /// The outcome of a write with the group's classic record is known.
    pub(in super::super) fn group_written(
        &self,
        group: &mut Group,
        error: Option<&GroupError>,
        now: Now,
        effects: &mut Effects,
    ) {
        if !std::mem::take(&mut group.consumers.is_converting) {
            return;
        }
        if let Some(error) = error {
            let parked = std::mem::take(&mut group.consumers.parked);
            group.consumers.parked.extend(parked.into_iter().filter_map(|call| refuse_joining(call, error)));
            return;
        }
        group.classic.members.values_mut().for_each(|member| member.refuse(&GroupError::RebalanceInProgress));
        (group.classic, group.consumers.return_at) = (Membership::new(now.unix_ms), None);
        self.restore(group, now, effects);
    }
}

/// Fails a call that would start the same conversion again. Returns every other one.
fn refuse_joining(call: GroupCall, error: &GroupError) -> Option<GroupCall> {
    match call {
        GroupCall::ConsumerHeartbeat(_, reply) => reply.send(Err(error.clone())),
        GroupCall::Join(request, reply) => {
            reply.send(Err(JoinRefused { error: error.clone(), member: request.member }));
        }
        GroupCall::Share(_, call @ (ShareCall::Heartbeat(..) | ShareCall::Reset(..))) => {
            call.refuse(error.clone());
        }
        other => return Some(other),
    }
    None
}
