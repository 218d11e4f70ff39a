//! Takes the state of an open replica for a checkpoint or a snapshot.

use bytes::Bytes;
use helix_platform::entry::Command;
use helix_raft::{GroupId, Index, MultiRaft, Snapshot, Term};
use helix_wal::{Offset, Record};

use super::checkpoint::{GroupCheckpoint, checkpoint_record};
use crate::shard::replicas::replica::Replica;

impl Replica {
    /// The state of a group as of its last applied entry; `None` if its log does not reach that entry.
    pub(crate) fn checkpoint(
        &self,
        group: GroupId,
        raft: &MultiRaft<Command>,
    ) -> Option<GroupCheckpoint<Vec<Bytes>>> {
        let membership = raft.membership_at(group, self.applied())?;
        Some(GroupCheckpoint { membership, state: self.machine.state() })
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
        raft: &MultiRaft<Command>,
        index: Index,
        term: Term,
        next_offset: Offset,
    ) -> Option<Snapshot<Command>> {
        let membership = raft.membership_at(group, index)?;
        let state = self.machine.state_as_of(index, term, next_offset)?;
        Some(GroupCheckpoint { membership, state }.into_snapshot(index, term, next_offset))
    }

    /// The record of a new checkpoint, if the replica has applied entries since its last one.
    pub(super) fn next_checkpoint(&mut self, group: GroupId, raft: &MultiRaft<Command>) -> Option<Record> {
        if self.applied() <= self.checkpointed {
            return None;
        }
        let checkpoint = self.checkpoint(group, raft)?;
        self.checkpointed = self.applied();
        Some(checkpoint_record(group, self, &checkpoint))
    }
}
