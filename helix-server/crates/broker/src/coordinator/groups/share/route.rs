//! Takes the calls about share groups. A group id has one type until the group is deleted.

use std::collections::BTreeSet;

use helix_platform::ops::reports::share_offsets::Backlog;

use super::call::{ShareCall, Start, Starts};
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupCall, GroupError, OffsetResults};
use crate::coordinator::groups::committed::DeleteOffsets;
use crate::coordinator::groups::consumer::call::JOINS;
use crate::coordinator::groups::consumer::members::Members;
use crate::coordinator::groups::continuation::Effects;
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::space::MEMBER_BYTES;
use crate::coordinator::machine::{Now, Reply};

impl Groups {
    /// Refuses a call that only groups of other types take; returns every other call.
    pub(in super::super) fn refuse_for_share_group(&self, call: GroupCall) -> Option<GroupCall> {
        match call {
            GroupCall::Share(..) | GroupCall::FetchOffsets(..) | GroupCall::Delete(..) => Some(call),
            _ if !call.group().and_then(|id| self.groups.get(id)).is_some_and(Group::is_share_group) => {
                Some(call)
            }
            GroupCall::Join(..) => call.refuse(GroupError::InconsistentGroupProtocol),
            GroupCall::CommitOffsets(..) => call.refuse(GroupError::GroupIdNotFound),
            _ => call.refuse(GroupError::OtherType("a share group")),
        }
    }

    pub(in super::super) fn take_share_call(
        &mut self,
        id: &str,
        call: ShareCall,
        now: Now,
        effects: &mut Effects,
    ) {
        let Some(group) = self.groups.get(id).filter(|group| group.is_share_group()) else {
            return self
                .with_new(id, now, |groups, group| groups.create_share_group(group, call, now, effects));
        };
        match call {
            ShareCall::Describe(reply) => reply.send(self.describe_members(group)),
            ShareCall::Starts(reply) => reply.send(starts(group)),
            ShareCall::Heartbeat(request, reply) => self.with_new(id, now, |groups, group| {
                groups.serve(group, GroupCall::ConsumerHeartbeat(*request, reply), now, effects);
            }),
            ShareCall::FromLeader(partition, call, reply) => self.with_new(id, now, |groups, group| {
                groups.answer_leader(group, (partition, call), reply, now, effects);
            }),
            // The members may have moved here for other topics than those of the copies.
            ShareCall::Reset(request, reply)
                if group.is_empty() || request.offsets.iter().all(|it| it.copy.is_some()) =>
            {
                self.with_new(id, now, |groups, group| groups.commit_in(group, request, reply, now, effects));
            }
            ShareCall::Forget(topics, reply) if group.is_empty() => self.forget(id, &topics, reply, effects),
            ShareCall::Reset(..) | ShareCall::Forget(..) => call.refuse(GroupError::NonEmptyGroup),
        }
    }

    fn create_share_group(&self, group: &mut Group, call: ShareCall, now: Now, effects: &mut Effects) {
        let admitted = match &call {
            _ if group.must_be_kept() => Err(GroupError::OtherType("a consumer group")),
            // It joins again.
            ShareCall::Heartbeat(request, _) if request.epoch != JOINS => Err(GroupError::UnknownMemberId),
            ShareCall::Heartbeat(..) | ShareCall::Reset(..) => {
                group.space(&self.config.limits).admit_joining(MEMBER_BYTES, false)
            }
            _ => Err(GroupError::GroupIdNotFound),
        };
        if let Err(error) = admitted {
            return call.refuse(error);
        }
        group.convert(Members::of_share_group(now), effects);
        group.consumers.parked.push(GroupCall::Share(group.id.clone(), call));
    }

    fn forget(
        &mut self,
        id: &str,
        topics: &BTreeSet<String>,
        reply: Reply<Result<OffsetResults, GroupError>>,
        effects: &mut Effects,
    ) {
        let all = self.groups[id].expected_offsets().into_keys();
        let keys = all.filter(|key| topics.contains(&*key.topic)).cloned().collect();
        self.delete_offsets(DeleteOffsets { group: id.to_owned(), keys }, reply, effects);
    }
}

fn starts(group: &Group) -> Starts {
    let all = group.offsets.iter().map(|(key, it)| {
        (
            key.clone(),
            Start { offset: it.offset, leader_epoch: it.leader_epoch, backlog: Backlog::parse(&it.metadata) },
        )
    });
    all.collect()
}
