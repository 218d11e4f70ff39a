//! What a group does once the outcome of a write is known.

use super::call::{GroupError, Reply};
use super::committed::{CommitReply, DeleteReply, OffsetKey};
use super::consumer::call::Matching;
use crate::coordinator::machine;

pub(super) type Effects = machine::Effects<Continuation, Matching>;

/// Describes a write in flight.
pub struct Continuation {
    /// The group that the records belong to.
    pub(super) group: String,
    /// Whether they include the record of the group itself.
    pub(super) includes_group: bool,
    /// The offsets that they set or delete.
    pub(super) offsets: Vec<OffsetKey>,
    /// What the write counts while it is in flight.
    pub(super) reserved_bytes: usize,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// Give the members their assignments.
    AssignmentStored { generation: i32 },
    /// Answer static members that have replaced those with the same instance ids.
    MembersReplaced(Vec<String>),
    /// Nothing: the group was created or became empty, and no request waits for that.
    GroupStored,
    /// Answer the members of the consumer protocol.
    MembersStored,
    /// Answer an OffsetCommit.
    OffsetsCommitted(CommitReply),
    /// Tell the leader of a partition that a share group reads.
    ProgressStored(Reply<bool>),
    /// Answer a DeleteGroups.
    GroupDeleted(Reply<Result<(), GroupError>>),
    /// Go on with a DeleteGroups that needs several writes.
    PartDeleted(Reply<Result<(), GroupError>>),
    /// Answer an OffsetDelete.
    OffsetsDeleted(DeleteReply),
    /// Tell the coordinator of a transaction. The write belongs to no group.
    MarkerWritten(Reply<bool>),
    /// Nothing: expired offsets or groups were deleted.
    Expired,
}
