//! Takeovers: one replica continues a group alone, because the group has lost its majority for good.
//!
//! Raft can't decide that, so an arbiter outside the group does, and gives the takeover a term far above all
//! earlier ones. A replica whose term is far above its log has therefore missed a takeover. It is *superseded*,
//! and doesn't campaign until a leader has sent it what it lacks. `tests/takeover_model` checks the rules.

use serde::{Deserialize, Serialize};

use crate::types::{ReplicaId, Term};

/// How far a takeover moves the term. A leader epoch has 31 bits, which is enough for 21,000 takeovers.
pub const TAKEOVER_TERMS: u64 = 100_000;

/// The decision that one replica continues a group as its only voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The first term of that replica: [`TAKEOVER_TERMS`] above every known one.
    pub term: Term,
    /// The replica.
    pub replica: ReplicaId,
    /// An operator has accepted the loss of the entries that the replica lacks.
    pub forced: bool,
}

/// Whether a takeover lies between two terms. The terms of lost disks are unknown, so half the distance counts.
pub const fn is_takeover_between(earlier: Term, later: Term) -> bool {
    later.0.saturating_sub(earlier.0) >= TAKEOVER_TERMS / 2
}
