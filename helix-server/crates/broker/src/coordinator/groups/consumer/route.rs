//! Takes the calls that concern the members of a group of the consumer protocol, or that change its protocol.

use super::call::{Beat, ConsumerHeartbeat, JOINS};
use super::members::Members;
use super::state::Respond;
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupCall, GroupError, JoinGroup, JoinRefused, JoinResult, Reply};
use crate::coordinator::groups::continuation::{Action, Effects};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::records::StoredGroup;
use crate::coordinator::groups::space::MEMBER_BYTES;
use crate::coordinator::groups::undecided::Change;
use crate::coordinator::machine::Now;

impl Groups {
    /// Returns the call if it is not one of those.
    pub(in super::super) fn take_for_consumers(
        &mut self,
        call: GroupCall,
        now: Now,
        effects: &mut Effects,
    ) -> Option<GroupCall> {
        let is_involved = |id: &&str| {
            let consumers = self.groups.get(*id).map(|group| &group.consumers);
            matches!(call, GroupCall::ConsumerHeartbeat(..))
                || consumers.is_some_and(|it| {
                    (it.members.is_some() && !matches!(call, GroupCall::Share(..))) || it.is_converting
                })
        };
        let Some(id) = call.group().filter(is_involved).map(str::to_owned) else { return Some(call) };
        self.with_new(&id, now, |groups, group| groups.route(group, call, now, effects))
    }

    fn route(
        &self,
        group: &mut Group,
        call: GroupCall,
        now: Now,
        effects: &mut Effects,
    ) -> Option<GroupCall> {
        let is_empty = group.consumers.members.as_ref().map(Members::is_empty);
        let converts = matches!(
            (&call, is_empty),
            (GroupCall::ConsumerHeartbeat(..), None)
                | (GroupCall::Join(..) | GroupCall::Delete(..), Some(true))
        );
        if group.consumers.is_converting || (converts && !group.is_at_rest()) {
            group.consumers.parked.push(call);
            return None;
        }
        match call {
            GroupCall::ConsumerHeartbeat(request, reply) if converts => {
                self.upgrade(group, request, reply, now, effects);
            }
            GroupCall::Join(request, reply) if converts => {
                self.reuse_as_classic(group, request, reply, now, effects);
            }
            call => return self.serve(group, call, now, effects),
        }
        None
    }

    pub(in super::super) fn serve(
        &self,
        group: &mut Group,
        call: GroupCall,
        now: Now,
        effects: &mut Effects,
    ) -> Option<GroupCall> {
        let space = group.space(&self.config.limits);
        let (cluster, Some(members)) = (self.cluster_of(group), &mut group.consumers.members) else {
            return Some(call);
        };
        let (is_stored, respond) = match call {
            GroupCall::ConsumerHeartbeat(mut request, reply) => {
                let matched = request.matched.take().map(|matched| *matched);
                let result = members.heartbeat(&request, matched, &cluster, &space, now);
                if result.is_ok() {
                    effects.sends.extend(members.refresh_pattern(&request, &cluster, now));
                }
                (members.is_stored(&request.member), respond(reply, result, |error| error))
            }
            GroupCall::Join(request, reply) => {
                let member = request.member.clone();
                let checked =
                    self.check_join(&request).map_err(|error| JoinRefused { error, member: member.clone() });
                let result = checked
                    .and_then(|()| members.join_classic(request, (self.new_uuid)(), &cluster, &space, now));
                (result.is_err(), respond(reply, result, |error| JoinRefused { error, member }))
            }
            GroupCall::Sync(request, reply) => {
                let result = members.sync_classic(&request, &cluster, now);
                (members.is_stored(&request.member), respond(reply, result, |error| error))
            }
            GroupCall::Heartbeat(request, reply) => (
                true,
                respond(reply, members.heartbeat_classic(&request, &cluster, &space, now), |error| error),
            ),
            GroupCall::Leave(request, reply) => {
                let left = request.members.into_iter().map(|who| members.leave(who, now)).collect();
                (false, respond(reply, Ok(left), |error| error))
            }
            GroupCall::Matched(matched) => {
                members.pattern_refreshed(matched, &space, now);
                self.store_members(group, now, effects);
                return None;
            }
            other => return Some(other),
        };
        group.consumers.respond(is_stored, respond);
        self.store_members(group, now, effects);
        None
    }

    /// The first member of the consumer protocol converts the group, and is then taken as any other.
    fn upgrade(
        &self,
        group: &mut Group,
        request: ConsumerHeartbeat,
        reply: Reply<Result<Beat, GroupError>>,
        now: Now,
        effects: &mut Effects,
    ) {
        if request.epoch != JOINS {
            // It joins again. The group may have turned back, or expired, while the member was away.
            return reply.send(Err(GroupError::UnknownMemberId));
        }
        let (cluster, space) = ((self.cluster)(&group.id), group.space(&self.config.limits));
        if let Err(error) = space.admit_joining(MEMBER_BYTES, false) {
            return reply.send(Err(error));
        }
        let converted = match group.classic.members.len() {
            1.. if !cluster.settings.migration.upgrades() => {
                Err("group.consumer.migration.policy forbids it".to_owned())
            }
            size if size >= cluster.settings.max_size => {
                Err("it has group.consumer.max.size members".to_owned())
            }
            _ => Members::from_classic(&group.classic, &cluster.image, &space, now),
        };
        match converted {
            Ok(members) => {
                group.convert(members, effects);
                group.consumers.parked.push(GroupCall::ConsumerHeartbeat(request, reply));
            }
            Err(reason) => reply.send(Err(GroupError::NotConverted(reason))),
        }
    }

    /// A member of the classic protocol joins a group without members.
    fn reuse_as_classic(
        &self,
        group: &mut Group,
        request: JoinGroup,
        reply: Reply<JoinResult>,
        now: Now,
        effects: &mut Effects,
    ) {
        if let Err(error) = self.check_join(&request).and_then(|()| self.admit_join(group, &request)) {
            return reply.send(Err(JoinRefused { error, member: request.member }));
        }
        let empty = StoredGroup {
            protocol_type: request.protocol_type.clone(),
            since_ms: now.unix_ms,
            ..StoredGroup::default()
        };
        group.write(Change::default().group(&group.id, Some(&empty)), Action::GroupStored, effects);
        group.consumers.parked.push(GroupCall::Join(request, reply));
    }
}

fn respond<T: Send + 'static, E: Send + 'static>(
    reply: Reply<Result<T, E>>,
    result: Result<T, E>,
    refusal: impl FnOnce(GroupError) -> E + Send + 'static,
) -> Respond {
    Box::new(move |error| reply.send(error.map_or(result, |error| Err(refusal(error)))))
}
