//! Records that this release cannot read. They are there if a node of a later release has coordinated these
//! groups, for example during an upgrade. The next coordinator of that release must find them again, so they
//! are kept byte for byte, and their groups are left alone.

use std::collections::BTreeMap;

use bytes::Bytes;
use helix_platform::ordered::CollectOrdered;

use super::call::{GroupCall, GroupError};
use super::{Groups, records};
use crate::coordinator::machine::LogRecord;

/// The latest record of each key, if this release cannot read it.
#[derive(Debug, Default)]
pub(super) struct LaterRecords {
    /// Values by key. The number orders them as they were written.
    values: BTreeMap<Bytes, (u64, Bytes)>,
    /// How many of them belong to each group.
    groups: BTreeMap<String, usize>,
    written: u64,
}

impl LaterRecords {
    pub(super) fn insert(&mut self, key: &Bytes, value: &Bytes) {
        // Copied: the log is read in large pieces, which a small record must not keep in memory.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        self.written += 1;
        let is_new = self.values.insert(copy(key), (self.written, copy(value))).is_none();
        if let Some(group) = records::group_of(key).filter(|_| is_new) {
            *self.groups.entry(group).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, key: &Bytes) {
        if self.values.remove(key).is_none() {
            return;
        }
        let Some(group) = records::group_of(key) else { return };
        if let Some(count) = self.groups.get_mut(&group) {
            *count -= 1;
            if *count == 0 {
                self.groups.remove(&group);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    /// Whether the group has such records. This release cannot tell then who its members are, or whether it
    /// has any.
    pub(super) fn has_group(&self, id: &str) -> bool {
        self.groups.contains_key(id)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    /// All of them, in the order in which they were written: a later release may rely on it.
    pub(super) fn records(&self) -> impl Iterator<Item = LogRecord> {
        let ordered: BTreeMap<u64, (&Bytes, &Bytes)> =
            self.values.iter().map(|(key, (written, value))| (*written, (key, value))).collect_map();
        ordered.into_values().map(|(key, value)| LogRecord { key: key.clone(), value: Some(value.clone()) })
    }
}

impl Groups {
    /// Refuses a call for a group that only a later release can serve; returns every other call.
    ///
    /// As in Kafka for a group of another type, members learn that they are unknown, join again, and learn the
    /// reason. Calls about offsets get the reason at once: Kafka reports that there are none, and a consumer
    /// would start anywhere.
    pub(super) fn refuse_later(&self, call: GroupCall) -> Option<GroupCall> {
        if !call.group().is_some_and(|group| self.later.has_group(group)) {
            return Some(call);
        }
        call.refuse(GroupError::LaterRelease)
    }
}
