//! Decides which partitions of a shard may be copied to new replicas now.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_raft::{GroupId, ReplicaId, planted};

use crate::partition::reader::stored_bytes;
use crate::shard::context::ShardContext;
use crate::shard::replicas::Replicas;

/// A shard copies eight large partitions at a time, or a thousand small ones. That bounds the memory for
/// entries on their way.
const COPYING_BYTES: u64 = 32 << 20;
/// The least and the most that one partition counts towards that.
const COUNTED_BYTES: (u64, u64) = (32 << 10, 4 << 20);

/// The replicas that moves may fill, each up to the size for which its disk has room.
#[derive(Default)]
pub(crate) struct CopyPermits(pub(crate) Arc<BTreeMap<(GroupId, ReplicaId), u64>>);

impl CopyPermits {
    /// Whether a disk is a target of the group's move, and has room for all that the group has by now.
    pub(crate) fn allows(
        &self,
        context: &ShardContext,
        replicas: &Replicas,
        group: GroupId,
        to: ReplicaId,
    ) -> bool {
        let is_left = || !replicas.targets(group).contains(&to);
        self.0.get(&(group, to)).is_some_and(|max_bytes| bytes_of(context, group) <= *max_bytes)
            || (planted("left-target-is-filled") && is_left())
    }
}

/// The copies that a shard has under way.
#[derive(Default)]
pub(super) struct CopyTurns {
    counted_bytes: u64,
}

impl CopyTurns {
    pub(super) const fn is_full(&self) -> bool {
        self.counted_bytes >= COPYING_BYTES
    }

    /// Counts the copy of a group. Copies that wait at damage must not take the turns of all others.
    pub(super) fn take(&mut self, context: &ShardContext, group: GroupId) {
        if !context.repairs.is_beyond_repair(group) {
            self.add(bytes_of(context, group));
        }
    }

    fn add(&mut self, bytes: u64) {
        self.counted_bytes += bytes.clamp(COUNTED_BYTES.0, COUNTED_BYTES.1);
    }
}

pub(super) fn bytes_of(context: &ShardContext, group: GroupId) -> u64 {
    let view = context.partitions.get(group);
    view.and_then(|view| stored_bytes(&context.dir(group).wal, &view)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eight_large_partitions_are_copied_at_a_time_or_a_thousand_small_ones() {
        let at_a_time = |bytes| {
            let mut turns = CopyTurns::default();
            std::iter::from_fn(|| (!turns.is_full()).then(|| turns.add(bytes))).count()
        };
        assert_eq!([1 << 40, 1 << 20, 0].map(at_a_time), [8, 32, 1024]);
    }
}
