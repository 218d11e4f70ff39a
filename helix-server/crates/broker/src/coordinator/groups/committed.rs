//! Committed offsets, and the requests for them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use helix_platform::ops::reports::mirror_fields::OffsetCopy;
use helix_raft::GroupId;
use helix_replication::partition::transactions::Permission;

use super::call::{GroupError, OffsetResults, Reply};
use crate::coordinator::late_requests::Sender;

/// The partition that an offset belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    /// Shared: a request may name many partitions of a topic, and a topic's name may be long.
    pub topic: Arc<str>,
    pub partition: i32,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    /// -1 if the client did not send one.
    pub leader_epoch: i32,
    pub metadata: String,
    /// Milliseconds since 1970.
    pub committed_ms: i64,
    /// When it expires, if the client has set a retention time.
    pub(crate) expires_ms: Option<i64>,
    /// The Raft group of the partition when the offset was committed. Raft groups are never reused, so this
    /// tells for certain that the partition is gone, even if another topic has taken its name and no
    /// coordinator was running when the topic was deleted. In Kafka's record it is a tagged field, which
    /// other readers skip.
    pub(crate) incarnation: Option<GroupId>,
    /// Other tagged fields, by tag. Unknown ones are kept for the release that knows them.
    pub(crate) other_fields: BTreeMap<u32, Bytes>,
}

/// Among the other fields of an offset that a copier has written.
pub(super) const COPY_TAG: u32 = 10_001;

impl CommittedOffset {
    fn bytes(&self, key: &OffsetKey) -> usize {
        key.bytes_with(&self.metadata) + self.other_fields.values().map(Bytes::len).sum::<usize>()
    }

    pub fn is_copy(&self) -> bool {
        self.other_fields.contains_key(&COPY_TAG)
    }
}

/// What an offset takes besides its texts.
const OFFSET_BYTES: usize = 224;
/// The least that metadata counts, so that ordinary commits never grow.
const METADATA_BYTES: usize = 32;

impl OffsetKey {
    /// The memory of an offset with this key.
    pub(super) fn bytes_with(&self, metadata: &str) -> usize {
        OFFSET_BYTES + self.topic.len() + metadata.len().max(METADATA_BYTES)
    }
}

/// The committed offsets of a group, and their memory.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    all: BTreeMap<OffsetKey, CommittedOffset>,
    pub(super) bytes: usize,
}

impl Offsets {
    pub(super) fn insert(&mut self, key: OffsetKey, offset: CommittedOffset) {
        self.bytes += offset.bytes(&key);
        self.bytes -= self.get(&key).map_or(0, |before| before.bytes(&key));
        self.all.insert(key, offset);
    }

    /// Looks through the smaller of the two collections.
    pub(super) fn has_any_of(&self, topics: &BTreeSet<Arc<str>>) -> bool {
        if self.len() <= topics.len() {
            return self.keys().any(|key| topics.contains(&key.topic));
        }
        topics.iter().any(|topic| {
            let first = OffsetKey { topic: Arc::clone(topic), partition: i32::MIN };
            self.range(first..).next().is_some_and(|(key, _)| key.topic == *topic)
        })
    }

    pub(super) fn remove(&mut self, key: &OffsetKey) {
        self.bytes -= self.all.remove(key).map_or(0, |before| before.bytes(key));
    }
}

impl Deref for Offsets {
    type Target = BTreeMap<OffsetKey, CommittedOffset>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

/// An offset to be committed.
#[derive(Debug, Clone)]
pub struct NewOffset {
    pub key: OffsetKey,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
    /// As in [`CommittedOffset`].
    pub incarnation: Option<GroupId>,
    /// Set if it comes from the source of a mirror.
    pub copy: Option<OffsetCopy>,
}

/// OffsetCommit.
#[derive(Debug, Clone)]
pub struct CommitOffsets {
    pub group: String,
    /// Negative if the client is not a member of the group.
    pub generation: i32,
    pub member: String,
    pub instance: Option<String>,
    /// How long to keep the offsets, if the client has set this.
    pub retention_ms: Option<i64>,
    pub offsets: Vec<NewOffset>,
    /// Set for TxnOffsetCommit.
    pub transaction: Option<InTransaction>,
}

/// The transaction to which a commit belongs.
#[derive(Debug, Clone, Copy)]
pub struct InTransaction {
    pub permission: Permission,
    /// The client's connection, unless epochs tell a late request from a new one.
    pub sender: Option<Sender>,
    /// The partition has seen no transaction of the producer, so no request of it is late.
    pub is_first: bool,
}

/// OffsetFetch.
#[derive(Debug, Clone)]
pub struct FetchOffsets {
    pub group: String,
    /// Partitions by topic, without duplicates: a committed offset may be a thousand times as large as a
    /// partition in the request. `None` requests all offsets of the group.
    pub partitions: Option<BTreeMap<Arc<str>, BTreeSet<i32>>>,
    /// Id and epoch, if a member of the consumer protocol asks.
    pub member: Option<(String, i32)>,
    /// The client waits for offsets that a transaction is about to change.
    pub requires_stable: bool,
    /// "All partitions" includes those that have only a pending offset.
    pub lists_pending: bool,
}

/// The response to [`FetchOffsets`]: partitions by topic, sorted.
pub type FetchedOffsets = BTreeMap<Arc<str>, Vec<(i32, FetchedOffset)>>;

/// The offset of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FetchedOffset {
    None,
    Committed(CommittedOffset),
    /// The transaction of this producer id has another one.
    Unstable(i64),
}

impl FetchedOffset {
    pub const fn committed(&self) -> Option<&CommittedOffset> {
        if let Self::Committed(committed) = self { Some(committed) } else { None }
    }
}

/// OffsetDelete.
#[derive(Debug, Clone)]
pub struct DeleteOffsets {
    pub group: String,
    pub keys: Vec<OffsetKey>,
}

/// Answers an OffsetCommit once the outcome of the write is known. `results` already holds the errors of
/// offsets that were not written.
#[derive(Debug)]
pub(crate) struct CommitReply {
    pub(super) reply: Reply<OffsetResults>,
    pub(super) results: OffsetResults,
}

impl CommitReply {
    pub(super) fn committed(self) {
        self.reply.send(self.results);
    }

    pub(super) fn refused(self, error: &GroupError) {
        let all = self.results.into_iter();
        self.reply.send(all.map(|(key, refused)| (key, refused.or_else(|| Some(error.clone())))).collect());
    }
}

/// Answers an OffsetDelete once the outcome of the write is known.
#[derive(Debug)]
pub(crate) struct DeleteReply {
    pub(super) reply: Reply<Result<OffsetResults, GroupError>>,
    pub(super) results: OffsetResults,
}

impl DeleteReply {
    pub(super) fn deleted(self) {
        self.reply.send(Ok(self.results));
    }

    pub(super) fn refused(self, error: &GroupError) {
        self.reply.send(Err(error.clone()));
    }
}

pub(super) fn refuse(request: CommitOffsets, reply: Reply<OffsetResults>, error: &GroupError) {
    let refused = |new: NewOffset| (new.key, Some(error.clone()));
    reply.send(request.offsets.into_iter().map(refused).collect());
}
