//! Consumer groups and committed offsets.
//!
//! One [`Groups`] holds the groups of one partition of `__consumer_offsets`. A [`group`] has members
//! ([`classic`] or [`consumer`]) and [`offsets`]. [`describe`] shows and deletes groups, and [`records`]
//! encodes what is stored. Durable state is the committed offsets, each classic group as of the end of its
//! last rebalance, the members of other groups, and records of later releases ([`later`]). The rest (waiting
//! requests, pending members, deadlines) ends with the coordinator, and clients retry.

pub mod call;
mod classic;
pub mod committed;
pub mod consumer;
mod continuation;
mod describe;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod group;
mod later;
mod offsets;
mod pending;
mod records;
pub mod share;
pub(crate) mod shown;
pub(super) mod space;
pub(crate) mod stored_offsets;
pub(super) mod topic;
mod transactions;
mod undecided;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use helix_platform::config::BrokerConfig;
use helix_raft::{GroupId, planted};
use tokio::time::Instant;
use uuid::Uuid;

pub use self::call::GroupCall;
use self::call::GroupError;
use self::committed::OffsetKey;
use self::consumer::call::{Cluster, Matching};
use self::consumer::members::Members;
use self::consumer::records::Part;
use self::continuation::{Action, Continuation, Effects};
use self::group::Group;
use self::later::LaterRecords;
use self::records::Key;
use self::space::Limits;
use crate::coordinator::late_requests::Connections;
use crate::coordinator::machine::{LogRecord, Now, StateMachine, WriteError};

/// The node's configuration of consumer groups.
#[derive(Debug, Clone)]
pub(crate) struct GroupsConfig {
    pub(crate) initial_rebalance_delay: Duration,
    pub(crate) min_session_timeout_ms: i32,
    pub(crate) max_session_timeout_ms: i32,
    pub(crate) max_size: usize,
    pub(crate) offset_metadata_max_bytes: usize,
    pub(crate) offsets_retention_ms: i64,
    pub(crate) offsets_retention_check_interval: Duration,
    limits: Limits,
}

impl GroupsConfig {
    pub(super) fn of(config: &BrokerConfig, limits: Limits) -> Self {
        Self {
            limits,
            initial_rebalance_delay: Duration::from_millis(config.group_initial_rebalance_delay_ms),
            min_session_timeout_ms: config.group_min_session_timeout_ms,
            max_session_timeout_ms: config.group_max_session_timeout_ms,
            max_size: config.group_max_size,
            offset_metadata_max_bytes: config.offset_metadata_max_bytes,
            offsets_retention_ms: config.offsets_retention_minutes.saturating_mul(60_000),
            offsets_retention_check_interval: Duration::from_millis(
                config.offsets_retention_check_interval_ms,
            ),
        }
    }
}

/// Tells whether the partition for which an offset was committed has been deleted. A new partition may have
/// its name.
pub(crate) type IsDeleted = Box<dyn Fn(&OffsetKey, GroupId) -> bool + Send + Sync>;

/// The cluster as it is now, for the group with this id.
pub(crate) type ClusterOf = Box<dyn Fn(&str) -> Cluster + Send + Sync>;

/// The groups of one partition.
pub struct Groups {
    config: GroupsConfig,
    new_uuid: Box<dyn Fn() -> Uuid + Send + Sync>,
    is_deleted: IsDeleted,
    cluster: ClusterOf,
    groups: BTreeMap<String, Group>,
    /// By producer id, the groups with offsets of its open transaction.
    in_transaction: BTreeMap<i64, BTreeSet<String>>,
    connections: Connections,
    later: LaterRecords,
    /// When to call [`Groups::handle_deadlines`] for each group. A group has at most one entry.
    wake: BTreeSet<(Instant, String)>,
    /// When to look for expired offsets next.
    retention_check: Option<Instant>,
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").field("groups", &self.groups.len()).finish_non_exhaustive()
    }
}

impl Groups {
    pub(crate) fn new(
        config: GroupsConfig,
        new_uuid: Box<dyn Fn() -> Uuid + Send + Sync>,
        is_deleted: IsDeleted,
        cluster: ClusterOf,
        connections: Connections,
    ) -> Self {
        let (groups, wake, later) = (BTreeMap::new(), BTreeSet::new(), LaterRecords::default());
        Self {
            config,
            new_uuid,
            is_deleted,
            cluster,
            groups,
            in_transaction: BTreeMap::new(),
            connections,
            later,
            wake,
            retention_check: None,
        }
    }

