//! Follows the other nodes, and takes the snapshot of them by which a shard decides during a tick.

use std::collections::BTreeMap;

use helix_raft::{Incarnation, Liveness, ReplicaId};

use super::core::Shard;
use crate::cluster::peer_rules::{PeerSnapshot, Reach};

/// The election timeouts for which a partner must be reachable again, so that a flapping link stops no
/// writes. A pair also waits this long for a partner whose node shows no fault.
const STEADY_TIMEOUTS: u64 = 10;

/// What the connections have reported, by disk.
#[derive(Default)]
pub(super) struct PeerNews {
    outages: BTreeMap<ReplicaId, Outage>,
    /// The last process that has announced its stop.
    stopping: BTreeMap<ReplicaId, Incarnation>,
}

/// The last time that a disk was out of reach.
struct Outage {
    process: Incarnation,
    ended_at_tick: Option<u64>,
}

impl PeerNews {
    pub(super) fn note_stop(&mut self, disk: ReplicaId, process: Incarnation) {
        let known = self.stopping.entry(disk).or_default();
        *known = process.max(*known);
    }
}

impl Shard {
    pub(super) fn on_liveness(&mut self, disk: ReplicaId, liveness: Liveness) {
        self.raft.peer_liveness(disk, liveness);
        self.note_reach(disk, liveness.round_trip);
        self.publish_status(Vec::new());
    }

    fn note_reach(&mut self, disk: ReplicaId, is_reached: bool) {
        let outages = &mut self.peer_news.outages;
        match outages.get_mut(&disk).filter(|outage| outage.ended_at_tick.is_none()) {
            Some(outage) => outage.ended_at_tick = is_reached.then_some(self.ticks),
            None if is_reached => {}
            None => {
                outages.insert(disk, Outage { process: self.raft.incarnation_of(disk), ended_at_tick: None });
            }
        }
    }

    pub(super) fn timeout_ticks(&self) -> u64 {
        self.raft.config().election_timeout_ticks.into()
    }

    pub(super) fn steady_ticks(&self) -> u64 {
        STEADY_TIMEOUTS * self.timeout_ticks()
    }

    /// Takes the snapshot of this tick, and tells Raft what has changed.
    pub(super) fn observe_peers(&mut self) {
        let now = PeerSnapshot::new(self.context.me, self.context.cluster.health().view(), self.reach());
        let before = std::mem::replace(&mut self.peers, now);
        if std::ptr::eq(before.health(), self.peers.health()) {
            return;
        }
        self.raft.set_demoted(self.peers.health().demoted());
        if before.health().impaired != self.peers.health().impaired {
            self.follow_impaired(&before);
        }
    }

    fn reach(&self) -> Reach {
        let mut reach = Reach::default();
        for (&disk, outage) in &self.peer_news.outages {
            // A new process is trusted at once: a rolling restart waits for it.
            let is_same_process = outage.process == self.raft.incarnation_of(disk);
            match outage.ended_at_tick {
                None => _ = reach.unreachable.insert(disk),
                Some(end) if is_same_process && self.ticks < end + self.steady_ticks() => {
                    reach.just_returned.insert(disk);
                }
                Some(_) => {}
            }
        }
        for (&disk, &process) in &self.peer_news.stopping {
            if process >= self.raft.incarnation_of(disk) {
                reach.stopping.insert(disk);
            }
        }
        reach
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
