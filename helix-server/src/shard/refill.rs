//! Replaces a log that is in an offline or lost directory. The replica keeps its term and vote, and starts
//! like one that was reset. `helix-raft/tests/model/directories.rs` shows why each condition is needed.

use helix_raft::{GroupId, ReplicaId, ReplicaProgress, planted, quorum};

use super::core::Shard;
use super::replica::Machine;
use super::slots::{AfterReset, Closed, ClosedFor, Resetting};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::view::Leadership;

impl Shard {
    /// The empty log is durable before the state file names its directory.
    pub(super) fn refill(&mut self, group: GroupId, dir: usize) {
        let dir = &self.context.dirs.all()[dir];
        let closed = (!dir.is_offline()).then(|| self.replicas.take_closed(group, ClosedFor::Failure));
        let Some(Closed { wanted, hard_state, .. }) = closed.flatten() else { return };
        let hard_state = match hard_state
            .filter(|_| !planted("refill-forgets-vote"))
            .map_or_else(|| self.hard_state(group), Ok)
        {
            Ok(state) => state,
            Err(reason) => return self.fail_group(group, &reason),
        };
        self.context.dirs.reserve(group, dir);
        self.recovered.remove(&group);
        let partition = self.partition_from(group, wanted.config, PartitionCheckpoint::default());
        let machine = Machine::Partition(Box::new(partition.with_numbering(wanted.numbering)));
        let resetting =
            Resetting { machine, hard_state, target_replicas: wanted.replicas, after: AfterReset::Refill };
        self.delete_log(group, &resetting);
        self.begin_reset(group, resetting);
    }

    /// As a leader that has just been confirmed without the follower. A majority must have every committed
    /// entry.
    pub(super) fn consent_to_refill(&mut self, group: GroupId, epoch: i32, follower: ReplicaId) -> bool {
        let serves = self
            .context
            .partitions
            .get(group)
            .is_some_and(|it| it.leadership() == Leadership { epoch, serving: true });
        let Some(status) = self.raft.status(group).filter(|it| serves && it.membership.contains(follower))
        else {
            return false;
        };
        let has_all = |it: &ReplicaProgress| {
            it.replica != follower && it.heard && !it.recovering && it.matched >= status.commit
        };
        let counts = |voter| match status.progress.iter().find(|it| it.replica == voter) {
            Some(progress) => has_all(progress),
            None => voter == self.context.me && status.stored_index >= status.commit,
        };
        let is_spare = quorum::has_majority(&status.membership, counts);
        if is_spare {
            self.raft.assume_recovering(group, follower);
            self.refilling.insert((group, follower));
        }
        is_spare
    }

    /// A follower that the group has come to need gets its log at full speed.
    pub(super) fn is_refill_paced(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.refilling.contains(&(group, follower))
            && self.raft.status(group).is_some_and(|status| {
                let in_sync = self.in_sync(group, &status);
                quorum::has_majority(&status.membership, |voter| in_sync.contains(&voter))
            })
    }

    /// Idle groups show no sign of a replica that has gone offline.
    pub(super) fn follow_impaired(&mut self) {
        let health = self.context.cluster.health().view();
        if health.impaired != self.impaired {
            let all = self
                .impaired
                .values()
                .chain(health.impaired.values())
                .flat_map(|it| it.offline.union(&it.full));
            self.newly_led.extend(all.filter(|group| self.replicas.contains(**group)));
            self.impaired.clone_from(&health.impaired);
            let offline =
                self.impaired.iter().flat_map(|(disk, it)| it.offline.iter().map(|group| (*group, *disk)));
            self.raft
                .set_offline(offline.filter(|it| self.context.shards.shard_of(it.0) == self.context.number));
        }
        self.refilling.retain(|(group, follower)| {
            self.raft
                .status(*group)
                .is_some_and(|it| it.progress.iter().any(|it| it.replica == *follower && it.recovering))
        });
    }
}
