//! Committed offsets: OffsetCommit, OffsetFetch, OffsetDelete, and their expiry.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_kafka::wire::fields;
use helix_platform::ordered::CollectOrdered;
use helix_raft::{GroupId, planted};
use helix_replication::partition::append::request::{AppendError, Role};

use super::Groups;
use super::call::{GroupError, OffsetResults, Reply};
use super::classic::membership::State;
use super::committed::{
    COPY_TAG, CommitOffsets, CommitReply, CommittedOffset, DeleteOffsets, DeleteReply, FetchOffsets,
    FetchedOffset, FetchedOffsets, InTransaction, NewOffset, OffsetKey, refuse,
};
use super::continuation::{Action, Effects};
use super::group::Group;
use super::undecided::Change;
use crate::coordinator::late_requests::Late;
use crate::coordinator::machine::Now;

/// The most bytes of tombstones in one write. A batch that is too large would fail in every check.
const EXPIRY_BYTES: usize = 8 << 20;
/// The most bytes of a request's tombstones for offsets that have a write in flight.
const REPEATED_BYTES: usize = 64 << 10;

impl Groups {
    pub(super) fn commit_offsets(
        &mut self,
        request: CommitOffsets,
        reply: Reply<OffsetResults>,
        now: Now,
        effects: &mut Effects,
    ) {
        if let Err(error) = self.check_sender(&request, now) {
            return refuse(request, reply, &error);
        }
        // A client that is not a member can commit offsets to a group that does not exist yet.
        if request.generation >= 0 && !self.groups.contains_key(&request.group) {
            return refuse(request, reply, &GroupError::GroupIdNotFound);
        }
        let id = request.group.clone();
        self.with_new(&id, now, |groups, group| {
            let checked = match &group.consumers.members {
                // The members may have moved here for other topics.
                _ if !request.offsets.is_empty() && request.offsets.iter().all(|new| new.copy.is_some()) => {
                    Ok(())
                }
                Some(members) => members.check_commit(&request, &(groups.cluster)(&id).image),
                None => group.classic.check_commit(&request, now),
            };
            match checked {
                Ok(()) => groups.commit_in(group, request, reply, now, effects),
                Err(error) => refuse(request, reply, &error),
            }
        });
    }

    fn check_sender(&self, request: &CommitOffsets, now: Now) -> Result<(), GroupError> {
        let Some(InTransaction { permission, sender: Some(sender), is_first }) = request.transaction else {
            return Ok(());
        };
        self.connections.forget_excess(now.instant);
        match self.connections.admit(permission.producer.id, sender) {
            Ok(()) => {}
            Err(Late::Maybe) if is_first => {
                // This counts as its second request.
                let _admitted = self.connections.admit(permission.producer.id, sender);
            }
            Err(Late::Maybe) => return Err(GroupError::MaybeLate),
            Err(Late::Certainly) => return Err(GroupError::OutdatedConnection),
        }
        Ok(())
    }

    pub(super) fn commit_in(
        &self,
        group: &mut Group,
        request: CommitOffsets,
        reply: Reply<OffsetResults>,
        now: Now,
        effects: &mut Effects,
    ) {
        let expires_ms = request.retention_ms.map(|ms| now.unix_ms.saturating_add(ms));
        let (mut change, mut results) = (Change::default(), Vec::new());
        change.role = request.transaction.map_or(Role::Plain, |it| Role::Permitted(it.permission));
        let space = group.space(&self.config.limits);
        let is_member = request.generation >= 0 || request.transaction.is_some();
        for new in request.offsets {
            let growth = growth(group, &new, request.transaction);
            let total = if growth == 0 { 0 } else { change.reserved_bytes + growth };
            let may_retry = is_member || group.undecided.has_offset(&new.key);
            let checked = self.check_offset(&group.id, &new).and_then(|()| check_copy(group, &new));
            let refused = checked.and_then(|()| space.admit(total, may_retry)).err();
            if refused.is_none() {
                change.reserved_bytes += growth;
                let committed = CommittedOffset {
                    offset: new.offset,
                    leader_epoch: new.leader_epoch,
                    metadata: new.metadata,
                    committed_ms: now.unix_ms,
                    expires_ms,
                    incarnation: new.incarnation,
                    other_fields: new.copy.map(|_| (COPY_TAG, Default::default())).into_iter().collect_map(),
                };
                change.set_offset(&group.id, new.key.clone(), &committed);
            }
            results.push((new.key, refused));
        }
        let reply = CommitReply { reply, results };
        if change.is_empty() {
            reply.committed();
        } else if planted("offsets-acknowledged-early") {
            reply.committed();
            group.write(change, Action::Expired, effects);
        } else {
            group.write(change, Action::OffsetsCommitted(reply), effects);
        }
    }

