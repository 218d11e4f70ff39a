//! How far a share group is in a partition, and which leader may change that. Pure.

use std::ops::Range;

use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::versioned;
use helix_raft::planted;
use serde::{Deserialize, Serialize};

/// The field of a committed offset that holds [`Owned`].
pub(in super::super) const PROGRESS_TAG: u32 = 10_010;

/// What comes next for a record that is not done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Fate {
    Delivery,
    /// The same, but its holder has vanished, perhaps because of this record.
    Suspect,
    /// A dead letter.
    Rejected,
    /// A dead letter, after too many deliveries.
    Exhausted,
}

/// Records that were delivered, and are not done.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Open {
    pub(crate) offsets: Range<i64>,
    /// The deliveries that have ended without an acceptance.
    pub(crate) failures: u8,
    pub(crate) fate: Fate,
}

/// All offsets below `end` are done, except the open ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Progress {
    pub(crate) end: i64,
    pub(crate) open: Vec<Open>,
    /// The offsets are those of this leader's log. `None` after a reset.
    pub(crate) leader_epoch: Option<i32>,
}

impl Progress {
    pub(crate) fn start(&self) -> i64 {
        self.open.first().map_or(self.end, |first| first.offsets.start)
    }

    pub(crate) fn backlog(&self) -> Backlog {
        Backlog { open: self.open.iter().map(|it| it.offsets.end - it.offsets.start).sum(), end: self.end }
    }
}

/// Where a partition ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ends {
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
}

/// Orders the writes of one progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// Random. A reset or a deletion ends it.
    pub(crate) generation: u64,
    pub(crate) leader_epoch: i32,
    /// It rises over all windows of a node: a write of a window that has ended may still arrive.
    pub(crate) sequence: u64,
}

/// Why a load or a store had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Refusal {
    /// The progress has another owner.
    Fenced,
    /// There is no progress, and no member subscribes to the topic.
    Unknown,
    /// There is no progress: the leader has to say where it begins.
    NeedsStart,
    TryAgain,
}

/// What the coordinator stores.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owned {
    pub(crate) owner: Owner,
    pub(crate) progress: Progress,
    /// The number of the topic's partitions when the group began to read it, or was reset.
    pub(super) partitions: usize,
}

impl Owned {
    pub(in super::super) fn decode(bytes: &[u8]) -> Option<Self> {
        versioned::decode(bytes).ok().filter(|Self { progress, .. }| {
            let bounds = progress.open.iter().flat_map(|it| [it.offsets.start, it.offsets.end]);
            [0].into_iter().chain(bounds).chain([progress.end]).is_sorted()
        })
    }

    /// From now on, only the leader of this epoch may store.
    pub(super) fn load(self, leader_epoch: i32) -> Result<Self, Refusal> {
        if leader_epoch < self.owner.leader_epoch {
            return Err(Refusal::Fenced);
        }
        Ok(Self { owner: Owner { leader_epoch, ..self.owner }, ..self })
    }

    pub(super) fn store(&self, owner: Owner, progress: Progress) -> Result<Self, Refusal> {
        let is_current = owner.leader_epoch == self.owner.leader_epoch;
        if owner.generation != self.owner.generation || !(is_current || planted("old-leader-stores")) {
            return Err(Refusal::Fenced);
        }
        if is_current && owner.sequence <= self.owner.sequence {
            return Err(Refusal::TryAgain);
        }
        Ok(Self { owner, progress, partitions: self.partitions })
    }
}
