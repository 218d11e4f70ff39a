//! The groups for which a shard has work to do. All other state of a group is in its record.

use std::collections::BTreeSet;

use helix_raft::GroupId;

#[derive(Default)]
pub(super) struct Work {
    /// Partitions with batches that are not in an entry yet.
    pub(super) gathering: BTreeSet<GroupId>,
    /// Groups whose last snapshot the WAL has not stored.
    pub(super) refused_starts: BTreeSet<GroupId>,
    /// Groups whose history may have something to drop.
    pub(super) untrimmed: BTreeSet<GroupId>,
    /// Groups whose members may differ from those that the metadata assigns.
    pub(super) reconfiguring: BTreeSet<GroupId>,
    /// Groups with a new leader, and pairs with new voters, since the in-sync replicas were published.
    pub(super) newly_led: BTreeSet<GroupId>,
}

impl Work {
    /// Drops all work for a replica that has left service.
    pub(super) fn forget(&mut self, group: GroupId) {
        // Without `..`, the compiler demands a decision for each new queue.
        let Self { gathering, refused_starts, untrimmed, reconfiguring, newly_led } = self;
        for queue in [gathering, refused_starts, untrimmed, reconfiguring, newly_led] {
            queue.remove(&group);
        }
    }
}
