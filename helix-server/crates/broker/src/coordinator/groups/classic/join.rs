//! JoinGroup: new members, members that rejoin, and the rebalance that waits for all of them.

use std::collections::BTreeSet;

use helix_kafka::wire::fields;
use helix_platform::ordered::CollectOrdered;
use tokio::time::Instant;

use super::membership::{Member, Rebalance, State};
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupError, JoinGroup, JoinRefused, JoinResult, Reply, duration_of};
use crate::coordinator::groups::continuation::{Action, Effects};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::undecided::Change;
use crate::coordinator::machine::Now;

/// How long a new member's JoinGroup may wait. It has no member id yet with which to send heartbeats, and the
/// coordinator does not see whether its connection is open. So the client is expected to retry after this
/// time, as in Kafka.
const NEW_MEMBER_JOIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5 * 60);

/// Shortest wait for static members that have not rejoined. Their own timeouts may be 0.
const MIN_WAIT_FOR_LEADER: std::time::Duration = std::time::Duration::from_secs(1);

/// Most protocols per member. Clients send a handful, and the coordinator stores and compares all of them.
const MAX_PROTOCOLS: usize = 1000;

/// A JoinGroup request in progress.
struct Joining<'a> {
    request: JoinGroup,
    reply: Reply<JoinResult>,
    now: Now,
    effects: &'a mut Effects,
}

impl Joining<'_> {
    fn refuse(self, error: GroupError) {
        refuse(self.reply, error, self.request.member);
    }
}

impl Groups {
    pub(in super::super) fn join(
        &mut self,
        request: JoinGroup,
        reply: Reply<JoinResult>,
        now: Now,
        effects: &mut Effects,
    ) {
        if let Err(error) = self.check_join(&request) {
            return refuse(reply, error, request.member);
        }
        if !request.member.is_empty() && !self.groups.contains_key(&request.group) {
            return refuse(reply, GroupError::UnknownMemberId, request.member);
        }
        let id = request.group.clone();
        self.with_new(&id, now, |groups, group| {
            if let Err(error) = groups.admit_join(group, &request) {
                return refuse(reply, error, request.member);
            }
            if !group.must_be_kept() {
                // Even if the join fails, the group is listed until it expires, as in Kafka.
                group.exists = true;
                group.store_state(effects);
            }
            groups.join_group(group, Joining { request, reply, now, effects });
        });
    }

    pub(in super::super) fn check_join(&self, request: &JoinGroup) -> Result<(), GroupError> {
        let texts = [&request.group, &request.member, &request.client_id, &request.protocol_type];
        let names = request.protocols.iter().map(|protocol| &protocol.name).chain(&request.instance);
        // Member ids consist of one of these texts and a UUID of 36 characters.
        let room_for_id = |text: &String| text.len() <= i16::MAX as usize - 40;
        if request.group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        if !texts.into_iter().chain(names).all(|text| fields::fits(text) && room_for_id(text)) {
            return Err(GroupError::InvalidRequest);
        }
        if request.protocols.len() > MAX_PROTOCOLS {
            return Err(GroupError::TooManyProtocols { limit: MAX_PROTOCOLS });
        }
        let valid = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
        if !valid.contains(&request.session_timeout_ms) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        Ok(())
    }

    fn join_group(&self, group: &mut Group, joining: Joining<'_>) {
        let request = &joining.request;
        if !group.classic.supports(&request.protocol_type, &request.protocols) {
            return joining.refuse(GroupError::InconsistentGroupProtocol);
        }
        if !group.classic.has_room_for(&request.member, self.config.max_size) {
            group.classic.remove_member(&request.member, &GroupError::GroupMaxSizeReached);
            return joining.refuse(GroupError::GroupMaxSizeReached);
        }
        if request.member.is_empty() {
            self.join_new(group, joining);
        } else {
            self.join_known(group, joining);
        }
    }

    fn join_new(&self, group: &mut Group, joining: Joining<'_>) {
        let request = &joining.request;
        let uuid = (self.new_uuid)();
        let id = format!("{}-{uuid}", request.instance.as_ref().unwrap_or(&request.client_id));
        match &request.instance {
            Some(instance) => match group.classic.static_members.get(instance).cloned() {
                Some(predecessor) => self.replace_static(group, &predecessor, id, joining),
                None => self.add(group, id, joining),
            },
            None if request.requires_known_member_id => {
                let until = joining.now.instant + duration_of(request.session_timeout_ms);
                group.classic.pending.insert(id.clone(), until);
                refuse(joining.reply, GroupError::MemberIdRequired, id);
            }
            None => self.add(group, id, joining),
        }
    }