    fn check_offset(&self, group: &str, new: &NewOffset) -> Result<(), GroupError> {
        if self.is_orphaned(&new.key, new.incarnation) {
            return Err(GroupError::TopicDeleted);
        }
        if is_too_long(&new.metadata, self.config.offset_metadata_max_bytes) {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        let fits = [group, &*new.key.topic, &new.metadata].into_iter().all(fields::fits);
        if fits { Ok(()) } else { Err(GroupError::InvalidRequest) }
    }

    /// Whether an offset is known to be for a deleted partition.
    fn is_orphaned(&self, key: &OffsetKey, incarnation: Option<GroupId>) -> bool {
        incarnation.is_some_and(|incarnation| (self.is_deleted)(key, incarnation))
    }

    pub(super) fn fetch_offsets(&self, request: FetchOffsets) -> Result<FetchedOffsets, GroupError> {
        let group = self.groups.get(&request.group);
        if let Some((members, (id, epoch))) =
            group.and_then(|it| it.consumers.members.as_ref()).zip(request.member)
        {
            members.check_fetch(&id, epoch)?;
        }
        // The tombstones for a deleted topic may still be on their way.
        let current =
            |key: &OffsetKey| group?.offsets.get(key).filter(|it| !self.is_orphaned(key, it.incarnation));
        let fetched = |key: &OffsetKey| match group {
            Some(group) if request.requires_stable && group.pending.contains(key) => {
                FetchedOffset::Unstable(group.pending.producer_of(key).unwrap_or(-1))
            }
            _ => current(key).cloned().map_or(FetchedOffset::None, FetchedOffset::Committed),
        };
        let Some(requested) = request.partitions else {
            let mut all = FetchedOffsets::new();
            let pending = group.filter(|_| request.lists_pending).into_iter().flat_map(|group| {
                group.pending.newest().map(|(key, _)| key).filter(|key| group.offsets.get(key).is_none())
            });
            let committed = group.into_iter().flat_map(|group| group.offsets.keys());
            for key in committed.filter(|key| current(key).is_some()).chain(pending) {
                all.entry(Arc::clone(&key.topic)).or_default().push((key.partition, fetched(key)));
            }
            return Ok(all);
        };
        let committed =
            |topic: &Arc<str>, partition| fetched(&OffsetKey { topic: Arc::clone(topic), partition });
        let of_topic = |(topic, partitions): (Arc<str>, BTreeSet<i32>)| {
            let found =
                partitions.into_iter().map(|partition| (partition, committed(&topic, partition))).collect();
            (topic, found)
        };
        Ok(requested.into_iter().map(of_topic).collect_map())
    }

    pub(super) fn delete_offsets(
        &mut self,
        request: DeleteOffsets,
        reply: Reply<Result<OffsetResults, GroupError>>,
        effects: &mut Effects,
    ) {
        let Some(group) = self.groups.get_mut(&request.group) else {
            return reply.send(Err(GroupError::GroupIdNotFound));
        };
        let subscribed = match group.subscribed_topics(&request.keys) {
            _ if group.is_empty() => BTreeSet::new(),
            Some(topics) => topics,
            // The topics that such members read are unknown.
            None => return reply.send(Err(GroupError::NonEmptyGroup)),
        };
        if let Err(error) = admit_tombstones(group, &request.keys) {
            return reply.send(Err(error));
        }
        let (mut change, mut results) = (Change::default(), Vec::new());
        for key in request.keys {
            let refused = subscribed.contains(&*key.topic).then_some(GroupError::GroupSubscribedToTopic);
            if refused.is_none() && (group.offsets.contains_key(&key) || group.is_changing(&key)) {
                change.delete_offset(&group.id, key.clone());
            }
            results.push((key, refused));
        }
        let reply = DeleteReply { reply, results };
        if change.is_empty() {
            reply.deleted();
        } else {
            group.write(change, Action::OffsetsDeleted(reply), effects);
        }
    }

    /// Deletes offsets that were committed for deleted partitions: a new partition of the same name starts at
    /// offset 0. With `topics`, it looks only at the groups that may have offsets of these, and also deletes
    /// their offsets without an incarnation.
    ///
    /// The tombstone follows all commits in flight in the log, so the latest write of each offset decides.
    pub(super) fn delete_orphaned_offsets(&mut self, topics: &[String], effects: &mut Effects) {
        let topics: BTreeSet<Arc<str>> = topics.iter().map(|topic| topic.as_str().into()).collect();
        let is_concerned = |group: &&mut Group| {
            topics.is_empty()
                || !group.pending.is_empty()
                || !group.undecided.is_none()
                || group.offsets.has_any_of(&topics)
        };
        for group in self.groups.values_mut().filter(is_concerned) {
            let is_deleted = |key: &OffsetKey, incarnation: Option<GroupId>| match incarnation {
                Some(incarnation) => (self.is_deleted)(key, incarnation),
                None => topics.contains(&key.topic),
            };
            let offsets = group.expected_offsets().into_iter();
            let orphaned: Vec<OffsetKey> = offsets
                .filter(|(key, incarnation)| is_deleted(key, *incarnation))
                .map(|(key, _)| key.clone())
                .collect();
            let largest = orphaned.iter().map(|key| tombstone_bytes(&group.id, key)).max().unwrap_or(1);
            for keys in orphaned.chunks(EXPIRY_BYTES.div_ceil(largest)) {
                let mut change = Change::default();
                for key in keys {
                    change.delete_offset(&group.id, key.clone());
                }
                group.write(change, Action::Expired, effects);
            }
        }
    }

    /// Deletes offsets that have not been used for `offsets.retention.minutes` (KIP-211), and groups without
    /// members and offsets. A write in flight may change either, so this leaves them to the next check.
    pub(super) fn expire_offsets(&mut self, now: Now, effects: &mut Effects) {
        for group in self.groups.values_mut().filter(|group| {
            !self.later.has_group(&group.id) && !group.consumers.is_converting && !group.is_share_group()
        }) {
            let mut expired = expired(group, self.config.offsets_retention_ms, now);
            keep_one_write(&group.id, &mut expired);
            let nothing_left = group.is_empty()
                && expired.len() == group.offsets.len()
                && group.classic.pending.is_empty()
                && group.pending.is_empty()
                && group.undecided.is_none();
            let mut change = Change::default();
            expired.into_iter().for_each(|key| change.delete_offset(&group.id, key.clone()));
            if nothing_left {
                change = change.group(&group.id, None);
            }
            if !change.is_empty() {
                group.write(change, Action::Expired, effects);
            }
        }
    }
}

/// A copy replaces only the copy that its copier has seen, and never the commit of a client.
fn check_copy(group: &Group, new: &NewOffset) -> Result<(), GroupError> {
    let Some(copy) = new.copy else { return Ok(()) };
    let stored = group.offsets.get(&new.key);
    let is_expected = stored.map(|it| it.offset) == copy.expected && !group.is_changing(&new.key);
    let is_copy = stored.is_none_or(CommittedOffset::is_copy) || planted("copy-replaces-commit");
    if is_expected && is_copy { Ok(()) } else { Err(GroupError::RebalanceInProgress) }
}

/// What an offset adds. One write or transaction at a time may replace a committed offset, even without room
/// for both. Each further one holds another record with the names of the group and the topic.
fn growth(group: &Group, new: &NewOffset, transaction: Option<InTransaction>) -> usize {
    let NewOffset { key, metadata, .. } = new;
    let is_further = group.undecided.has_offset(key)
        || transaction.is_some_and(|it| group.pending.has_other(key, it.permission.producer.id));
    match group.offsets.get(key).filter(|_| !is_further) {
        Some(before) => key.bytes_with(metadata).saturating_sub(key.bytes_with(&before.metadata)),
        None => key.bytes_with(metadata) + group.id.len(),
    }
}

fn tombstone_bytes(group: &str, key: &OffsetKey) -> usize {
    size_of::<OffsetKey>() + group.len() + key.topic.len()
}

/// Large deletions of the same offsets take turns: their records are far larger than their requests.
pub(super) fn admit_tombstones<'a>(
    group: &Group,
    keys: impl IntoIterator<Item = &'a OffsetKey>,
) -> Result<(), GroupError> {
    let repeated = keys.into_iter().filter(|key| group.undecided.has_offset(key));
    let bytes: usize = repeated.map(|key| tombstone_bytes(&group.id, key)).sum();
    if bytes > REPEATED_BYTES { Err(GroupError::NotStored(AppendError::Overloaded)) } else { Ok(()) }
}