    /// Runs `action` on a group if it exists, then schedules its next deadline.
    fn with<T>(&mut self, group: &str, action: impl FnOnce(&mut Self, &mut Group) -> T) -> Option<T> {
        // Removed from the map meanwhile, so that `action` can borrow both.
        let mut taken = self.groups.remove(group)?;
        let done = action(self, &mut taken);
        self.put_back(taken);
        Some(done)
    }

    /// As [`Self::with`], but creates the group if it does not exist. A new group is dropped again if nothing
    /// in it has to be kept.
    fn with_new<T>(&mut self, group: &str, now: Now, action: impl FnOnce(&mut Self, &mut Group) -> T) -> T {
        let mut taken = self.groups.remove(group).unwrap_or_else(|| Group::new(group, now.unix_ms));
        let done = action(self, &mut taken);
        self.put_back(taken);
        done
    }

    /// Puts a group back into the map and counts its memory, if it has to be kept.
    fn put_back(&mut self, mut group: Group) {
        if group.must_be_kept() {
            let bytes = group.bytes();
            group.counted.get_or_insert_with(|| self.config.limits.node.hold(0)).resize(bytes);
            self.schedule_wake(&mut group);
            self.groups.insert(group.id.clone(), group);
        } else if let Some(at) = group.wake_at {
            self.wake.remove(&(at, group.id));
        }
    }

    /// Schedules the group's next deadline. In a classic group this looks at all members, which costs
    /// little up to thousands of them.
    fn schedule_wake(&mut self, group: &mut Group) {
        let next = group.next_deadline();
        // Every heartbeat moves deadlines. Waking too early costs less than rescheduling each time.
        let later = matches!((group.wake_at, next), (Some(at), Some(next)) if at <= next);
        if group.wake_at == next || later {
            return;
        }
        if let Some(at) = group.wake_at.take() {
            self.wake.remove(&(at, group.id.clone()));
        }
        if let Some(at) = next {
            self.wake.insert((at, group.id.clone()));
            group.wake_at = next;
        }
    }

    /// Removes and returns the groups whose deadline has passed.
    fn take_due(&mut self, now: Now) -> Vec<String> {
        let mut due = Vec::new();
        while let Some((_, id)) = self.wake.first().filter(|(at, _)| *at <= now.instant) {
            due.push(id.clone());
            self.wake.pop_first();
        }
        due
    }

    fn replay_offset(&mut self, group: String, key: OffsetKey, value: Option<&[u8]>) -> Result<(), String> {
        let Some(value) = value else {
            // The group remains without offsets until it expires.
            self.with(&group, |_, group| {
                group.pending.supersede(&key);
                group.offsets.remove(&key);
            });
            return Ok(());
        };
        let offset = records::decode_offset(value)?;
        let group = self.groups.entry(group).or_insert_with_key(|id| Group::new(id, offset.committed_ms));
        group.exists = true;
        group.pending.supersede(&key);
        group.offsets.insert(key, offset);
        Ok(())
    }

    fn replay_group(&mut self, id: String, value: Option<&[u8]>) -> Result<(), String> {
        let Some(value) = value else {
            self.with(&id, |_, group| {
                (group.stored, group.stored_bytes) = (None, 0);
                group.exists = false;
            });
            return Ok(());
        };
        let stored = records::decode_group(value)?;
        let group = self.groups.entry(id).or_insert_with_key(|id| Group::new(id, stored.since_ms));
        group.exists = true;
        group.stored_bytes = stored.bytes();
        group.stored = Some(stored);
        Ok(())
    }

    fn replay_consumers(&mut self, id: &str, part: Part, value: Option<&[u8]>) -> Result<(), String> {
        let mut group = self.groups.remove(id).unwrap_or_else(|| Group::new(id, 0));
        let replayed = group.consumers.stored.replay(part, value);
        self.put_back(group);
        replayed
    }

    /// With the settings for the group's type.
    fn cluster_of(&self, group: &Group) -> Cluster {
        let cluster = (self.cluster)(&group.id);
        if group.is_share_group() { Cluster { settings: cluster.share_settings, ..cluster } } else { cluster }
    }

    /// Restores the members from the log. Each has a full session timeout to send a heartbeat.
    fn restore(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let settings = self.cluster_of(group).settings;
        group.consumers.members = Members::restore(&group.consumers.stored, &settings, now);
        if let Some(stored) = group.stored.clone() {
            group.classic.restore(stored, now);
        }
        // Partitions of the last member that left may have no owner, and no leader watches the topics.
        let has_turned_back =
            group.stored.as_ref().is_some_and(|stored| stored.leader.is_none() && !stored.members.is_empty());
        // If `group.max.size` was lowered, the first members to rejoin stay.
        if has_turned_back || group.classic.members.len() > self.config.max_size {
            self.prepare_rebalance(group, now, effects);
        }
    }

