//! Which of the other nodes this one reaches, and which run without being reached.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use helix_platform::ids::METADATA_GROUP;
use helix_platform::watch;
use helix_raft::{Liveness, ReplicaId};
use parking_lot::RwLock;
use tokio::time::Instant;

use super::leaders::LeaderTable;

/// How long the word of another node counts that it reaches a node.
const WITNESS_COUNTS_FOR: Duration = Duration::from_millis(2500);

/// Which nodes are reachable. A node counts as alive at first, until it had time to connect. It counts as
/// gone as soon as its control connection breaks. Connections and heartbeats update this; metadata requests
/// read it.
#[derive(Debug)]
pub struct NodeLiveness {
    gone: RwLock<HashMap<ReplicaId, Gone>>,
    /// The nodes that this process has heard at some time.
    heard: RwLock<HashSet<ReplicaId>>,
    changed: watch::Sender<u64>,
}

#[derive(Debug)]
struct Gone {
    since: Instant,
    disconnected: bool,
    /// The node sends no heartbeats.
    silent: bool,
    /// When another node last said that it reaches this one.
    witnessed: Option<Instant>,
    /// For how long the node had been down before `since`, according to other nodes.
    earlier: Option<Duration>,
}

impl Gone {
    fn duration(&self) -> Duration {
        self.witnessed.map_or(self.since.elapsed() + self.earlier.unwrap_or_default(), |at| at.elapsed())
    }
}

impl Default for NodeLiveness {
    fn default() -> Self {
        Self { gone: RwLock::default(), heard: RwLock::default(), changed: watch::Sender::new(0) }
    }
}

impl NodeLiveness {
    pub fn is_alive(&self, replica: ReplicaId) -> bool {
        !self.gone.read().contains_key(&replica)
    }

    /// Whether this node reaches another one, or a third node has just said that it does.
    pub fn is_running(&self, replica: ReplicaId) -> bool {
        let is_witnessed = |gone: &Gone| gone.witnessed.is_some_and(|at| at.elapsed() < WITNESS_COUNTS_FOR);
        self.gone.read().get(&replica).is_none_or(is_witnessed)
    }

    /// Whether this node reaches no majority of the metadata's voters. One that has yet to give up its vote still
    /// counts: its leader announces it as in sync.
    pub fn is_cut_off(&self, voters: impl Iterator<Item = ReplicaId>, leaders: &LeaderTable) -> bool {
        let mut voters: BTreeSet<ReplicaId> = voters.collect();
        self.lacks_majority(voters.iter().copied()) && {
            voters.extend(leaders.get(METADATA_GROUP).into_iter().flat_map(|info| info.in_sync));
            self.lacks_majority(voters.into_iter())
        }
    }

    /// Whether this node reaches at most half of these disks, its own included.
    fn lacks_majority(&self, disks: impl Iterator<Item = ReplicaId>) -> bool {
        let gone = self.gone.read();
        let (all, lost) =
            disks.fold((0, 0), |(all, lost), disk| (all + 1, lost + usize::from(gone.contains_key(&disk))));
        lost > 0 && 2 * lost >= all
    }

    /// Whether a node has been out of reach for at least this time.
    pub fn is_gone_for(&self, replica: ReplicaId, time: Duration) -> bool {
        self.gone.read().get(&replica).is_some_and(|gone| gone.since.elapsed() >= time)
    }

    /// For how long neither this node nor a third one has reached a node; `None` while it runs.
    pub fn down_for(&self, replica: ReplicaId) -> Option<Duration> {
        let time = self.gone.read().get(&replica).map(Gone::duration);
        time.filter(|_| !self.is_running(replica))
    }

