//! The members of one group, the state of their rebalance, and the rules that all requests share.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::coordinator::groups::call::{
    GroupError, JoinGroup, JoinRefused, JoinResult, Joined, JoinedMember, Protocol, Reply, SyncResult,
    Synced, duration_of,
};
use crate::coordinator::groups::records::{StoredGroup, StoredMember};
use crate::coordinator::groups::space::{MEMBER_BYTES, TEXT_BYTES};
use crate::coordinator::machine::Now;

/// The state of a group, as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum State {
    /// No members, but perhaps offsets.
    Empty,
    /// Waits for the members to join.
    PreparingRebalance,
    /// The members have joined and wait for the leader's assignment.
    CompletingRebalance,
    /// Every member can get its assignment.
    Stable,
}

impl State {
    /// Its name in Kafka.
    pub(in super::super) const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// The wait for members to join.
#[derive(Debug)]
pub(in super::super) struct Rebalance {
    pub(in super::super) deadline: Instant,
    /// Set for the first rebalance of an empty group, which always lasts until the deadline. While more
    /// members join, the deadline is extended, by this time in total at most (KIP-134).
    pub(in super::super) initial: Option<Duration>,
    /// A member has joined since the deadline was set.
    pub(in super::super) member_added: bool,
}

#[derive(Debug)]
pub(in super::super) struct Member {
    pub(in super::super) id: String,
    pub(in super::super) instance: Option<String>,
    pub(in super::super) client_id: String,
    pub(in super::super) client_host: String,
    pub(in super::super) session_timeout: Duration,
    pub(in super::super) rebalance_timeout: Duration,
    pub(in super::super) protocols: Vec<Protocol>,
    pub(in super::super) assignment: Bytes,
    /// It has not received its first JoinGroup response yet, so it cannot send heartbeats.
    pub(in super::super) is_new: bool,
    /// Its protocols come from the log.
    pub(super) is_restored: bool,
    /// A JoinGroup that waits for the rebalance.
    pub(in super::super) joining: Option<Reply<JoinResult>>,
    /// A SyncGroup that waits for the assignment.
    pub(in super::super) syncing: Option<Reply<SyncResult>>,
    /// It has sent SyncGroup in this generation.
    pub(in super::super) synced: bool,
    /// The JoinGroup response of a static member that replaced another one, held back until that is stored.
    pub(in super::super) replacing: Option<(Joined, Reply<JoinResult>)>,
    /// When its session expires.
    pub(in super::super) deadline: Instant,
}

impl Member {
    pub(in super::super) fn new(id: String, request: JoinGroup, now: Now) -> Self {
        Self {
            id,
            instance: request.instance,
            client_id: request.client_id,
            client_host: request.client_host,
            session_timeout: duration_of(request.session_timeout_ms),
            rebalance_timeout: duration_of(request.rebalance_timeout_ms),
            protocols: request.protocols,
            assignment: Bytes::new(),
            is_new: true,
            is_restored: false,
            joining: None,
            syncing: None,
            synced: false,
            replacing: None,
            deadline: now.instant,
        }
    }

