//! Takes the state of an open replica for a checkpoint or a snapshot.

use helix_platform::entry::Command;
use helix_raft::{GroupId, Index, Snapshot, Term};
use helix_wal::Offset;

use super::checkpoint::GroupCheckpoint;
use crate::shard::core::Shard;

impl Shard {
    /// The state of a group as of its last applied entry; `None` if its log does not reach that entry.
    pub(crate) fn checkpoint_of(&self, group: GroupId) -> Option<GroupCheckpoint> {
        let replica = self.replicas.get(group)?;
        let membership = self.raft.membership_at(group, replica.applied())?;
        Some(GroupCheckpoint { membership, state: replica.machine.state() })
    }

    /// A snapshot of a group as of the entry at `index` and `term`, after which its log is to begin; `None`
    /// if the state or configuration at that index is unknown.
    ///
    /// The state must not be that of a later entry, although that would save applying some of the log again.
    /// The disk could keep the snapshot and lose the later entries. After an unclean recovery put others in
    /// their place, the state would belong to a log that never existed.
    pub(crate) fn snapshot_at(
        &self,
        group: GroupId,
        index: Index,
        term: Term,
        next_offset: Offset,
    ) -> Option<Snapshot<Command>> {
        let replica = self.replicas.get(group)?;
        let membership = self.raft.membership_at(group, index)?;
        let state = replica.machine.state_as_of(index, term, next_offset)?;
        Some(GroupCheckpoint { membership, state }.into_snapshot(index, term, next_offset))
    }
}
