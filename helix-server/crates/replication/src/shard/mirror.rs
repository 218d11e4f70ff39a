//! Proposes the copies and the seal of a mirror.

use helix_platform::ids::{GroupId, Index, Term};
use helix_wal::SpaceClass;

use super::core::Shard;
use crate::partition::append::request::{AppendError, AppendReply};
use crate::partition::mirror::copy::{CheckedCopy, copied};

impl Shard {
    pub(super) fn copy(&mut self, group: GroupId, copy: CheckedCopy, reply: AppendReply) {
        let proposed = self.propose_copy(group, copy);
        let Some(partition) = self.replicas.partition(group) else { return };
        match proposed {
            Ok(Some(last)) => partition.copy_proposed(last, reply),
            Ok(None) => reply.send(Ok(copied(partition.view()))),
            Err(error) => reply.send(Err(error)),
        }
    }

    /// Returns the position of its last entry, if it changes anything.
    fn propose_copy(
        &mut self,
        group: GroupId,
        copy: CheckedCopy,
    ) -> Result<Option<(Index, Term)>, AppendError> {
        // A log start alone is how a full disk gets room again.
        let class = if copy.batches.is_empty() { SpaceClass::Critical } else { SpaceClass::Normal };
        self.context
            .dir(group)
            .wal
            .check_space(copy.batches.len() as u64, class)
            .map_err(|_| AppendError::DiskFull)?;
        let replica = self.replicas.get_mut(group).ok_or(AppendError::NotLeader)?;
        let next_offset = replica.track.next_offset();
        let entries = replica.partition().ok_or(AppendError::NotLeader)?.admit_copy(copy, next_offset)?;
        let (now_ms, mut last) = (self.context.env.stamp_ms(), None);
        for entry in entries {
            last = Some(self.propose(group, entry.appended_at(now_ms)).map_err(|_| AppendError::NotLeader)?);
        }
        Ok(last)
    }

    /// Ends the copies of a promoted mirror. Does nothing for other partitions.
    pub(super) fn seal(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let (next_offset, term) = (replica.track.next_offset(), replica.applied_term);
        let Some(seal) = replica.partition().and_then(|it| it.take_seal(next_offset)) else { return };
        if self.propose(group, seal).is_err()
            && let Some(replica) = self.replicas.get_mut(group)
        {
            replica.stop_serving(term);
        }
    }

    /// Seals promoted mirrors that no producer writes to, so that all of them can be compacted.
    pub(super) fn seal_promoted(&mut self) {
        let is_open = |group: &GroupId| {
            self.context.partitions.get(*group).is_some_and(|view| view.takes_copies())
                && self.raft.transferring_to(*group).is_none()
        };
        let hosted = self.context.hosted.get();
        let is_writable = |group: &GroupId| hosted.find(*group).is_some_and(|(topic, ..)| !topic.is_mirror());
        for group in Vec::from_iter(self.replicas.led().into_iter().filter(is_open).filter(is_writable)) {
            self.guarded(group, |shard| shard.seal(group));
        }
    }
}
