//! What a group has for the consumer protocol: its members, what is stored of them, and what waits for that.

use std::fmt;

use tokio::time::Instant;

use super::members::Members;
use super::records::Stored;
use crate::coordinator::groups::call::{GroupCall, GroupError};

/// Sends a response, or the error of the write that it has waited for.
pub(super) type Respond = Box<dyn FnOnce(Option<GroupError>) + Send>;

/// What a group has for the consumer protocol.
#[derive(Default)]
pub(in super::super) struct Consumers {
    /// `None` while the group has the classic protocol.
    pub(in super::super) members: Option<Members>,
    pub(in super::super) stored: Stored,
    /// The responses that wait for the next write, and for the one in flight.
    pub(super) next: Vec<Respond>,
    pub(super) in_flight: Vec<Respond>,
    /// A write in flight changes the protocol, or deletes the group.
    pub(in super::super) is_converting: bool,
    /// Calls that wait for the outcome of a write.
    pub(in super::super) parked: Vec<GroupCall>,
    /// The group returns to the classic protocol no earlier.
    pub(super) return_at: Option<Instant>,
}

impl fmt::Debug for Consumers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumers").field("members", &self.members).finish_non_exhaustive()
    }
}

impl Consumers {
    /// Responds at once if the response tells nothing that could still be lost.
    pub(super) fn respond(&mut self, is_stored: bool, respond: Respond) {
        if is_stored { respond(None) } else { self.next.push(respond) }
    }

    pub(super) fn is_writing(&self) -> bool {
        self.members.as_ref().is_some_and(|members| !members.writing.is_empty())
    }
}
