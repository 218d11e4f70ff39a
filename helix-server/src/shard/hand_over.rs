//! Gives leaderships to other replicas, while this node stops, is sick or is demoted.

use helix_raft::{GroupId, ReplicaId, ReplicaProgress, Status};
use tokio::sync::oneshot;
use tracing::debug;

use super::core::{Shard, TICK};
use crate::cluster::health::HealthView;
use crate::ops::conditions::Fitness;

/// A node may lead partitions without another replica for days, so it doesn't look at every tick.
const TICKS_PER_ROUND: u64 = 5;
const MAX_TRANSFERS_PER_ROUND: usize = 2000;
/// A follower that lags more would not catch up during a transfer, and writes wait meanwhile.
const MAX_LAG_TICKS: u32 = 10;

impl Shard {
    /// Starts to transfer all leaderships that another replica could take, before the node stops.
    pub(super) fn hand_over(&mut self, done: oneshot::Sender<()>) {
        self.handing_over = Some(done);
        self.continue_hand_over();
    }

    /// Continues to transfer leaderships, and signals when no group needs this node.
    pub(super) fn continue_hand_over(&mut self) {
        let (health, me) = (self.context.cluster.health().view(), self.context.me);
        if self.handing_over.is_some() {
            let left = self.transfer_all(usize::MAX, |group, status| last_successor(&health, group, status));
            if left == 0
                && !self.awaits_shrinking()
                && let Some(done) = self.handing_over.take()
            {
                // The node may have given up waiting.
                let _sent = done.send(());
            }
        } else if self.ticks.is_multiple_of(TICKS_PER_ROUND) {
            let demoted = health.demoted();
            if demoted.contains(&me) || health.has_full_replicas(me) {
                self.transfer_all(MAX_TRANSFERS_PER_ROUND, |group, status| {
                    let own = health.of_replica(me, group).fitness;
                    (demoted.contains(&me) || own == Fitness::Full)
                        .then(|| fitter_successor(&health, own, group, status))?
                });
            }
            if health.stores.hands_over {
                let tiered = self.tiered_groups();
                self.transfer_all(MAX_TRANSFERS_PER_ROUND, |group, status| {
                    successor_with_store(&health, group, status).filter(|_| tiered.contains(&group))
                });
            }
            self.raft.set_demoted(demoted);
        }
        self.without_room =
            health.nodes.keys().copied().filter(|disk| health.has_full_replicas(*disk)).collect();
    }

    /// Returns the number of groups that have a successor.
    fn transfer_all(
        &mut self,
        most: usize,
        successor: impl Fn(GroupId, &Status) -> Option<ReplicaId>,
    ) -> usize {
        let is_urgent = cannot_replicate(self.context.cluster.health().fitness(self.context.me));
        let mut count = 0;
        for group in self.replicas.led().into_iter().chain(self.elected.clone()) {
            let Some(status) = self.raft.status(group) else { continue };
            let Some(to) = successor(group, &status) else { continue };
            if status.transferring_to.is_none()
                && let Err(refused) = self.raft.transfer_leadership(group, to)
            {
                debug!(%group, %refused, "cannot transfer leadership now");
            }
            if is_urgent {
                self.raft.hurry_transfer(group);
            }
            count += 1;
            if count == most {
                break;
            }
        }
        count
    }

    /// If several followers lag and none keeps up, the cause may be this node's link.
    pub(super) fn note_replication_wait(&self, status: &Status) {
        if let Some(ticks @ 1..) = followers(status).map(|it| it.lagging_ticks).min()
            && followers(status).count() > 1
        {
            self.context
                .cluster
                .health()
                .note_replication_wait(ticks.saturating_mul(TICK.as_millis() as u32));
        }
    }
}

/// Its followers may never catch up, or it may never read their responses.
fn cannot_replicate(fitness: Fitness) -> bool {
    matches!(fitness, Fitness::Slow | Fitness::Stalled)
}

/// Whether a majority that needs this node has to wait for it.
pub(super) fn holds_up(fitness: Fitness) -> bool {
    cannot_replicate(fitness) || fitness == Fitness::Full
}

fn followers(status: &Status) -> impl Iterator<Item = &ReplicaProgress> {
    status
        .progress
        .iter()
        .filter(|it| it.heard && !it.recovering && status.membership.voters.contains(&it.replica))
}

/// Any leader is better than none.
pub(super) fn last_successor(health: &HealthView, group: GroupId, status: &Status) -> Option<ReplicaId> {
    let fitness = |it: &ReplicaProgress| health.of_replica(it.replica, group).fitness;
    let able = followers(status).filter(|it| it.replicating && fitness(it) != Fitness::Stalled);
    able.max_by_key(|it| (it.lagging_ticks <= MAX_LAG_TICKS, std::cmp::Reverse(fitness(it)), it.matched))
        .map(|it| it.replica)
}

/// A replica that has caught up, and would serve better than this one.
fn fitter_successor(health: &HealthView, own: Fitness, group: GroupId, status: &Status) -> Option<ReplicaId> {
    let is_fitter = |it: &&ReplicaProgress| {
        let other = health.of_replica(it.replica, group);
        other.can_take_over && other.fitness < own
    };
    let fitter = || followers(status).filter(is_fitter);
    // Where every majority needs this node, another leader would wait for it just the same.
    if holds_up(own) && 2 * fitter().count() <= status.membership.voters.len() {
        return None;
    }
    let quick = best(health, group, fitter());
    let longest = || fitter().filter(|_| cannot_replicate(own)).max_by_key(|it| it.matched);
    quick.or_else(longest).map(|it| it.replica)
}

fn successor_with_store(health: &HealthView, group: GroupId, status: &Status) -> Option<ReplicaId> {
    let is_able = |it: &&ReplicaProgress| {
        let other = health.of_replica(it.replica, group);
        other.can_take_over
            && other.fitness <= Fitness::Recovered
            && health.stores.report_of(it.replica).is_some_and(|it| it.is_sound)
    };
    best(health, group, followers(status).filter(is_able)).map(|it| it.replica)
}

/// Among those that have caught up. The hash spreads the groups over the successors.
fn best<'a>(
    health: &HealthView,
    group: GroupId,
    all: impl Iterator<Item = &'a ReplicaProgress>,
) -> Option<&'a ReplicaProgress> {
    all.filter(|it| it.replicating && it.lagging_ticks <= MAX_LAG_TICKS).min_by_key(|it| {
        (
            health.of_replica(it.replica, group).fitness,
            health.stores.is_worse(it.replica),
            (group.0 ^ it.replica.0).wrapping_mul(0x9E37_79B9_7F4A_7C15),
        )
    })
}