    fn join_known(&self, group: &mut Group, joining: Joining<'_>) {
        let request = &joining.request;
        let id = request.member.clone();
        if group.classic.pending.contains_key(&id) && request.instance.is_none() {
            return self.add(group, id, joining);
        }
        if let Err(error) = group.classic.check_member(&id, request.instance.as_deref()) {
            return joining.refuse(error);
        }
        let same = group.classic.members.get(&id).is_some_and(|member| member.protocols == request.protocols);
        let unchanged = match group.classic.state {
            // The leader rejoins to trigger a new assignment.
            State::Stable => same && !group.classic.is_leader(&id),
            // The first response may have been lost.
            State::CompletingRebalance => same,
            State::PreparingRebalance => false,
            State::Empty => return joining.refuse(GroupError::UnknownMemberId),
        };
        if unchanged {
            return joining.reply.send(Ok(group.classic.joined(&id)));
        }
        self.rejoin(group, joining);
    }

    /// Adds a new member under its new id.
    fn add(&self, group: &mut Group, id: String, joining: Joining<'_>) {
        let Joining { request, reply, now, effects } = joining;
        if let Some(rebalance) = &mut group.classic.rebalance {
            rebalance.member_added = true;
        }
        let protocol_type = request.protocol_type.clone();
        let mut member = Member::new(id, request, now);
        member.joining = Some(reply);
        member.deadline = now.instant + NEW_MEMBER_JOIN_TIMEOUT;
        group.classic.add(member, protocol_type);
        self.rebalance(group, now, effects);
    }

    fn rejoin(&self, group: &mut Group, joining: Joining<'_>) {
        let Joining { request, reply, now, effects } = joining;
        let Some(member) = group.classic.members.get_mut(&request.member) else { return };
        member.rebalance_timeout = duration_of(request.rebalance_timeout_ms);
        member.session_timeout = duration_of(request.session_timeout_ms);
        // If an earlier request of this member is still waiting, its connection is gone.
        member.joining = Some(reply);
        group.classic.set_protocols(&request.member, request.protocols);
        self.rebalance(group, now, effects);
    }

    /// A static member has joined without a member id, because it was restarted. It takes over the place of
    /// its predecessor (KIP-345).
    fn replace_static(&self, group: &mut Group, predecessor: &str, id: String, joining: Joining<'_>) {
        let Joining { request, reply, now, effects } = joining;
        let old_leader = group.classic.leader.clone();
        let can_skip_assignment = request.can_skip_assignment;
        let was_leader = group.classic.is_leader(predecessor);
        let protocol_type = request.protocol_type.clone();
        let Some(old) = group.classic.remove_member(predecessor, &GroupError::FencedInstanceId) else {
            return;
        };
        let mut member = Member::new(id.clone(), request, now);
        member.assignment = old.assignment;
        member.synced = old.synced;
        if was_leader {
            group.classic.leader = Some(id.clone());
        }
        if group.classic.state != State::Stable || changes_protocol(group, &member) {
            member.joining = Some(reply);
            member.deadline = now.instant + NEW_MEMBER_JOIN_TIMEOUT;
            group.classic.add(member, protocol_type);
            return self.rebalance(group, now, effects);
        }
        member.is_new = false;
        member.renew_session(now);
        group.classic.add(member, protocol_type);
        let mut joined = group.classic.joined(&id);
        if can_skip_assignment {
            joined.skip_assignment = was_leader;
        } else {
            // If the member learned that it leads, it would compute a new assignment, of which the others
            // would not learn (KIP-814).
            joined.leader = old_leader.unwrap_or_default();
            joined.members.clear();
        }
        let assignments =
            group.classic.members.values().map(|m| (m.id.as_str(), m.assignment.clone())).collect_map();
        let stored = group.classic.to_store(&assignments);
        if let Some(member) = group.classic.members.get_mut(&id) {
            member.replacing = Some((joined, reply));
        }
        let change = Change::default().group(&group.id, Some(&stored));
        group.write(change, Action::MembersReplaced(vec![id]), effects);
    }

    /// Starts a rebalance, or completes the current one if this was the last member to wait for.
    pub(in super::super) fn rebalance(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        if group.classic.state == State::PreparingRebalance {
            self.maybe_complete_join(group, now, effects);
        } else {
            self.prepare_rebalance(group, now, effects);
        }
    }

    pub(in super::super) fn prepare_rebalance(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        if group.classic.state == State::CompletingRebalance {
            group.classic.clear_assignments(&GroupError::RebalanceInProgress);
        }
        group.classic.sync_deadline = None;
        group.classic.storing = false;
        let timeout = group.classic.rebalance_timeout();
        let (wait, initial) = if group.classic.state == State::Empty {
            let delay = self.config.initial_rebalance_delay;
            (delay, Some(timeout.saturating_sub(delay)))
        } else {
            (timeout, None)
        };
        group.classic.rebalance =
            Some(Rebalance { deadline: now.instant + wait, initial, member_added: false });
        group.classic.enter(State::PreparingRebalance, now);
        self.maybe_complete_join(group, now, effects);
    }

