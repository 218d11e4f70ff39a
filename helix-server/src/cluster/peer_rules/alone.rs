//! When one of two replicas may continue alone, and when the other one may join it again.

use helix_raft::{GroupId, ReplicaId};

use super::{PeerSnapshot, holds_up};

impl PeerSnapshot {
    /// Whether a live node has this disk.
    pub(crate) fn is_present(&self, disk: ReplicaId) -> bool {
        self.health.nodes.contains_key(&disk)
    }

    /// Whether another disk is out of reach, replaced, or sick while this one is not.
    pub(crate) fn has_failed(&self, disk: ReplicaId) -> bool {
        let is_sicker = holds_up(self.node_fitness(disk)) && !holds_up(self.node_fitness(self.me));
        !self.is_present(disk) || is_sicker || self.reach.unreachable.contains(&disk)
    }

    /// Whether a pair has to wait for its other replica, because of that node or of its log directory.
    pub(crate) fn holds_up_pair(&self, group: GroupId, partner: ReplicaId) -> bool {
        let is_sick = |disk| holds_up(self.replica_fitness(disk, group));
        self.has_failed(partner) || (is_sick(partner) && !is_sick(self.me))
    }

    /// Whether this replica could serve its group if the partner has failed.
    pub(crate) fn can_continue_alone(&self, group: GroupId) -> bool {
        self.replica_fitness(self.me, group).stores_records()
    }

    /// Whether this replica should take the vote of a partner that is stopping.
    pub(crate) fn outlasts(&self, partner: ReplicaId) -> bool {
        self.is_stopping(partner) && !self.is_stopping(self.me)
    }

    /// Whether the partner could serve the group after this node has stopped.
    pub(crate) fn can_outlast_me(&self, group: GroupId, partner: ReplicaId) -> bool {
        !self.is_stopping(partner) && self.health.stores_records(partner, group)
    }

    /// Whether a lone leader can promote its partner without having to drop it again soon.
    pub(crate) fn may_rejoin(&self, group: GroupId, partner: ReplicaId) -> bool {
        !self.is_stopping(partner)
            && !self.reach.just_returned.contains(&partner)
            && !self.holds_up_pair(group, partner)
    }

    fn is_stopping(&self, disk: ReplicaId) -> bool {
        self.reach.stopping.contains(&disk)
    }
}
