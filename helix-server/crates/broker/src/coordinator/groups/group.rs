//! One group: its members, its committed offsets, and its writes in flight.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use helix_platform::budget::Permit;
use helix_platform::long_work;
use tokio::time::Instant;

use super::classic::membership::{Membership, State};
use super::committed::{OffsetKey, Offsets};
use super::consumer::members::Members;
use super::consumer::state::Consumers;
use super::pending::PendingOffsets;
use super::records::StoredGroup;
use super::share::turns::Reservations;
use super::space::{Limits, Space};
use super::undecided::Undecided;

/// What a group takes by itself, with the first nodes of its trees.
const GROUP_BYTES: usize = 4 << 10;
/// Going through the subscriptions of a larger group would hold up other clients.
const LARGE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) classic: Membership,
    pub(super) consumers: Consumers,
    /// The classic group in its last committed record.
    pub(super) stored: Option<StoredGroup>,
    pub(super) stored_bytes: usize,
    pub(super) offsets: Offsets,
    pub(super) pending: PendingOffsets,
    /// Whether clients see the group even if it has no members and no offsets: from the first JoinGroup, or
    /// from its first record, until a record deletes it.
    pub(super) exists: bool,
    /// Only in a share group.
    pub(super) turns: Reservations,
    /// Writes in flight.
    pub(super) undecided: Undecided,
    /// Its entry in [`super::Groups::wake`].
    pub(super) wake_at: Option<Instant>,
    /// Its part of the node's limit.
    pub(super) counted: Option<Permit>,
}

impl Group {
    pub(super) fn new(id: &str, now_ms: i64) -> Self {
        Self {
            id: id.to_owned(),
            classic: Membership::new(now_ms),
            consumers: Consumers::default(),
            stored: None,
            stored_bytes: 0,
            offsets: Offsets::default(),
            pending: PendingOffsets::default(),
            exists: false,
            undecided: Undecided::default(),
            turns: Reservations::default(),
            wake_at: None,
            counted: None,
        }
    }

    /// Its memory. The id counts for each record, because writes and snapshots repeat it so often.
    pub(super) fn bytes(&self) -> usize {
        let (consumers, consumer_bytes) =
            self.consumers.members.as_ref().map_or((0, 0), |it| (it.len(), it.bytes()));
        let ids = 3 + 2 * consumers + self.offsets.len() + self.pending.count;
        let members = self.classic.bytes() + self.stored_bytes + consumer_bytes;
        let offsets = self.offsets.bytes + self.pending.bytes;
        GROUP_BYTES + ids * self.id.len() + members + offsets + self.undecided.reserved_bytes
    }

    pub(super) fn space<'a>(&self, limits: &'a Limits) -> Space<'a> {
        Space {
            limits,
            group: self.id.clone(),
            used_bytes: self.bytes(),
            is_new: !self.must_be_kept(),
            has_members: !self.is_empty() || !self.classic.pending.is_empty(),
            offsets: self.offsets.len(),
        }
    }

    /// Whether the group has no members and no offsets. Pending member ids do not count: they become invalid
    /// with the group, as in Kafka, and the client asks for a new one.
    pub(super) fn is_unused(&self) -> bool {
        self.classic.members.is_empty() && self.offsets.is_empty() && self.pending.is_empty()
    }

    /// Whether it has no members of either protocol, and waits for none.
    pub(super) fn is_empty(&self) -> bool {
        self.classic.state == State::Empty && self.consumers.members.as_ref().is_none_or(Members::is_empty)
    }

    /// Those topics of these offsets that the members read; `None` if that is unknown.
    pub(super) fn subscribed_topics<'a>(
        &self,
        among: impl IntoIterator<Item = &'a OffsetKey>,
    ) -> Option<BTreeSet<Arc<str>>> {
        let mut unread: HashSet<Arc<str>> = among.into_iter().map(|key| Arc::clone(&key.topic)).collect();
        let mut read = BTreeSet::new();
        self.for_each_topic(|topic| read.extend(unread.take(topic))).map(|()| read)
    }

    /// Visits the topics that the members read; `None` if those are unknown.
    pub(super) fn for_each_topic(&self, visit: impl FnMut(&str)) -> Option<()> {
        let visit_all = || match &self.consumers.members {
            Some(members) => {
                members.subscribed_topics().for_each(visit);
                Some(())
            }
            None => self.classic.for_each_topic(visit),
        };
        if self.bytes() < LARGE_BYTES { visit_all() } else { long_work::run(visit_all) }
    }

    /// Deadlines wait while the protocol changes.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match &self.consumers.members {
            _ if self.consumers.is_converting => None,
            Some(members) => members.next_deadline(),
            None => self.classic.next_deadline(),
        }
    }

    pub(super) fn is_share_group(&self) -> bool {
        self.consumers.stored.is_share_group()
    }

    /// Whether clients see the group.
    pub(super) fn is_visible(&self) -> bool {
        self.exists || !self.is_unused() || !self.consumers.stored.is_empty()
    }

    /// Whether the group must stay in memory. The outcome of a write has to find the group that made it: a
    /// new group with the same id would start with the same generation, and would take the outcome for its
    /// own.
    pub(super) fn must_be_kept(&self) -> bool {
        self.is_visible() || !self.undecided.is_none()
    }
}
