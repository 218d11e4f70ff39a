//! One group: its members, its committed offsets, and its writes in flight.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::classic::membership::Membership;
use super::classic::membership::State;
use super::committed::{CommittedOffset, OffsetKey};
use super::consumer::members::Members;
use super::consumer::state::Consumers;
use super::pending::PendingOffsets;
use super::records::StoredGroup;
use super::undecided::Undecided;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) classic: Membership,
    pub(super) consumers: Consumers,
    /// The classic group in its last committed record.
    pub(super) stored: Option<StoredGroup>,
    pub(super) offsets: BTreeMap<OffsetKey, CommittedOffset>,
    pub(super) pending: PendingOffsets,
    /// Whether clients see the group even if it has no members and no offsets: from the first JoinGroup, or
    /// from its first record, until a record deletes it.
    pub(super) exists: bool,
    /// Writes in flight.
    pub(super) undecided: Undecided,
    /// Its entry in [`super::Groups::wake`].
    pub(super) wake_at: Option<Instant>,
}

impl Group {
    pub(super) fn new(id: &str, now_ms: i64) -> Self {
        Self {
            id: id.to_owned(),
            classic: Membership::new(now_ms),
            consumers: Consumers::default(),
            stored: None,
            offsets: BTreeMap::new(),
            pending: PendingOffsets::default(),
            exists: false,
            undecided: Undecided::default(),
            wake_at: None,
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

    /// The topics that the members read; `None` if that is unknown.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match &self.consumers.members {
            Some(members) => Some(members.subscribed_topics()),
            None => self.classic.subscribed_topics(),
        }
    }

    /// Deadlines wait while the protocol changes.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match &self.consumers.members {
            _ if self.consumers.is_converting => None,
            Some(members) => members.next_deadline(),
            None => self.classic.next_deadline(),
        }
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