    pub(in super::super) fn maybe_complete_join(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let waits_for_more =
            group.classic.rebalance.as_ref().is_some_and(|rebalance| rebalance.initial.is_some());
        if group.classic.state == State::PreparingRebalance && !waits_for_more && group.classic.all_joined() {
            self.complete_join(group, now, effects);
        }
    }

    /// The deadline for joining has passed.
    pub(in super::super) fn join_timed_out(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let delay = self.config.initial_rebalance_delay;
        let Some(rebalance) = &mut group.classic.rebalance else { return };
        match &mut rebalance.initial {
            Some(left) if rebalance.member_added && !left.is_zero() => {
                let wait = delay.min(*left);
                *left = left.saturating_sub(delay);
                rebalance.member_added = false;
                rebalance.deadline = now.instant + wait;
            }
            _ => self.complete_join(group, now, effects),
        }
    }

    /// Forms the next generation from the members that have joined. Absent static members keep their places.
    fn complete_join(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let absent = |member: &&Member| member.joining.is_none() && member.instance.is_none();
        let absent: Vec<String> =
            group.classic.members.values().filter(absent).map(|m| m.id.clone()).collect();
        for id in absent {
            group.classic.remove_member(&id, &GroupError::UnknownMemberId);
        }
        let waits_for_leader = !group.classic.elect_joined_leader() && !group.classic.members.is_empty();
        if waits_for_leader {
            // Only static members are left, and none has rejoined. They stay until their sessions expire.
            let deadline: Instant = now.instant + group.classic.rebalance_timeout().max(MIN_WAIT_FOR_LEADER);
            group.classic.rebalance = Some(Rebalance { deadline, initial: None, member_added: false });
            return;
        }
        group.classic.rebalance = None;
        group.classic.generation = group.classic.generation.checked_add(1).unwrap_or(1);
        if group.classic.members.is_empty() {
            return self.become_empty(group, now, effects);
        }
        group.classic.protocol = group.classic.select_protocol();
        group.classic.enter(State::CompletingRebalance, now);
        group.classic.sync_deadline = Some(now.instant + group.classic.rebalance_timeout());
        let ids: Vec<String> = group.classic.members.keys().cloned().collect();
        let replaced = group.store_new_ids(effects);
        for id in ids {
            let joined = group.classic.joined(&id);
            let Some(member) = group.classic.members.get_mut(&id) else { continue };
            member.synced = false;
            let Some(reply) = member.joining.take() else { continue };
            member.is_new = false;
            member.renew_session(now);
            if replaced.contains(&id) {
                member.replacing = Some((joined, reply));
            } else {
                reply.send(Ok(joined));
            }
        }
    }

    fn become_empty(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        group.classic.protocol = None;
        group.classic.leader = None;
        group.classic.enter(State::Empty, now);
        group.store_state(effects);
    }
}

/// Whether this member would change the protocol of the group.
fn changes_protocol(group: &Group, member: &Member) -> bool {
    let supports = |name: &String| member.protocols.iter().any(|protocol| protocol.name == *name);
    !group.classic.protocol.as_ref().is_some_and(supports)
}

fn refuse(reply: Reply<JoinResult>, error: GroupError, member: String) {
    reply.send(Err(JoinRefused { error, member }));
}

impl Group {
    /// Writes the last record of the group again with the new ids of joining static members, and returns
    /// these. A new id must be stored before the member learns it: otherwise the next coordinator would know
    /// only the old id, and would refuse the member for good. (Kafka's coordinator has this defect.)
    fn store_new_ids(&mut self, effects: &mut Effects) -> BTreeSet<String> {
        let (mut written, mut ids) = (self.last_written().cloned().unwrap_or_default(), BTreeSet::new());
        for place in &mut written.members {
            let id =
                place.instance_id.as_ref().and_then(|instance| self.classic.static_members.get(instance));
            let member = id.filter(|id| **id != place.id).and_then(|id| self.classic.members.get(id));
            let Some(Member { id, joining: Some(_), .. }) = member else { continue };
            if written.leader.as_ref() == Some(&place.id) {
                written.leader = Some(id.clone());
            }
            place.id.clone_from(id);
            ids.insert(id.clone());
        }
        if !ids.is_empty() {
            let change = Change::default().group(&self.id, Some(&written));
            self.write(change, Action::MembersReplaced(ids.iter().cloned().collect()), effects);
        }
        ids
    }

    /// The replacement of a static member has been stored: answers the new one.
    pub(in super::super) fn replacement_stored(&mut self, member: &str) {
        if let Some((joined, reply)) = self.classic.members.get_mut(member).and_then(|m| m.replacing.take()) {
            reply.send(Ok(joined));
        }
    }

    /// The replacement of a static member was refused. The client retries.
    pub(in super::super) fn replacement_refused(&mut self, member: &str, error: &GroupError) {
        if let Some((_, reply)) = self.classic.members.get_mut(member).and_then(|m| m.replacing.take()) {
            reply.send(Err(JoinRefused { error: error.clone(), member: member.to_owned() }));
        }
    }
}
