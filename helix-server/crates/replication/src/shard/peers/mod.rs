//! Follows the other nodes, and takes the snapshot of them by which a shard decides during a tick.

pub(super) mod early;
pub(super) mod news;

use helix_raft::{Liveness, ReplicaId};

use crate::cluster::peer_rules::PeerSnapshot;
use crate::shard::core::Shard;

impl Shard {
    pub(super) fn on_liveness(&mut self, disk: ReplicaId, liveness: Liveness) {
        self.raft.peer_liveness(disk, liveness);
        self.peer_news.note_reach(disk, self.raft.incarnation_of(disk), liveness.round_trip, self.ticks);
        self.publish_status(Vec::new());
    }

    /// Takes the snapshot of this tick, and tells Raft what has changed.
    pub(super) fn observe_peers(&mut self) {
        let reach = self.peer_news.reach(self.timing(), |disk| self.raft.incarnation_of(disk));
        let now = PeerSnapshot::new(self.context.me, self.context.cluster.health().view(), reach);
        let before = std::mem::replace(&mut self.peers, now);
        if std::ptr::eq(before.health(), self.peers.health()) {
            return;
        }
        self.raft.set_demoted(self.peers.health().demoted());
        if before.health().unreadable_dirs != self.peers.health().unreadable_dirs {
            self.work.newly_led.extend(self.pairs.groups());
        }
        if before.health().impaired != self.peers.health().impaired {
            self.follow_impaired(&before);
        }
    }

    /// Idle groups show no sign of a replica whose directory is offline or full.
    fn follow_impaired(&mut self, before: &PeerSnapshot) {
        let (context, impaired) = (&self.context, &self.peers.health().impaired);
        let of_nodes = before.health().impaired.values().chain(impaired.values());
        let groups = of_nodes.flat_map(|node| node.offline.union(&node.full));
        self.work.newly_led.extend(groups.filter(|group| self.replicas.contains(**group)));
        let offline =
            impaired.iter().flat_map(|(disk, node)| node.offline.iter().map(|group| (*group, *disk)));
        self.raft.set_offline(offline.filter(|(group, _)| context.shards.shard_of(*group) == context.number));
    }
}