    fn restored(stored: StoredMember, protocol: Option<&str>, now: Now) -> Self {
        let session_timeout = duration_of(stored.session_timeout_ms);
        let name = protocol.unwrap_or_default().to_owned();
        Self {
            id: stored.id,
            instance: stored.instance_id,
            client_id: stored.client_id,
            client_host: stored.client_host,
            session_timeout,
            rebalance_timeout: duration_of(stored.rebalance_timeout_ms),
            protocols: vec![Protocol { name, metadata: stored.subscription }],
            assignment: stored.assignment,
            is_new: false,
            is_restored: true,
            joining: None,
            syncing: None,
            synced: true,
            replacing: None,
            deadline: now.instant + session_timeout,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        // The id may come from an earlier request, with a longer client id.
        member_bytes(&self.client_id, self.instance.as_deref(), &self.protocols).max(2 * self.id.len())
    }

    /// Restarts the session, because the member has sent a request.
    pub(in super::super) fn renew_session(&mut self, now: Now) {
        self.deadline = now.instant + self.session_timeout;
    }

    /// When the session expires. It does not expire while the member waits for a response, because it cannot
    /// send heartbeats then.
    pub(in super::super) fn expires_at(&self) -> Option<Instant> {
        let waits = self.joining.is_some() && !self.is_new || self.syncing.is_some();
        (!waits).then_some(self.deadline)
    }

    pub(in super::super) fn metadata_for(&self, protocol: Option<&str>) -> Bytes {
        let spoken = self.protocols.iter().find(|spoken| Some(spoken.name.as_str()) == protocol);
        spoken.map(|spoken| spoken.metadata.clone()).unwrap_or_default()
    }

    /// Answers all waiting requests of the member with an error.
    pub(in super::super) fn refuse(&mut self, error: &GroupError) {
        if let Some(reply) = self.joining.take() {
            reply.send(Err(JoinRefused { error: error.clone(), member: self.id.clone() }));
        }
        if let Some((_, reply)) = self.replacing.take() {
            reply.send(Err(JoinRefused { error: error.clone(), member: self.id.clone() }));
        }
        self.refuse_sync(error);
    }

    pub(in super::super) fn refuse_sync(&mut self, error: &GroupError) {
        if let Some(reply) = self.syncing.take() {
            reply.send(Err(error.clone()));
        }
    }

    fn stored(&self, protocol: Option<&str>, assignment: Bytes) -> StoredMember {
        let ms = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        StoredMember {
            id: self.id.clone(),
            instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: ms(self.rebalance_timeout),
            session_timeout_ms: ms(self.session_timeout),
            subscription: self.metadata_for(protocol),
            assignment,
        }
    }
}

/// The memory of a member, whose id repeats one of its names. The assignment counts with the group's record.
pub(super) fn member_bytes(client_id: &str, instance: Option<&str>, protocols: &[Protocol]) -> usize {
    let protocols: usize =
        protocols.iter().map(|it| 2 * (TEXT_BYTES + it.name.len()) + it.metadata.len()).sum();
    (MEMBER_BYTES / 4 + 3 * client_id.len() + 5 * instance.map_or(0, str::len) + protocols).max(MEMBER_BYTES)
}

/// A pending id holds the room for its member.
pub(super) fn pending_bytes(id: &str) -> usize {
    id.len().max(MEMBER_BYTES)
}

/// The names of protocols, without duplicates.
fn names(protocols: &[Protocol]) -> impl Iterator<Item = &str> {
    let names: BTreeSet<&str> = protocols.iter().map(|protocol| protocol.name.as_str()).collect();
    names.into_iter()
}

#[derive(Debug)]
pub(in super::super) struct Membership {
    pub(in super::super) state: State,
    /// When its state last changed, in milliseconds since 1970.
    pub(in super::super) since_ms: i64,
    pub(in super::super) generation: i32,
    pub(in super::super) protocol_type: Option<String>,
    pub(in super::super) protocol: Option<String>,
    pub(in super::super) leader: Option<String>,
    pub(in super::super) members: BTreeMap<String, Member>,
    member_bytes: usize,
    /// Number of members that support each protocol.
    supported: BTreeMap<String, usize>,
    /// Member ids by instance id (KIP-345).
    pub(in super::super) static_members: BTreeMap<String, String>,
    /// Member ids that were given to clients, and until when the clients have to join with them (KIP-394).
    pub(in super::super) pending: BTreeMap<String, Instant>,
    pub(in super::super) rebalance: Option<Rebalance>,
    /// Until when members have to send SyncGroup.
    pub(in super::super) sync_deadline: Option<Instant>,
    /// The leader's assignment is being written.
    pub(in super::super) storing: bool,
}

impl Membership {
    pub(in super::super) fn new(now_ms: i64) -> Self {
        Self {
            state: State::Empty,
            since_ms: now_ms,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            member_bytes: 0,
            supported: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending: BTreeMap::new(),
            rebalance: None,
            sync_deadline: None,
            storing: false,
        }
    }