    fn take_call(&mut self, call: GroupCall, now: Now, effects: &mut Effects) {
        let Some(call) = self.refuse_later(call) else { return };
        let Some(call) = self.refuse_for_share_group(call) else { return };
        let Some(call) = self.take_for_consumers(call, now, effects) else { return };
        match call {
            GroupCall::Join(request, reply) => self.join(request, reply, now, effects),
            GroupCall::Sync(request, reply) => self.sync(&request, reply, now, effects),
            GroupCall::Heartbeat(request, reply) => reply.send(self.heartbeat(&request, now)),
            GroupCall::Leave(request, reply) => reply.send(self.leave(&request, now, effects)),
            GroupCall::CommitOffsets(request, reply) => self.commit_offsets(request, reply, now, effects),
            GroupCall::FetchOffsets(request, reply) => reply.send(self.fetch_offsets(request)),
            GroupCall::DeleteOffsets(request, reply) => self.delete_offsets(request, reply, effects),
            GroupCall::Describe(group, reply) => reply.send(self.describe(&group)),
            GroupCall::ConsumerHeartbeat(_, reply) => reply.send(Err(GroupError::UnknownMemberId)),
            GroupCall::DescribeConsumers(group, reply) => reply.send(self.describe_consumers(&group)),
            GroupCall::HasPattern(group, pattern, reply) => {
                let members = self.groups.get(&group).and_then(|group| group.consumers.members.as_ref());
                reply.send(members.is_some_and(|members| members.has_pattern(&pattern)));
            }
            // Its members have gone.
            GroupCall::Matched(_) => {}
            GroupCall::Share(group, call) => self.take_share_call(&group, call, now, effects),
            GroupCall::List(reply) => reply.send(self.list()),
            GroupCall::Survey(reply) => reply.send(self.survey()),
            GroupCall::Delete(group, reply) => self.delete(&group, reply, effects),
            GroupCall::EndTransaction(marker, reply) => Self::write_marker(marker, reply, effects),
            GroupCall::TopicsDeleted(topics) => self.delete_orphaned_offsets(&topics, effects),
        }
    }

    /// Acts on the outcome of a write. `error` says why it was refused.
    fn finish_write(
        &mut self,
        continuation: Continuation,
        error: Option<GroupError>,
        now: Now,
        effects: &mut Effects,
    ) {
        let Continuation { group: id, includes_group, offsets, reserved_bytes, action } = continuation;
        if let Action::MarkerWritten(reply) = action {
            return reply.send(error.is_none());
        }
        let mut group = self.groups.remove(&id).unwrap_or_else(|| Group::new(&id, now.unix_ms));
        group.undecided.end(includes_group, &offsets, reserved_bytes);
        if includes_group {
            self.group_written(&mut group, error.as_ref(), now, effects);
        }
        self.act(&mut group, action, error, now, effects);
        let parked = std::mem::take(&mut group.consumers.parked);
        self.put_back(group);
        parked.into_iter().for_each(|call| self.take_call(call, now, effects));
    }

    fn act(
        &self,
        group: &mut Group,
        action: Action,
        error: Option<GroupError>,
        now: Now,
        effects: &mut Effects,
    ) {
        match (action, error) {
            (Action::AssignmentStored { generation }, None) => group.assignment_stored(generation, now),
            (Action::AssignmentStored { generation }, Some(error)) => {
                self.assignment_refused(group, generation, &error, now, effects);
            }
            (Action::MembersReplaced(ids), None) => ids.iter().for_each(|id| group.replacement_stored(id)),
            (Action::MembersReplaced(ids), Some(error)) => {
                ids.iter().for_each(|id| group.replacement_refused(id, &error));
            }
            (Action::MembersStored, error) => self.members_written(group, error.as_ref(), now, effects),
            (Action::ProgressStored(reply), error) => reply.send(error.is_none()),
            (Action::OffsetsCommitted(reply), None) => reply.committed(),
            (Action::OffsetsCommitted(reply), Some(error)) => reply.refused(&error),
            (Action::PartDeleted(reply), None) => {
                group.consumers.parked.push(GroupCall::Delete(group.id.clone(), reply));
            }
            (Action::GroupDeleted(reply) | Action::PartDeleted(reply), error) => {
                reply.send(error.map_or(Ok(()), Err));
            }
            (Action::OffsetsDeleted(reply), None) => reply.deleted(),
            (Action::OffsetsDeleted(reply), Some(error)) => reply.refused(&error),
            // Expiry runs again later. If a group that became empty was not stored, the next coordinator
            // restores its former members and finds their sessions expired.
            (_, Some(error)) => tracing::debug!(%error, "a background write of a consumer group was refused"),
            (Action::GroupStored | Action::Expired | Action::MarkerWritten(_), None) => {}
        }
    }
}

