//! What a group does once the outcome of a write is known.

use super::call::{GroupError, Reply};
use super::committed::{CommitReply, DeleteReply, OffsetKey};

/// Describes a write in flight.
pub(crate) struct Continuation {
    /// The group that the records belong to.
    pub(super) group: String,
    /// Whether they include the record of the group itself.
    pub(super) includes_group: bool,
    /// The offsets that they set or delete.
    pub(super) offsets: Vec<OffsetKey>,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// Give the members their assignments.
    AssignmentStored { generation: i32 },
    /// Answer a static member that has replaced the one with the same instance id.
    MemberReplaced { member: String },
    /// Nothing: the group was created or became empty, and no request waits for that.
    GroupStored,
    /// Answer the members of the consumer protocol.
    MembersStored,
    /// Answer an OffsetCommit.
    OffsetsCommitted(CommitReply),
    /// Answer a DeleteGroups.
    GroupDeleted(Reply<Result<(), GroupError>>),
    /// Answer an OffsetDelete.
    OffsetsDeleted(DeleteReply),
    /// Tell the coordinator of a transaction. The write belongs to no group.
    MarkerWritten(Reply<bool>),
    /// Nothing: expired offsets or groups were deleted.
    Expired,
}