    /// Restores the members from the last record. Each has a full session timeout to send a heartbeat.
    pub(in super::super) fn restore(&mut self, stored: StoredGroup, now: Now) {
        self.state = if stored.members.is_empty() { State::Empty } else { State::Stable };
        self.since_ms = stored.since_ms;
        self.generation = stored.generation;
        self.protocol_type = (!stored.protocol_type.is_empty()).then_some(stored.protocol_type);
        self.leader = stored.leader;
        for member in stored.members {
            if let Some(instance) = &member.instance_id {
                self.static_members.insert(instance.clone(), member.id.clone());
            }
            let member = Member::restored(member, stored.protocol.as_deref(), now);
            self.insert(member);
        }
        self.protocol = stored.protocol;
    }

    /// The record of the group, with these assignments. Members without one get an empty assignment.
    pub(in super::super) fn to_store(&self, assignments: &BTreeMap<&str, Bytes>) -> StoredGroup {
        let protocol = self.protocol.as_deref();
        let members = self.members.values().map(|member| {
            let assignment = assignments.get(member.id.as_str()).cloned().unwrap_or_default();
            member.stored(protocol, assignment)
        });
        StoredGroup {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since_ms: self.since_ms,
            members: members.collect(),
        }
    }

    pub(in super::super) fn enter(&mut self, state: State, now: Now) {
        self.state = state;
        self.since_ms = now.unix_ms;
    }

    pub(in super::super) fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// The longest rebalance timeout of all members.
    pub(in super::super) fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// Its memory.
    pub(in super::super) fn bytes(&self) -> usize {
        let texts =
            [&self.protocol_type, &self.protocol, &self.leader].into_iter().flatten().map(String::len);
        self.member_bytes + self.pending.keys().map(|id| pending_bytes(id)).chain(texts).sum::<usize>()
    }

    /// The earliest deadline of the group.
    pub(in super::super) fn next_deadline(&self) -> Option<Instant> {
        let members = self.members.values().filter_map(Member::expires_at);
        let pending = self.pending.values().copied();
        let rebalance = self.rebalance.as_ref().map(|rebalance| rebalance.deadline);
        members.chain(pending).chain(rebalance).chain(self.sync_deadline).min()
    }

    // ----------------------------------------------------------------------------------------------------
    // Members

    /// Checks that a request comes from a current member.
    ///
    /// # Errors
    /// [`GroupError::UnknownMemberId`], or [`GroupError::FencedInstanceId`] if another member has taken its
    /// instance id. A request without a member id is not fenced, unlike in Kafka: librdkafka sends such a
    /// heartbeat when its session has expired, and treats fencing as a fatal error.
    pub(in super::super) fn check_member(
        &self,
        member: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(GroupError::UnknownMemberId),
                Some(known) if known != member && !member.is_empty() => {
                    return Err(GroupError::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) { Ok(()) } else { Err(GroupError::UnknownMemberId) }
    }

    /// As [`Self::check_member`], and checks the generation.
    pub(in super::super) fn check_generation(
        &self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), GroupError> {
        self.check_member(member, instance)?;
        if generation == self.generation { Ok(()) } else { Err(GroupError::IllegalGeneration) }
    }

    pub(in super::super) fn add(&mut self, member: Member, protocol_type: String) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type);
        }
        self.pending.remove(&member.id);
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.insert(member);
    }

    fn insert(&mut self, member: Member) {
        self.member_bytes += member.bytes();
        names(&member.protocols).for_each(|name| *self.supported.entry(name.to_owned()).or_default() += 1);
        self.members.insert(member.id.clone(), member);
    }

