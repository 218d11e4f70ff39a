//! The leader of each group. This is soft state, spread by the leaders themselves; the highest term wins.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use helix_platform::ids::NodeId;
use helix_platform::watch;
use helix_raft::{GroupId, Incarnation, ReplicaId, Term, group_digest};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;

use crate::peers::codec::control::{ControlMessage, LeaderDelta};

/// What a leader announces about one of its groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderInfo {
    /// The leader; `None` if the leader of this term has stepped down. A term has only one leader, so only it
    /// can announce that.
    pub leader: Option<ReplicaId>,
    /// The term, which is Kafka's leader epoch.
    pub term: Term,
    /// Replicas that keep up with the leader, itself included.
    pub in_sync: Vec<ReplicaId>,
}

/// A partition's leader as clients know it, sent along with errors to save them a metadata request (KIP-951).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentLeader {
    pub node: NodeId,
    /// The term.
    pub epoch: i32,
}

/// Most groups per control message.
const GROUPS_PER_MESSAGE: usize = 2000;

/// Encodes updates as control messages for other nodes.
pub(crate) fn messages(updates: &[(GroupId, LeaderInfo)]) -> impl Iterator<Item = ControlMessage> {
    deltas(updates).map(ControlMessage::Leaders)
}

/// Splits updates into parts that fit into a control message.
pub fn deltas(updates: &[(GroupId, LeaderInfo)]) -> impl Iterator<Item = Vec<LeaderDelta>> {
    let delta = |(group, info): &(GroupId, LeaderInfo)| LeaderDelta {
        group: *group,
        term: info.term,
        leader: info.leader,
        in_sync: info.in_sync.clone(),
    };
    updates.chunks(GROUPS_PER_MESSAGE).map(move |part| part.iter().map(delta).collect())
}

impl From<LeaderDelta> for LeaderInfo {
    fn from(delta: LeaderDelta) -> Self {
        Self { leader: delta.leader, term: delta.term, in_sync: delta.in_sync }
    }
}

/// Nodes of different releases compare the sums of these.
fn digest(group: GroupId, info: &LeaderInfo) -> u64 {
    info.in_sync.iter().fold(group_digest(group, info.term), |sum, it| group_digest(GroupId(sum), Term(it.0)))
}

#[derive(Debug, Default)]
struct Known {
    by_group: FxHashMap<GroupId, LeaderInfo>,
    /// With the sum of their digests.
    by_leader: BTreeMap<Option<ReplicaId>, (BTreeSet<GroupId>, u64)>,
}

impl Known {
    fn get(&self, group: GroupId) -> Option<&LeaderInfo> {
        self.by_group.get(&group)
    }

    fn insert(&mut self, group: GroupId, info: LeaderInfo) {
        self.remove(group);
        let (groups, sum) = self.by_leader.entry(info.leader).or_default();
        groups.insert(group);
        *sum = sum.wrapping_add(digest(group, &info));
        self.by_group.insert(group, info);
    }

    fn remove(&mut self, group: GroupId) {
        if let Some(info) = self.by_group.remove(&group)
            && let Some((groups, sum)) = self.by_leader.get_mut(&info.leader)
        {
            groups.remove(&group);
            *sum = sum.wrapping_sub(digest(group, &info));
        }
    }

    fn groups_of(&self, leader: Option<ReplicaId>) -> impl Iterator<Item = GroupId> {
        self.by_leader.get(&leader).into_iter().flat_map(|(groups, _)| groups).copied()
    }
}

/// All known leaders. Metadata requests read them; announcements update them.
#[derive(Debug)]
pub struct LeaderTable {
    known: RwLock<Known>,
    /// Leaderships that this node has taken over, until they are reported.
    won: Mutex<BTreeSet<GroupId>>,
    /// Groups for which a request has waited for a leader in vain, and for which none has been announced
    /// since.
    missed: Mutex<HashSet<GroupId>>,
    /// The newest known process of each other disk.
    processes: Mutex<HashMap<ReplicaId, Incarnation>>,
    changed: watch::Sender<u64>,
}

