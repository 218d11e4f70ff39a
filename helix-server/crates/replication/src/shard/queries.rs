//! Requests of clients and other nodes about single groups.

use helix_raft::{GroupId, ReplicaId};

use crate::partition::producers::ProducerTable;
use crate::shard::core::Shard;
use crate::shard::mailbox::{MemberStatus, QuorumStatus};
use crate::shard::replicas::replica::Replica;
use crate::shard::timing::TICK;

impl Shard {
    /// Starts to transfer leadership of a group to another replica.
    ///
    /// # Errors
    /// If this replica does not lead, or the other one is not in sync. The text says why.
    pub(super) fn transfer_leadership(&mut self, group: GroupId, to: ReplicaId) -> Result<(), String> {
        let led = self.replicas.get(group).is_some_and(Replica::leads);
        let status = self.raft.status(group).filter(|_| led);
        let status = status.ok_or("this replica no longer leads: try again")?;
        if status.leader == Some(to) || status.transferring_to == Some(to) {
            return Ok(());
        }
        if !self.in_sync(group, &status).contains(&to) {
            return Err("it is not in sync with the leader".to_owned());
        }
        if !self.peers.may_lead(to) {
            return Err("its node is sick or demoted: see `helix-server cluster health`".to_owned());
        }
        self.flush_before_transfer(group);
        self.raft.transfer_leadership(group, to).map_err(|refused| refused.to_string())
    }

    /// The replication status of a group; `None` if another replica leads it.
    pub(super) fn quorum(&self, group: GroupId) -> Option<QuorumStatus> {
        let status = self.raft.status(group).filter(|status| status.leader_ready)?;
        let (me, now_ms) = (self.context.me, self.context.env.unix_ms());
        let ago = |ticks: u32| now_ms - i64::from(ticks) * TICK.as_millis() as i64;
        let mut members = vec![MemberStatus {
            replica: me,
            is_voter: status.membership.is_voter(me),
            matched: status.last_index,
            heard_at_ms: Some(now_ms),
            caught_up_at_ms: Some(now_ms),
        }];
        members.extend(status.progress.iter().map(|progress| MemberStatus {
            replica: progress.replica,
            is_voter: status.membership.is_voter(progress.replica),
            matched: progress.matched,
            heard_at_ms: progress.heard.then_some(now_ms),
            caught_up_at_ms: progress.heard.then(|| ago(progress.lagging_ticks)),
        }));
        Some(QuorumStatus { leader: me, term: status.term, commit: status.commit, members })
    }

    /// The producers that a partition remembers.
    pub(super) fn producers(&mut self, group: GroupId) -> Option<ProducerTable> {
        let partition = self.replicas.partition(group)?;
        Some(partition.producers().clone())
    }
}
