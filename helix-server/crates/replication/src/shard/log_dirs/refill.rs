//! Replaces a log that is in an offline or lost directory. The replica keeps its term and vote, and starts
//! like one that was reset. `helix-raft/tests/model/directories.rs` shows why each condition is needed.

use helix_raft::{GroupId, ReplicaId, planted, quorum};

use crate::cluster::peer_rules::is_spare;
use crate::partition::view::Leadership;
use crate::shard::core::Shard;
use crate::shard::replicas::life_cycle::ReplicaEvent;

impl Shard {
    /// Lets an offline replica start with an empty log in another directory.
    pub(crate) fn refill(&mut self, group: GroupId, dir: usize) {
        // Its own directory may have returned since the leader has consented.
        if self.context.dirs.is_offline(group) && !self.context.dirs.get(dir).is_offline() {
            self.change_state(group, ReplicaEvent::RefillAllowed(dir));
        }
    }

    pub(crate) fn begin_refill(&mut self, group: GroupId, dir: usize) -> Result<(), String> {
        if planted("refill-forgets-vote") {
            self.replicas.record_mut(group).hard_state = None;
        }
        self.replicas.record_mut(group).hard_state = Some(self.hard_state(group)?);
        self.context.dirs.reserve(group, self.context.dirs.get(dir));
        self.recovered.remove(&group);
        if self.context.dirs.get(dir).has_entries(group) && self.may_be_last_copy(group) {
            self.rescue.give_up(&self.context, group, None, true);
        } else {
            self.delete_log(group);
        }
        self.context.metrics.replica_reset();
        Ok(())
    }

    /// Whether an earlier copy may have records that no other replica has. Old metadata can't rule that out.
    fn may_be_last_copy(&self, group: GroupId) -> bool {
        let has_other_copies = self.has_current_metadata()
            && self.replicas.targets(group).len() > 2
            && self.context.image.load().takeovers().of(group).is_none();
        !has_other_copies && !planted("refill-erases-copy")
    }

    /// Whether a follower may give up its log. A majority must just have confirmed this leader without that
    /// follower, and must have every committed entry.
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
        if !is_spare(&status, self.context.me, follower) {
            return false;
        }
        self.raft.assume_recovering(group, follower);
        self.refills.begin(group, follower);
        true
    }

    /// A follower that the group has come to need gets its log at full speed.
    pub(crate) fn is_refill_paced(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.refills.contains(group, follower)
            && self.raft.status(group).is_some_and(|status| {
                let in_sync = self.in_sync(group, &status);
                quorum::has_majority(&status.membership, |voter| in_sync.contains(&voter))
            })
    }
}