/// Leaves the rest to a later write.
pub(super) fn keep_one_write(group: &str, keys: &mut Vec<&OffsetKey>) {
    let mut bytes = 0;
    keys.retain(|key| {
        bytes += tombstone_bytes(group, key);
        bytes <= EXPIRY_BYTES
    });
}

fn has_expired(since_ms: i64, retention_ms: i64, now: Now) -> bool {
    now.expiry_ms().saturating_sub(since_ms) >= retention_ms
}

fn expired(group: &Group, retention_ms: i64, now: Now) -> Vec<&OffsetKey> {
    let subscribed = group.subscribed_topics(group.offsets.keys());
    let (state, since_ms) = match &group.consumers.members {
        Some(members) if members.is_empty() => (State::Empty, Some(members.since_ms())),
        Some(_) => (State::Stable, None),
        // If the group never had members, the time runs from the last commit.
        None => (group.classic.state, group.classic.protocol_type.as_ref().map(|_| group.classic.since_ms)),
    };
    let is_expired = |key: &OffsetKey, offset: &CommittedOffset| match (state, offset.expires_ms) {
        (State::Empty, Some(expires_ms)) => now.expiry_ms() >= expires_ms,
        (State::Empty, None) => {
            has_expired(offset.committed_ms.max(since_ms.unwrap_or(i64::MIN)), retention_ms, now)
        }
        // While the group has members, only offsets of topics that they do not read expire.
        (State::Stable, _)
            if subscribed.as_ref().is_none_or(|subscribed| subscribed.contains(&*key.topic)) =>
        {
            false
        }
        (State::Stable, Some(expires_ms)) => now.expiry_ms() >= expires_ms,
        (State::Stable, None) => has_expired(offset.committed_ms, retention_ms, now),
        (State::PreparingRebalance | State::CompletingRebalance, _) => false,
    };
    let expired =
        |(key, offset): &(&OffsetKey, &CommittedOffset)| is_expired(key, offset) && !group.is_changing(key);
    group.offsets.iter().filter(expired).map(|(key, _)| key).collect()
}

/// Whether a text is too long for Kafka, which counts UTF-16 code units. A text never has more of them than
/// bytes.
fn is_too_long(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().count() > limit
}
