//! Keeps replication from using up the reserve of a full disk. The node needs that for the metadata, and to
//! free space.

use helix_platform::entry::Command;
use helix_raft::{Body, Entry, GroupId, Message, MessageBody, ReplicaId};
use helix_wal::SpaceClass;

use crate::shard::core::Shard;

/// An upper bound for deletions and the markers of transactions.
const SMALL_APPEND_BYTES: usize = 64 << 10;

impl Shard {
    /// Whether a group can't commit without a node whose disk is full.
    pub(crate) fn needs_full_disk(&self, group: GroupId) -> bool {
        self.peers.has_full_disks()
            && self.raft.status(group).is_some_and(|it| self.peers.needs_full_disk(group, &it.membership))
    }

    /// Whether a follower would drop the entries that it lacks.
    pub(crate) fn is_left_behind(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.peers.is_left_behind(group, follower, || self.needs_full_disk(group))
    }

    /// Whether the disk has room for a message's entries. Half of the reserve is for what leaders send before
    /// they know that the disk is full. After that a follower falls behind, unless its group needs it to
    /// commit a deletion.
    pub(crate) fn has_room_for(&self, message: &Message<Command>) -> bool {
        let MessageBody::Append(append) = &message.body else { return true };
        let reserve_bytes = self.context.config.started().broker.disk_reserve_bytes;
        let wal = &self.context.dir(message.group).wal;
        let has = |bytes| !wal.is_out_of_inodes() && wal.check_space(bytes, SpaceClass::Critical).is_ok();
        if has(reserve_bytes / 2) || !append.entries.iter().any(has_records) {
            return true;
        }
        let bytes: usize = append.entries.iter().map(Entry::len_bytes).sum();
        self.needs_full_disk(message.group) && (bytes < SMALL_APPEND_BYTES || has(reserve_bytes / 8))
    }

    /// The leader of this epoch has committed a log start, in an entry for which this replica has no room.
    pub(crate) fn follow_log_start(&mut self, group: GroupId, epoch: i32, log_start: i64) {
        let Some(partition) = self.replicas.partition(group) else { return };
        let leadership = partition.view().leadership();
        if leadership.epoch == epoch
            && !leadership.serving
            && let Some(start) = partition.raise_log_start(log_start)
            && let Some(replica) = self.replicas.get(group)
        {
            self.move_log_start(group, replica, start);
        }
    }
}

fn has_records(entry: &Entry<Command>) -> bool {
    matches!(&entry.body, Body::Data(command) if command.offset_count > 0)
}
