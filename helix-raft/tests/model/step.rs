//! The steps of the model.

use crate::state::Set;

/// A step of the protocol or a fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    /// `voters` elect `candidate`; if the election is `unclean`, recovering voters count too.
    Elect { candidate: u8, voters: Set, term: u8, unclean: bool },
    /// A client writes an entry.
    Propose { leader: u8 },
    /// The leader appends the next configuration of the replacement.
    ChangeMembership { leader: u8 },
    /// The leader's log reaches `to` through an index.
    Send { leader: u8, to: u8, through: u8 },
    /// The leader commits and acknowledges entries that `holders` have acknowledged.
    Commit { leader: u8, through: u8, holders: Set },
    /// The leader learns that `to` is recovering, and sets the index through which its log must match.
    Verify { leader: u8, to: u8 },
    /// A process or a machine crashes and restarts with the first `kept` records of its WAL. It may have
    /// acknowledged lost entries to a leader (`acked`).
    Crash { replica: u8, machine: bool, kept: u8, acked: Option<(u8, u8)> },
    /// A disk is replaced by an empty one.
    LoseDisk { replica: u8 },
    /// Blank nodes found a cluster.
    Found,
    /// A node restarts, and its offline directory works again.
    Return { replica: u8 },
    /// The leader agrees that the offline replica `to` gives up its log.
    Consent { leader: u8, to: u8 },
    /// The consent arrives, and the replica is reset in another directory.
    Refill { replica: u8 },
}
