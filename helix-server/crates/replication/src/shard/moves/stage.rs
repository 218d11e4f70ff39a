//! How far a leader is in changing the members of its group.

use helix_raft::{GroupId, Position, ReplicaId, Term};
use serde::{Deserialize, Serialize};

/// What a change of members waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The leader must learn whether its image is current.
    Unconfirmed,
    /// Other groups are being copied.
    Queued,
    /// This disk is too full, or its node has not said how full.
    NoRoom(ReplicaId),
    /// These learners are catching up.
    Copying(Vec<ReplicaId>),
    /// The nodes of these members don't respond.
    Silent(Vec<ReplicaId>),
    /// The new members are being committed.
    Switching,
    /// The group has them since this entry.
    Arrived(Position),
}

impl Stage {
    /// A replica can't be given up, because its successors may not find the history. It is no variant
    /// of its own, because 0.4.0 could not decode one.
    pub const UNPROVEN_STORE: Self = Self::Silent(Vec::new());
}

/// A group that is changing its members, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changing {
    /// The group.
    pub group: GroupId,
    /// The leader's term.
    pub term: Term,
    /// What it waits for.
    pub stage: Stage,
    /// An estimate of what its new members lack, in all.
    pub bytes_left: u64,
}
