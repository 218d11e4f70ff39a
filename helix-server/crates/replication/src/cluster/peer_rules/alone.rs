//! When one of two replicas may continue alone, and when the other one may join it again.

use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId, planted};

use super::stop::Effect;
use super::{PeerSnapshot, holds_up};

impl PeerSnapshot {
    /// Whether a live node has this disk.
    pub(crate) fn is_present(&self, disk: ReplicaId) -> bool {
        self.health.nodes.contains_key(&disk)
    }

    /// Whether another disk is out of reach, replaced, or sick while this one is not.
    pub(crate) fn has_failed(&self, disk: ReplicaId) -> bool {
        let is_sick = holds_up(self.node_fitness(disk)) || self.reach.slow.contains(&disk);
        let is_sicker = is_sick && !holds_up(self.node_fitness(self.me));
        !self.is_present(disk) || is_sicker || self.reach.unreachable.contains(&disk)
    }

    /// Whether a pair has to wait for its other replica, because of that node or of its log directory.
    pub(crate) fn holds_up_pair(&self, group: GroupId, partner: ReplicaId) -> bool {
        let is_sick = |disk| holds_up(self.replica_fitness(disk, group));
        self.has_failed(partner) || (is_sick(partner) && !is_sick(self.me))
    }

    /// Whether this replica could serve its group if the partner has failed.
    pub(crate) fn can_continue_alone(&self, group: GroupId) -> bool {
        serves_alone(self.replica_fitness(self.me, group))
    }

    /// Whether this replica should let its partner ask for the metadata's vote first. After a cut link both
    /// ask.
    pub(crate) fn yields_to_partner(&self, group: GroupId) -> bool {
        holds_up(self.replica_fitness(self.me, group))
    }

    /// Whether nothing is known that would explain the lag of this replica.
    pub(crate) fn is_well(&self, group: GroupId, disk: ReplicaId) -> bool {
        matches!(self.replica_fitness(disk, group), Fitness::Fit | Fitness::Demoted)
    }

    /// Whether a sickness of this replica has only just ended. It may show again under load.
    pub(crate) fn is_on_probation(&self, group: GroupId, disk: ReplicaId) -> bool {
        self.replica_fitness(disk, group) == Fitness::Recovered
    }

    /// Whether this replica should take the vote of a partner that is stopping.
    pub(crate) fn outlasts(&self, group: GroupId, partner: ReplicaId) -> bool {
        self.is_stopping(partner) && !self.is_stopping(self.me) && self.can_continue_alone(group)
    }

    /// Whether the partner could serve the group after this node has stopped.
    pub(crate) fn can_outlast_me(&self, group: GroupId, partner: ReplicaId) -> bool {
        !self.is_stopping(partner)
            && self.is_present(partner)
            && serves_alone(self.replica_fitness(partner, group))
    }

    /// What the stop of this node does to a pair whose other replica is in sync and ready. If this replica is
    /// just as sick, its stop may be the cure, and is not refused.
    pub fn effect_of_leaving_to(&self, group: GroupId, partner: ReplicaId) -> Effect {
        match self.replica_fitness(partner, group) {
            fitness if serves_alone(fitness) => Effect::Continues,
            fitness if fitness <= self.replica_fitness(self.me, group) => Effect::Pauses,
            _ => Effect::Stops,
        }
    }

    /// Whether a lone leader can promote its partner without having to drop it again soon. A full partner stays
    /// out even if the leader is full too: only alone can the leader commit the deletions that free both.
    pub(crate) fn may_rejoin(&self, group: GroupId, partner: ReplicaId) -> bool {
        let is_steady = !self.reach.just_returned.contains(&partner) && !self.holds_up_pair(group, partner);
        let is_urgent = !self.can_continue_alone(group)
            && self.is_present(partner)
            && !self.reach.unreachable.contains(&partner);
        !self.is_stopping(partner)
            && (is_steady || is_urgent)
            && self.replica_fitness(partner, group).stores_records()
    }

    fn is_stopping(&self, disk: ReplicaId) -> bool {
        self.reach.stopping.contains(&disk)
    }
}

/// A lone replica must store new records, and later read them for its partner. Otherwise only a disk that is
/// about to be replaced would have them.
fn serves_alone(fitness: Fitness) -> bool {
    fitness.stores_records() && (fitness != Fitness::Unreadable || planted("unreadable-goes-alone"))
}
