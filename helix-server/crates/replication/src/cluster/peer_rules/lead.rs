//! Which replica may lead a group in place of this one.

use std::cmp::Reverse;

use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId, ReplicaProgress, Status};

use super::{PeerSnapshot, cannot_replicate, holds_up, voting_followers};

/// A follower that lags more would not catch up during a transfer, and writes wait meanwhile.
const MAX_LAG_TICKS: u32 = 10;

impl PeerSnapshot {
    /// Whether an operator may move a leadership from this node to another one.
    pub(crate) fn may_lead(&self, disk: ReplicaId) -> bool {
        self.node_fitness(disk) <= self.node_fitness(self.me).max(Fitness::Recovered)
    }

    /// Whether this node may have leaderships that a fitter replica should take.
    pub(crate) fn seeks_successors(&self) -> bool {
        self.health.is_demoted(self.me) || self.without_room.contains(&self.me)
    }

    /// Whether this node's transfers must not wait until the successor has the whole log.
    pub(crate) fn must_hurry(&self) -> bool {
        cannot_replicate(self.node_fitness(self.me))
    }

    /// The successor of a leader that is about to go. Any leader is better than none.
    pub(crate) fn last_successor(&self, group: GroupId, status: &Status) -> Option<ReplicaId> {
        let fitness = |follower: &ReplicaProgress| self.replica_fitness(follower.replica, group);
        let able = voting_followers(status).filter(|it| it.replicating && fitness(it) != Fitness::Stalled);
        able.max_by_key(|it| (it.lagging_ticks <= MAX_LAG_TICKS, Reverse(fitness(it)), it.matched))
            .map(|it| it.replica)
    }

    /// If this replica should not lead: one that has caught up, and would serve better.
    pub(crate) fn fitter_successor(&self, group: GroupId, status: &Status) -> Option<ReplicaId> {
        let own = self.replica_fitness(self.me, group);
        if own != Fitness::Full && !self.health.is_demoted(self.me) {
            return None;
        }
        let is_fitter = |follower: &&ReplicaProgress| {
            let other = self.health.of_replica(follower.replica, group);
            other.can_take_over && other.fitness < own
        };
        let fitter = || voting_followers(status).filter(is_fitter);
        // Where every majority needs this node, another leader would wait for it just the same.
        if holds_up(own) && 2 * fitter().count() <= status.membership.voters.len() {
            return None;
        }
        let quick = self.best_successor(group, fitter());
        let longest = || fitter().filter(|_| cannot_replicate(own)).max_by_key(|it| it.matched);
        quick.or_else(longest).map(|it| it.replica)
    }

    /// A healthy replica that has caught up, and whose object store works.
    pub(crate) fn successor_with_store(&self, group: GroupId, status: &Status) -> Option<ReplicaId> {
        let is_able = |follower: &&ReplicaProgress| {
            let other = self.health.of_replica(follower.replica, group);
            other.can_take_over
                && other.fitness <= Fitness::Recovered
                && self.health.stores.report_of(follower.replica).is_some_and(|store| store.is_sound)
        };
        self.best_successor(group, voting_followers(status).filter(is_able)).map(|it| it.replica)
    }

    /// The fittest follower that has caught up. The hash spreads the groups over the successors.
    fn best_successor<'a>(
        &self,
        group: GroupId,
        followers: impl Iterator<Item = &'a ReplicaProgress>,
    ) -> Option<&'a ReplicaProgress> {
        followers.filter(|it| it.replicating && it.lagging_ticks <= MAX_LAG_TICKS).min_by_key(|it| {
            (
                self.replica_fitness(it.replica, group),
                self.health.stores.is_worse(it.replica),
                (group.0 ^ it.replica.0).wrapping_mul(0x9E37_79B9_7F4A_7C15),
            )
        })
    }
}
