//! Follows the other nodes, and takes the snapshot of them by which a shard decides during a tick.

use std::collections::BTreeMap;
use std::ops::Range;

use helix_platform::ids::NodeId;
use helix_platform::log_limit::LogLimit;
use helix_raft::{Incarnation, Liveness, ReplicaId};
use tracing::warn;

use super::core::Shard;
use crate::cluster::peer_rules::{PeerSnapshot, Reach};

/// The election timeouts for which a partner must be reachable again, so that a flapping link stops no
/// writes. A pair also waits this long for a partner whose node shows no fault.
const STEADY_TIMEOUTS: u64 = 10;
/// The least election timeouts for which a partner may be slow. A leader finds out sooner if its own link is
/// the cause, and then the partner continues.
const SLOW_TIMEOUTS: u64 = 40;

/// What the connections have reported, by disk.
#[derive(Default)]
pub(super) struct PeerNews {
    outages: BTreeMap<ReplicaId, Outage>,
    /// The last process that has announced its stop.
    stopping: BTreeMap<ReplicaId, Incarnation>,
    /// The ticks in which a partner has lagged again and again.
    lagging: BTreeMap<ReplicaId, Range<u64>>,
    slow_warnings: LogLimit,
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

    /// The writes of a pair are waiting for this partner.
    pub(super) fn note_lagging_partner(&mut self, disk: ReplicaId) {
        let earlier = self.peer_news.lagging.get(&disk).filter(|ticks| self.is_recent(ticks.end));
        let since = earlier.map_or(self.ticks, |ticks| ticks.start);
        self.peer_news.lagging.insert(disk, since..self.ticks);
        if self.is_slow(&(since..self.ticks)) && self.peer_news.slow_warnings.admit().is_some() {
            let node = self.context.cluster.node_of(disk).map(NodeId::get);
            warn!(
                node,
                "writes to partitions with two replicas keep waiting for this node: check the link to it"
            );
        }
    }

    fn is_recent(&self, tick: u64) -> bool {
        self.ticks < tick + self.steady_ticks()
    }

    fn is_slow(&self, lagging: &Range<u64>) -> bool {
        let allowed_ticks = self.max_lag_ticks().max(SLOW_TIMEOUTS * self.timeout_ticks());
        self.is_recent(lagging.end) && lagging.end - lagging.start >= allowed_ticks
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
        if before.health().unreadable_dirs != self.peers.health().unreadable_dirs {
            self.work.newly_led.extend(self.pairs.enabled.keys());
        }
        if before.health().impaired != self.peers.health().impaired {
            self.follow_impaired(&before);
        }
    }

    fn reach(&self) -> Reach {
        let slow = self.peer_news.lagging.iter().filter(|(_, ticks)| self.is_slow(ticks));
        let mut reach = Reach { slow: slow.map(|(disk, _)| *disk).collect(), ..Reach::default() };
        for (&disk, outage) in &self.peer_news.outages {
            // A new process is trusted at once: a rolling restart waits for it.
            let is_same_process = outage.process == self.raft.incarnation_of(disk);
            match outage.ended_at_tick {
                None => _ = reach.unreachable.insert(disk),
                Some(end) if is_same_process && self.is_recent(end) => {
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
