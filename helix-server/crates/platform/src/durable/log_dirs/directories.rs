//! What the state file says of a node's other log directories, and of the replicas in each. Pure.

use std::collections::BTreeMap;

use helix_raft::GroupId;
use serde::{Deserialize, Serialize};

use crate::durable::state::MountedFileSystem;

/// A random number that stays with a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DirId(pub u32);

impl DirId {
    pub const PRIMARY: Self = Self(0);
    /// No directory gets this id, so a log that is assigned to it is lost.
    pub const LOST: Self = Self(u32::MAX);
}

impl std::fmt::Display for DirId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// A secondary directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// Where it was last seen.
    pub path: String,
    /// The directory has this mark or the next, unless one of the two is an older copy.
    pub mark: u64,
    pub file_system: Option<MountedFileSystem>,
    /// It may lack unsynced writes, however the node has stopped since.
    pub has_failed: bool,
    /// It had no records when it was closed, so it may leave `log.dirs`.
    pub is_empty: bool,
}

impl Listed {
    /// Whether a directory with this mark is as old as the primary.
    pub fn is_current(&self, mark: u64) -> bool {
        (self.mark..=self.mark + 1).contains(&mark)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directories {
    pub secondary: BTreeMap<DirId, Listed>,
    /// Only the copy in this directory counts. If that is no longer listed, the log is lost. Other groups are
    /// in the primary, or new.
    pub assigned: BTreeMap<GroupId, DirId>,
    /// Where replicas are to move.
    pub futures: BTreeMap<GroupId, DirId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirChange {
    Assigned(GroupId, DirId),
    /// The replica has lost its log, and has an empty one there.
    Emptied(GroupId, DirId),
    Deleted(GroupId),
    Future(GroupId, Option<DirId>),
    Marked(DirId, u64),
    Failed(DirId),
    ClosedEmpty(DirId),
    /// A directory that hung at the start is open. If it had failed, its replicas are recovering.
    OpenedLate(DirId, Option<MountedFileSystem>),
    /// The replica may lack synced entries.
    Damaged(GroupId),
    /// Changes nothing. It is recorded once all earlier changes are.
    Barrier,
    /// Changes nothing, but has the file written. That shows that its disk has room for a change.
    Probe,
}

impl Directories {
    pub fn apply(&mut self, change: DirChange) {
        match change {
            DirChange::Assigned(group, id) | DirChange::Emptied(group, id) => {
                self.assigned.insert(group, id);
                if self.futures.get(&group) == Some(&id) {
                    self.futures.remove(&group);
                }
            }
            DirChange::Deleted(group) => _ = (self.assigned.remove(&group), self.futures.remove(&group)),
            DirChange::Future(group, Some(id)) => _ = self.futures.insert(group, id),
            DirChange::Future(group, None) => _ = self.futures.remove(&group),
            DirChange::Marked(id, mark) => _ = self.secondary.entry(id).and_modify(|it| it.mark = mark),
            DirChange::Failed(id) => _ = self.secondary.entry(id).and_modify(|it| it.has_failed = true),
            DirChange::ClosedEmpty(id) => _ = self.secondary.entry(id).and_modify(|it| it.is_empty = true),
            DirChange::OpenedLate(id, file_system) => {
                if let Some(listed) = self.secondary.get_mut(&id) {
                    (listed.file_system, listed.has_failed, listed.is_empty) = (file_system, false, false);
                }
            }
            DirChange::Damaged(_) | DirChange::Barrier | DirChange::Probe => {}
        }
    }

    pub fn groups_in(&self, id: DirId) -> impl Iterator<Item = GroupId> {
        self.assigned.iter().filter(move |(_, at)| **at == id).map(|(group, _)| *group)
    }

    /// Whether everything is in the primary, as earlier releases assume.
    pub fn is_single(&self) -> bool {
        self.secondary.is_empty() && self.assigned.values().all(|id| *id == DirId::PRIMARY)
    }
}