impl Default for LeaderTable {
    fn default() -> Self {
        Self {
            known: RwLock::default(),
            won: Mutex::default(),
            missed: Mutex::default(),
            processes: Mutex::default(),
            changed: watch::Sender::new(0),
        }
    }
}

impl LeaderTable {
    /// Applies updates, except those of older terms, and wakes watchers once for all of them. When a leader
    /// steps down, its in-sync replicas remain listed: the next leader starts with them.
    pub fn learn(&self, updates: impl IntoIterator<Item = (GroupId, LeaderInfo)>) {
        let mut changed = false;
        {
            let mut known = self.known.write();
            for (group, mut info) in updates {
                let previous = known.get(group);
                if info.leader.is_none()
                    && let Some(previous) = previous
                {
                    info.in_sync.clone_from(&previous.in_sync);
                }
                if previous.is_some_and(|previous| previous.term > info.term || *previous == info) {
                    continue;
                }
                if info.leader.is_some() {
                    self.missed.lock().remove(&group);
                }
                known.insert(group, info);
                changed = true;
            }
        }
        if changed {
            self.changed.send_modify(|version| *version += 1);
        }
    }

    /// A new process leads nothing until it announces that, and a killed one has withdrawn nothing.
    pub fn note_process(&self, disk: ReplicaId, process: Incarnation) {
        let mut processes = self.processes.lock();
        let known = processes.entry(disk).or_insert(process);
        if *known < process {
            *known = process;
            let led = self.led_by(disk).into_iter();
            self.learn(led.map(|(group, info)| (group, LeaderInfo { leader: None, ..info })));
        }
    }

    /// Forgets a deleted group.
    pub(crate) fn forget(&self, group: GroupId) {
        self.known.write().remove(group);
        self.missed.lock().remove(&group);
    }

    pub(crate) fn retain(&self, is_kept: impl Fn(GroupId) -> bool) {
        let gone = Vec::from_iter(self.known.read().by_group.keys().copied().filter(|it| !is_kept(*it)));
        gone.into_iter().for_each(|group| self.forget(group));
        self.missed.lock().retain(|group| is_kept(*group));
    }

    pub(crate) fn len(&self) -> usize {
        self.known.read().by_group.len()
    }

    /// This node is about to announce that it leads. The first leader of a new partition is no news.
    pub(crate) fn note_won(&self, group: GroupId) {
        if self.get(group).is_some() {
            self.won.lock().insert(group);
        }
    }