    /// The nodes that are down, each with the length of its outage. That is `None` if the outage began before
    /// this process, and no other node has told when.
    pub fn outages(&self) -> Vec<(ReplicaId, Option<Duration>)> {
        let is_known = |disk, gone: &Gone| {
            gone.earlier.is_some() || gone.witnessed.is_some() || self.heard.read().contains(disk)
        };
        let mut all = Vec::from_iter(
            self.gone.read().iter().map(|(disk, it)| (*disk, is_known(disk, it).then(|| it.duration()))),
        );
        all.retain(|(disk, _)| !self.is_running(*disk));
        all.sort_unstable();
        all
    }

    /// Takes over the length of an outage that began before this process.
    pub fn learn_outage(&self, replica: ReplicaId, length: Duration) {
        if let Some(gone) = self.gone.write().get_mut(&replica) {
            gone.earlier = Some(length.saturating_sub(gone.since.elapsed()));
        }
    }

    /// Records that a third node reaches this one. Returns whether that is news: this node doesn't.
    pub fn set_witnessed(&self, replica: ReplicaId) -> bool {
        self.gone.write().get_mut(&replica).map(|gone| gone.witnessed = Some(Instant::now())).is_some()
    }

    /// Time since the most recent loss of a node that is still gone.
    pub fn time_since_last_loss(&self) -> Option<Duration> {
        self.gone.read().values().map(|gone| gone.since.elapsed()).min()
    }

    /// A receiver that is notified when a node comes or goes.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Records that this process has heard a node, so that it sees the beginning of its outages.
    pub fn note_process(&self, replica: ReplicaId) {
        self.heard.write().insert(replica);
    }

    /// Records whether heartbeats arrive from a node.
    pub fn set_heard(&self, replica: ReplicaId, liveness: Liveness) {
        self.update(replica, |gone| gone.silent = !liveness.heard);
    }

    /// Records whether the control connection to a node is up.
    pub fn set_connected(&self, replica: ReplicaId, connected: bool) {
        self.update(replica, |gone| gone.disconnected = !connected);
    }

    fn update(&self, replica: ReplicaId, change: impl FnOnce(&mut Gone)) {
        let mut all = self.gone.write();
        let before = all.contains_key(&replica);
        let gone = all.entry(replica).or_insert_with(|| Gone {
            since: Instant::now(),
            disconnected: false,
            silent: false,
            witnessed: None,
            earlier: None,
        });
        change(gone);
        let after = gone.disconnected || gone.silent;
        if !after {
            all.remove(&replica);
        }
        drop(all);
        if before != after {
            self.changed.send_modify(|version| *version += 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::leaders::LeaderInfo;

    #[test]
    fn a_voter_counts_until_it_has_given_up_its_vote() {
        let (nodes, leaders) = (NodeLiveness::default(), LeaderTable::default());
        [4, 5].into_iter().for_each(|disk| nodes.set_connected(ReplicaId(disk), false));
        let is_cut_off = || nodes.is_cut_off([1, 2, 4, 5].map(ReplicaId).into_iter(), &leaders);
        assert!(is_cut_off());
        let (term, in_sync) = (helix_raft::Term(1), [1, 2, 3].map(ReplicaId).into());
        leaders.learn([(METADATA_GROUP, LeaderInfo { leader: Some(ReplicaId(1)), term, in_sync })]);
        assert!(!is_cut_off());
        nodes.set_connected(ReplicaId(3), false);
        assert!(is_cut_off());
    }

    #[test]
    fn a_node_is_alive_only_if_it_is_connected_and_sends_heartbeats() {
        let nodes = NodeLiveness::default();
        let node = ReplicaId(7);
        assert!(nodes.is_alive(node));
        nodes.set_connected(node, false);
        nodes.set_heard(node, Liveness { heard: false, round_trip: false });
        assert!(!nodes.is_alive(node) && nodes.time_since_last_loss().is_some());
        nodes.set_connected(node, true);
        assert!(!nodes.is_alive(node));
        nodes.set_heard(node, Liveness { heard: true, round_trip: true });
        assert!(nodes.is_alive(node) && nodes.time_since_last_loss().is_none());
    }
}