    /// Replaces the protocols of a member.
    pub(in super::super) fn set_protocols(&mut self, member: &str, protocols: Vec<Protocol>) {
        if let Some(mut member) = self.detach(member) {
            (member.protocols, member.is_restored) = (protocols, false);
            self.insert(member);
        }
    }

    fn detach(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.member_bytes -= member.bytes();
        for name in names(&member.protocols) {
            if let Some(count) = self.supported.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(name);
                }
            }
        }
        Some(member)
    }

    /// Removes a member, and answers its waiting requests with `error`.
    pub(in super::super) fn remove_member(&mut self, id: &str, error: &GroupError) -> Option<Member> {
        let mut member = self.detach(id)?;
        member.refuse(error);
        if let Some(instance) = &member.instance
            && self.static_members.get(instance).is_some_and(|known| known == id)
        {
            self.static_members.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Whether the group may take this member if it is limited to `max_size` members.
    pub(in super::super) fn has_room_for(&self, member: &str, max_size: usize) -> bool {
        let joining = || self.members.values().filter(|member| member.joining.is_some()).count();
        match self.state {
            State::Empty => true,
            // The limit may have been lowered: the first members to rejoin stay.
            State::PreparingRebalance => {
                self.members.get(member).is_some_and(|member| member.joining.is_some())
                    || joining() < max_size
            }
            State::CompletingRebalance | State::Stable => {
                self.members.contains_key(member) || self.members.len() < max_size
            }
        }
    }

    // ----------------------------------------------------------------------------------------------------
    // Protocols

    /// Whether a client with these protocols can join.
    pub(in super::super) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.is_common(&protocol.name))
    }

    fn is_common(&self, protocol: &str) -> bool {
        self.supported.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// The protocol that most members prefer among those that all support. The leader's order breaks ties.
    pub(in super::super) fn select_protocol(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let common = member.protocols.iter().find(|protocol| self.is_common(&protocol.name));
            common.into_iter().for_each(|common| *votes.entry(&common.name).or_default() += 1);
        }
        let count = |name: &str| votes.get(name).copied().unwrap_or(0);
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        let spoken = &leader.or_else(|| self.members.values().next())?.protocols;
        // `max_by_key` returns the last maximum.
        spoken.iter().rev().map(|protocol| &protocol.name).max_by_key(|name| count(name)).cloned()
    }

    // ----------------------------------------------------------------------------------------------------
    // A rebalance

    /// Whether all members have joined and no member id is pending.
    pub(in super::super) fn all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.joining.is_some())
    }

    /// Makes sure that the leader is a member that has joined; `false` if none has.
    pub(in super::super) fn elect_joined_leader(&mut self) -> bool {
        let joined = |member: &&Member| member.joining.is_some();
        let leads = self.leader.as_ref().and_then(|leader| self.members.get(leader)).filter(joined);
        let leader = leads.or_else(|| self.members.values().find(joined)).map(|member| member.id.clone());
        let found = leader.is_some();
        self.leader = leader.or(self.leader.take());
        found
    }

    /// The JoinGroup response for a member. Only the leader gets the list of members.
    pub(in super::super) fn joined(&self, member: &str) -> Joined {
        let protocol = self.protocol.as_deref();
        let all = |member: &Member| JoinedMember {
            id: member.id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata_for(protocol),
        };
        let members =
            if self.is_leader(member) { self.members.values().map(all).collect() } else { Vec::new() };
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member: member.to_owned(),
            skip_assignment: false,
            members,
        }
    }

    /// The SyncGroup response for a member.
    pub(in super::super) fn synced(&self, member: &Member) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: member.assignment.clone(),
        }
    }

    /// Removes all assignments, and answers waiting SyncGroups with `error`.
    pub(in super::super) fn clear_assignments(&mut self, error: &GroupError) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            member.refuse_sync(error);
        }
    }
}