    pub fn take_won(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.won.lock())
    }

    /// Records that a request has waited for leaders of these groups in vain.
    pub fn record_missing(&self, groups: impl Iterator<Item = GroupId>) {
        let missed: Vec<GroupId> = groups.filter(|group| !self.is_led(*group)).collect();
        self.missed.lock().extend(missed);
    }

    /// Whether a leader of the group is known.
    pub fn is_led(&self, group: GroupId) -> bool {
        self.known.read().get(group).is_some_and(|info| info.leader.is_some())
    }

    /// Whether an earlier request has waited for a leader in vain.
    pub fn is_missing(&self, group: GroupId) -> bool {
        self.missed.lock().contains(&group)
    }

    /// The last announcement about a group.
    pub fn get(&self, group: GroupId) -> Option<LeaderInfo> {
        self.known.read().get(group).cloned()
    }

    /// Whether `leader` leads the group and `follower` keeps up with it.
    pub fn keeps_up(&self, group: GroupId, follower: ReplicaId, leader: ReplicaId) -> bool {
        let known = self.known.read();
        known.get(group).is_some_and(|info| info.leader == Some(leader) && info.in_sync.contains(&follower))
    }

    /// All groups that `leader` leads.
    pub(crate) fn led_by(&self, leader: ReplicaId) -> Vec<(GroupId, LeaderInfo)> {
        self.with_leader(Some(leader))
    }

    /// All groups with this leader, or without one.
    pub fn with_leader(&self, leader: Option<ReplicaId>) -> Vec<(GroupId, LeaderInfo)> {
        let known = self.known.read();
        known.groups_of(leader).map(|group| (group, known.by_group[&group].clone())).collect()
    }

    pub fn groups_of(&self, leader: ReplicaId) -> Vec<GroupId> {
        self.known.read().groups_of(Some(leader)).collect()
    }

    /// Stands for everything that is known of the groups of a leader.
    pub fn digest_of(&self, leader: ReplicaId) -> u64 {
        self.known.read().by_leader.get(&Some(leader)).map_or(0, |(_, sum)| *sum)
    }

    /// A receiver that is notified of every change.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(leader: Option<u64>, term: u64) -> LeaderInfo {
        LeaderInfo { leader: leader.map(ReplicaId), term: Term(term), in_sync: vec![] }
    }

    /// How often watchers have been notified.
    fn notifications(table: &LeaderTable) -> u64 {
        table.changed.get()
    }

    #[test]
    fn the_highest_term_wins() {
        let table = LeaderTable::default();
        let group = GroupId(1);
        table.learn([(group, info(Some(1), 2))]);
        table.learn([(group, info(Some(2), 1))]);
        assert_eq!((table.get(group), notifications(&table)), (Some(info(Some(1), 2)), 1));
        table.learn([(group, info(Some(2), 3))]);
        table.learn([(group, info(Some(2), 3))]);
        assert_eq!((table.get(group), notifications(&table)), (Some(info(Some(2), 3)), 2));
        assert_eq!(table.led_by(ReplicaId(2)).len(), 1);
        assert!(table.led_by(ReplicaId(1)).is_empty());
    }

    #[test]
    fn in_sync_replicas_remain_listed_without_a_leader() {
        let table = LeaderTable::default();
        let group = GroupId(1);
        let in_sync = vec![ReplicaId(1), ReplicaId(2)];
        table.learn([(group, LeaderInfo { in_sync: in_sync.clone(), ..info(Some(1), 2) })]);
        table.learn([(group, info(None, 2))]);
        assert_eq!(table.get(group), Some(LeaderInfo { in_sync, ..info(None, 2) }));
    }

    #[test]
    fn updates_of_many_groups_notify_once() {
        let table = LeaderTable::default();
        table.learn((0..1000).map(|group| (GroupId(group), info(Some(1), 1))));
        assert_eq!((table.led_by(ReplicaId(1)).len(), notifications(&table)), (1000, 1));
    }

    #[test]
    fn a_leader_is_missed_until_one_is_announced() {
        let table = LeaderTable::default();
        let (led, missed) = (GroupId(1), GroupId(2));
        table.learn([(led, info(Some(1), 2))]);
        table.record_missing([led, missed].into_iter());
        assert_eq!([led, missed].map(|group| table.is_missing(group)), [false, true]);
        table.learn([(missed, info(None, 4))]);
        assert!(table.is_missing(missed));
        table.learn([(missed, info(Some(1), 5))]);
        assert!(!table.is_missing(missed));
    }

    #[test]
    fn digests_differ_exactly_while_an_announcement_is_missing() {
        let tables = [LeaderTable::default(), LeaderTable::default()];
        let in_sync = LeaderInfo { in_sync: vec![ReplicaId(1)], ..info(Some(1), 2) };
        for update in [info(Some(1), 1), info(Some(1), 2), in_sync, info(Some(2), 3)] {
            for (table, are_equal) in tables.iter().zip([false, true]) {
                table.learn([(GroupId(1), update.clone())]);
                assert_eq!(tables[0].digest_of(ReplicaId(1)) == tables[1].digest_of(ReplicaId(1)), are_equal);
            }
        }
        tables[0].retain(|_| false);
        assert_eq!((tables[0].digest_of(ReplicaId(2)), tables[0].groups_of(ReplicaId(2))), (0, vec![]));
    }
}