impl StateMachine for Groups {
    type Call = GroupCall;
    type Continuation = Continuation;
    type Message = Matching;

    fn barrier() -> LogRecord {
        // No client can have committed this offset: partition numbers start at 0.
        records::offset_record("", &OffsetKey { topic: "".into(), partition: -1 }, None)
    }

    fn replay(&mut self, record: &LogRecord) -> Result<(), String> {
        let key = records::decode_key(&record.key)?;
        let (readable, later) = match &record.value {
            Some(value) if !key.can_read(value) => (None, Some(value)),
            value => (value.as_deref(), None),
        };
        match later {
            Some(value) => self.later.insert(&record.key, value),
            None => self.later.remove(&record.key),
        }
        // A value of a later release replaces the one that this release could read.
        match key {
            Key::Offset(group, key) => self.replay_offset(group, key, readable),
            Key::Group(id) => self.replay_group(id, readable),
            Key::Consumers(id, part) => self.replay_consumers(&id, part, readable),
            Key::Unknown => Ok(()),
        }
    }

    fn replay_pending(&mut self, producer_id: i64, record: &LogRecord) -> Result<(), String> {
        self.add_pending(producer_id, record)
    }

    fn replay_marker(&mut self, producer_id: i64, is_commit: bool) {
        self.end_pending(producer_id, is_commit);
    }

    fn loaded(&mut self, now: Now, effects: &mut Effects) {
        if self.later.len() > 0 {
            let (records, groups) = (self.later.len(), self.later.groups().count());
            tracing::warn!(records, groups, "a later release has written consumer groups: not serving these");
        }
        // Members of the others must not expire: they cannot send heartbeats to this node.
        let ids = self.groups.keys().filter(|id| !self.later.has_group(id));
        let ids: Vec<String> = ids.cloned().collect();
        for id in ids {
            self.with(&id, |groups, group| groups.restore(group, now, effects));
        }
        // Topics may have been deleted while no coordinator was running.
        self.delete_orphaned_offsets(&[], effects);
        self.retention_check = Some(now.instant + self.config.offsets_retention_check_interval);
    }

    fn handle(&mut self, call: GroupCall, now: Now, effects: &mut Effects) {
        self.take_call(call, now, effects);
    }

    fn committed(&mut self, continuation: Continuation, now: Now, effects: &mut Effects) {
        self.finish_write(continuation, None, now, effects);
    }

    fn refused(&mut self, continuation: Continuation, error: &WriteError, now: Now, effects: &mut Effects) {
        self.finish_write(continuation, Some(error.into()), now, effects);
    }

    fn next_deadline(&self) -> Option<Instant> {
        let groups = self.wake.first().map(|(at, _)| *at);
        [groups, self.retention_check].into_iter().flatten().min()
    }

    fn expire(&mut self, now: Now, effects: &mut Effects) {
        // Each group once, even if it is due again at once, so that other work gets its turn.
        for id in self.take_due(now) {
            self.with(&id, |groups, group| {
                group.wake_at = None;
                match group.consumers.members {
                    _ if group.consumers.is_converting => {}
                    Some(_) => groups.expire_consumers(group, now, effects),
                    None => groups.handle_deadlines(group, now, effects),
                }
            });
        }
        if self.retention_check.is_some_and(|at| at <= now.instant) {
            self.delete_orphaned_offsets(&[], effects);
            self.expire_offsets(now, effects);
            self.retention_check = Some(now.instant + self.config.offsets_retention_check_interval);
        }
    }

    fn snapshot(&self) -> Vec<LogRecord> {
        let records = self.groups.iter().flat_map(|(id, group)| {
            let stored = group.stored.as_ref().map(|stored| records::group_record(id, Some(stored)));
            let offsets =
                group.offsets.iter().map(|(key, offset)| records::offset_record(id, key, Some(offset)));
            stored.into_iter().chain(group.consumers.stored.records(id)).chain(offsets)
        });
        let later = self.later.records().filter(|_| !planted("unknown-record-dropped"));
        records.chain(later).collect()
    }

    fn topics_deleted(names: &[String]) -> Option<GroupCall> {
        Some(GroupCall::TopicsDeleted(names.to_vec()))
    }
}

#[cfg(test)]
mod tests;
