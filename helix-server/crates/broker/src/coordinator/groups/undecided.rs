//! Writes of a group that are in flight. They live and end with the coordinator: its successor reads the
//! outcome from the log.
//!
//! A deletion (by the retention check, of a topic, or of a group) must take commits in flight into account:
//! its tombstone must neither erase a commit that it has not seen nor miss one that it should erase. A group
//! stays while a write of it is undecided, so that the outcome finds the group for which it was made.

use std::collections::BTreeMap;

use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::partition::append::request::Role;

use super::committed::{CommittedOffset, OffsetKey};
use super::continuation::{Action, Continuation, Effects};
use super::group::Group;
use super::records::{self, StoredGroup};
use crate::coordinator::machine::LogRecord;

/// Records of one group that are written together.
#[derive(Debug, Default)]
pub(super) struct Change {
    records: Vec<LogRecord>,
    pub(super) role: Role,
    /// What the group counts more until the outcome is known.
    pub(super) reserved_bytes: usize,
    /// The record of the group itself, if there is one; the inner `None` deletes the group.
    group: Option<Option<StoredGroup>>,
    /// The offsets, each with the Raft group of its partition; `None` for a deletion.
    offsets: Vec<(OffsetKey, Option<GroupId>)>,
}

impl Change {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Adds the record of the group itself; `None` deletes the group.
    pub(super) fn group(mut self, id: &str, stored: Option<&StoredGroup>) -> Self {
        self.records.push(records::group_record(id, stored));
        self.group = Some(stored.cloned());
        self.reserved_bytes += stored.map_or(0, StoredGroup::bytes);
        self
    }

    /// Adds records of members of the consumer protocol.
    pub(super) fn extend(&mut self, records: Vec<LogRecord>) {
        self.records.extend(records);
    }

    pub(super) fn set_offset(&mut self, group: &str, key: OffsetKey, committed: &CommittedOffset) {
        self.records.push(records::offset_record(group, &key, Some(committed)));
        self.offsets.push((key, committed.incarnation));
    }

    pub(super) fn delete_offset(&mut self, group: &str, key: OffsetKey) {
        self.records.push(records::offset_record(group, &key, None));
        self.offsets.push((key, None));
    }
}

/// The writes of one group that are in flight.
#[derive(Debug, Default)]
pub(super) struct Undecided {
    writes: usize,
    pub(super) reserved_bytes: usize,
    /// The latest record of the group itself among them.
    group: Option<StoredGroup>,
    /// Number of writes that include a record of the group itself.
    group_writes: usize,
    offsets: BTreeMap<OffsetKey, OffsetWrites>,
}

/// The writes of one offset that are in flight.
#[derive(Debug, Default)]
struct OffsetWrites {
    count: usize,
    /// The Raft group of the partition in the latest one.
    last: Option<GroupId>,
}

impl Undecided {
    pub(super) const fn is_none(&self) -> bool {
        self.writes == 0
    }

    /// Whether a write of the group's own record is in flight.
    pub(super) const fn has_group(&self) -> bool {
        self.group_writes > 0
    }

    /// Whether a write of this offset is in flight.
    pub(super) fn has_offset(&self, key: &OffsetKey) -> bool {
        self.offsets.contains_key(key)
    }

    /// The offsets with writes in flight, and the Raft group of the partition in the latest write of each.
    pub(super) fn offsets(&self) -> impl Iterator<Item = (&OffsetKey, Option<GroupId>)> {
        self.offsets.iter().map(|(key, writes)| (key, writes.last))
    }

    fn begin(&mut self, group: Option<Option<StoredGroup>>, offsets: &[(OffsetKey, Option<GroupId>)]) {
        self.writes += 1;
        if let Some(group) = group {
            self.group = group;
            self.group_writes += 1;
        }
        for (key, partition) in offsets {
            let writes = self.offsets.entry(key.clone()).or_default();
            writes.count += 1;
            writes.last = *partition;
        }
    }

    /// The outcome of a write is known.
    pub(super) fn end(&mut self, includes_group: bool, offsets: &[OffsetKey], reserved_bytes: usize) {
        self.reserved_bytes = self.reserved_bytes.saturating_sub(reserved_bytes);
        self.writes = self.writes.saturating_sub(1);
        self.group_writes = self.group_writes.saturating_sub(usize::from(includes_group));
        if self.group_writes == 0 {
            self.group = None;
        }
        for key in offsets {
            let Some(writes) = self.offsets.get_mut(key) else { continue };
            writes.count = writes.count.saturating_sub(1);
            if writes.count == 0 {
                self.offsets.remove(key);
            }
        }
    }
}

impl Group {
    /// Writes records of this group. The group is kept until the outcome is known.
    pub(super) fn write(&mut self, change: Change, action: Action, effects: &mut Effects) {
        let Change { mut records, role, reserved_bytes, group, offsets } = change;
        let includes_group = group.is_some();
        if includes_group && !self.consumers.stored.is_empty() {
            // The classic record, or its tombstone, replaces the members of the consumer protocol.
            records.extend(self.consumers.stored.tombstones(&self.id));
            self.consumers.is_converting = true;
        }
        self.undecided.begin(group, &offsets);
        self.undecided.reserved_bytes += reserved_bytes;
        let offsets = offsets.into_iter().map(|(key, _)| key).collect();
        effects.write(
            records,
            role,
            Continuation { group: self.id.clone(), includes_group, offsets, reserved_bytes, action },
        );
    }

    /// Whether a write in flight or an open transaction has this offset.
    pub(super) fn is_changing(&self, key: &OffsetKey) -> bool {
        self.undecided.has_offset(key) || self.pending.contains(key)
    }

    /// The latest record of the group, committed or in flight.
    pub(super) fn last_written(&self) -> Option<&StoredGroup> {
        if self.undecided.group_writes > 0 { self.undecided.group.as_ref() } else { self.stored.as_ref() }
    }

    /// Stores the group as it is now, without assignments.
    pub(super) fn store_state(&mut self, effects: &mut Effects) {
        let stored = self.classic.to_store(&BTreeMap::new());
        let change = Change::default().group(&self.id, Some(&stored));
        self.write(change, Action::GroupStored, effects);
    }

    /// Every offset that is committed, or may be once transactions and writes in flight are decided, with the
    /// Raft group of its partition.
    pub(super) fn expected_offsets(&self) -> BTreeMap<&OffsetKey, Option<GroupId>> {
        let committed =
            self.offsets.iter().chain(self.pending.newest()).map(|(key, it)| (key, it.incarnation));
        committed.chain(self.undecided.offsets()).collect_map()
    }
}
