//! Gives leaderships to other replicas, while this node stops, is sick or is demoted.

use helix_platform::ids::NodeId;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, ReplicaId, Status};
use tokio::sync::oneshot;
use tracing::{debug, warn};

use crate::cluster::peer_rules::{PeerSnapshot, voting_followers};
use crate::shard::core::Shard;
use crate::shard::timing::TICK;

/// A node may lead partitions without another replica for days, so it doesn't look at every tick.
const TICKS_PER_ROUND: u64 = 5;
const MAX_TRANSFERS_PER_ROUND: usize = 2000;
/// The round trips of a distant partner can make it lag for up to so many election timeouts.
const USUAL_LAG_TIMEOUTS: u64 = 3;

impl Shard {
    /// Starts to transfer all leaderships that another replica could take, before the node stops.
    pub(crate) fn hand_over(&mut self, done: oneshot::Sender<()>) {
        self.handing_over = Some(done);
        for group in self.work.gathering.clone() {
            self.guarded(group, |shard| shard.flush_before_transfer(group));
        }
        self.continue_hand_over();
    }

    /// Continues to transfer leaderships, and signals when no group needs this node.
    pub(crate) fn continue_hand_over(&mut self) {
        if self.handing_over.is_some() {
            let left = self.transfer_all(usize::MAX, PeerSnapshot::last_successor);
            if left == 0
                && !self.awaits_shrinking()
                && let Some(done) = self.handing_over.take()
            {
                // The node may have given up waiting.
                let _sent = done.send(());
            }
        } else if self.ticks.is_multiple_of(TICKS_PER_ROUND) {
            if self.peers.seeks_successors() {
                self.transfer_all(MAX_TRANSFERS_PER_ROUND, PeerSnapshot::fitter_successor);
            }
            if self.peers.health().stores.hands_over {
                let tiered = self.tiered_groups();
                self.transfer_all(MAX_TRANSFERS_PER_ROUND, |peers, group, status| {
                    peers.successor_with_store(group, status).filter(|_| tiered.contains(&group))
                });
            }
        }
    }

    /// Transfers up to `most` leaderships. Returns the number of groups that have a successor.
    fn transfer_all(
        &mut self,
        most: usize,
        successor: impl Fn(&PeerSnapshot, GroupId, &Status) -> Option<ReplicaId>,
    ) -> usize {
        let is_urgent = self.peers.must_hurry();
        let mut count = 0;
        for group in self.replicas.led().into_iter().chain(self.replicas.elected.clone()) {
            let Some(status) = self.raft.status(group) else {
                impossible!("Raft lacks group {group}, which this node leads");
                continue;
            };
            let Some(to) = successor(&self.peers, group, &status) else { continue };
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

    /// If no follower keeps up, the cause may be this node's link. A single follower proves less, so it
    /// counts only in a pair, if it is healthy and lags far.
    pub(super) fn note_replication_wait(&mut self, group: GroupId, status: &Status) {
        let Some(quickest) = voting_followers(status).min_by_key(|it| it.lagging_ticks) else { return };
        let holds_up_pair = status.membership.voters.len() == 2
            && u64::from(quickest.lagging_ticks) > USUAL_LAG_TIMEOUTS * self.timing().timeout_ticks;
        if holds_up_pair && self.peer_news.note_lag(quickest.replica, self.timing()) {
            let node = self.context.cluster.node_of(quickest.replica).map(NodeId::get);
            warn!(
                node,
                "writes to partitions with two replicas keep waiting for this node: check the link to it"
            );
        }
        let wait_ms = quickest.lagging_ticks.saturating_mul(TICK.as_millis() as u32);
        if voting_followers(status).count() > 1 {
            self.context.cluster.health().note_replication_wait(wait_ms);
        } else if holds_up_pair && self.peers.is_well(group, quickest.replica) {
            self.context.cluster.health().note_partner_wait(quickest.replica, wait_ms);
        }
    }
}
