//! Which replicas count for a group's majority and for its in-sync replicas.

use helix_platform::ids::METADATA_GROUP;
use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, Membership, ReplicaId, ReplicaProgress, Status, quorum};

use super::PeerSnapshot;

/// Whether a leader counts a follower's acknowledgements.
const fn counts(follower: &ReplicaProgress) -> bool {
    follower.heard && !follower.recovering
}

fn progress_of(status: &Status, member: ReplicaId) -> Option<&ReplicaProgress> {
    status.progress.iter().find(|progress| progress.replica == member)
}

/// Whether a member would count in a majority now. The leader has no progress of its own.
pub(crate) fn is_live(status: &Status, member: ReplicaId) -> bool {
    progress_of(status, member).map_or(status.leader == Some(member), counts)
}

/// The followers that count, and that will still vote after the current change of members.
pub(crate) fn voting_followers(status: &Status) -> impl Iterator<Item = &ReplicaProgress> {
    status.progress.iter().filter(|it| counts(it) && status.membership.voters.contains(&it.replica))
}

/// Whether a majority without this follower has every committed entry. The status is that of `leader`.
pub(crate) fn is_spare(status: &Status, leader: ReplicaId, follower: ReplicaId) -> bool {
    quorum::has_majority(&status.membership, |voter| match progress_of(status, voter) {
        Some(progress) => voter != follower && counts(progress) && progress.matched >= status.commit,
        None => voter == leader && status.stored_index >= status.commit,
    })
}

impl PeerSnapshot {
    /// Whether a voter that has caught up with its leader belongs to the in-sync replicas.
    pub(crate) fn stays_in_sync(
        &self,
        group: GroupId,
        follower: &ReplicaProgress,
        max_lag_ticks: u64,
    ) -> bool {
        counts(follower)
            && u64::from(follower.lagging_ticks) <= max_lag_ticks
            && !self.health.is_offline(follower.replica, group)
    }

    /// Whether another node counts for the majorities that remain when this one stops. If this node stores no
    /// records either, its stop makes nothing worse, and may be the cure.
    pub fn counts_without_me(&self, disk: ReplicaId) -> bool {
        let fitness = self.node_fitness(disk);
        fitness.stores_records() || fitness <= self.node_fitness(self.me)
    }

    /// Whether any node has a full log directory. If not, no group needs a closer look.
    pub(crate) fn has_full_disks(&self) -> bool {
        !self.without_room.is_empty()
    }

    pub(crate) fn has_full_disks_elsewhere(&self) -> bool {
        self.without_room.iter().any(|disk| *disk != self.me)
    }

    /// Whether a group can't commit without a replica whose disk is full.
    pub(crate) fn needs_full_disk(&self, group: GroupId, members: &Membership) -> bool {
        let stores = |voter: &&ReplicaId| self.health.stores_records(**voter, group);
        [&members.voters, &members.outgoing].into_iter().any(|voters| {
            voters.iter().any(|voter| self.is_full(group, *voter))
                && voters.iter().filter(stores).count() < quorum::majority(voters.len())
        })
    }

    /// Whether a follower would drop the entries that it lacks. `is_needed` says whether the group needs a
    /// full disk.
    pub(crate) fn is_left_behind(
        &self,
        group: GroupId,
        follower: ReplicaId,
        is_needed: impl FnOnce() -> bool,
    ) -> bool {
        self.health.is_offline(follower, group)
            || (self.is_full(group, follower) && group != METADATA_GROUP && !is_needed())
    }

    fn is_full(&self, group: GroupId, disk: ReplicaId) -> bool {
        self.without_room.contains(&disk) && self.replica_fitness(disk, group) == Fitness::Full
    }
}
