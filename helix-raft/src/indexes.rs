//! What a shard keeps over all its groups, so that it need not visit each of them: which have work, which wait
//! for a timeout, which concern another replica, and which hold entries in memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use crate::digest::{Contribution, Digests};
use crate::group::{DigestInputs, Group};
use crate::peers::Context;
use crate::rng::mix;
use crate::types::{BUCKETS, Bucket, GroupId, Payload, ReplicaId};

/// For every so many groups that wait for an election, their timers take one more tick for a step. Otherwise
/// they would time out because of each other's messages, and send more.
pub(crate) const ELECTIONS_PER_TICK: usize = 500;
const MAX_SLOWDOWN: usize = 8;

/// The tick in which a group last got entries, and its bytes in memory then. Of groups that are equally busy
/// the largest loses entries first; otherwise the same ones would always lose all of theirs.
pub(crate) type LastUse = (u64, Reverse<usize>);

/// What the indexes contain about one group.
#[derive(Debug, Default)]
pub(crate) struct Indexed {
    /// In the queue of `take_ready`.
    queued: bool,
    /// In the set of active groups.
    active: bool,
    electing: [bool; 2],
    touched: bool,
    /// The state that the contribution was computed from.
    digest_inputs: Option<DigestInputs>,
    contribution: Contribution,
    /// The replicas whose liveness matters to this group, as listed in `groups_by_replica`.
    related_replicas: Vec<ReplicaId>,
    tail_bytes: usize,
    last_used: LastUse,
}

impl Indexed {
    /// `take_touched` has returned the group.
    pub(crate) const fn reported(&mut self) {
        self.touched = false;
    }

    /// `take_ready` has visited the group.
    pub(crate) const fn visited(&mut self) {
        self.queued = false;
    }
}

/// The indexes over all groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    /// Groups that wait for a timeout.
    active: BTreeSet<GroupId>,
    /// Those of them whose timers are slowed down if they are many: without and with a live majority. The
    /// first can't win, and must not delay the second.
    electing: [BTreeSet<GroupId>; 2],
    /// Groups to which something happened since the last `take_touched`.
    pub(crate) touched: BTreeSet<GroupId>,
    /// Groups to which something happened since the last `take_ready`.
    pub(crate) dirty: Vec<GroupId>,
    /// Groups by the other replicas that matter to them.
    groups_by_replica: BTreeMap<(ReplicaId, Bucket), BTreeSet<GroupId>>,
    pub(crate) digests: Digests,
    /// Bytes of entries in memory.
    pub(crate) tail_bytes: usize,
    /// Groups with entries in memory, least recently used first.
    tails: BTreeSet<(LastUse, GroupId)>,
    /// Number of ticks so far. Uses in the same tick count as simultaneous, so that a busy group rarely moves
    /// in the order of `tails`.
    ticks: u64,
}

impl Indexes {
    /// A new tick begins. Returns the groups that it concerns.
    pub(crate) fn tick(&mut self) -> Vec<GroupId> {
        self.ticks += 1;
        let has_turn = |id: &GroupId, among: &BTreeSet<GroupId>| {
            let slowdown = (1 + among.len() / ELECTIONS_PER_TICK).min(MAX_SLOWDOWN) as u64;
            mix(id.0) % slowdown == self.ticks % slowdown || !among.contains(id)
        };
        self.active
            .iter()
            .copied()
            .filter(|id| self.electing.iter().all(|among| has_turn(id, among)))
            .collect()
    }

    /// The group may have changed.
    pub(crate) fn update<P: Payload>(
        &mut self,
        id: GroupId,
        indexed: &mut Indexed,
        group: &Group<P>,
        cx: &Context,
    ) {
        if !indexed.queued {
            indexed.queued = true;
            self.dirty.push(id);
        }
        set_member(&mut self.touched, id, &mut indexed.touched, true);
        set_member(&mut self.active, id, &mut indexed.active, group.is_active(cx));
        let queue = group
            .is_paced()
            .then(|| usize::from(crate::quorum::has_majority(group.membership(), |voter| cx.hears(voter))));
        for (at, set) in self.electing.iter_mut().enumerate() {
            set_member(set, id, &mut indexed.electing[at], queue == Some(at));
        }
        let digest_inputs = group.digest_inputs();
        if indexed.digest_inputs != Some(digest_inputs) {
            indexed.digest_inputs = Some(digest_inputs);
            let contribution = group.contribution(cx);
            self.digests.replace(id, &indexed.contribution, &contribution);
            indexed.contribution = contribution;
            self.relate(id, indexed, group.related_replicas(cx));
        }
        self.update_tail(id, indexed, group.log().tail_bytes());
    }

    /// The group has this many bytes of entries in memory.
    pub(crate) fn update_tail(&mut self, id: GroupId, indexed: &mut Indexed, bytes: usize) {
        let before = std::mem::replace(&mut indexed.tail_bytes, bytes);
        if bytes == before {
            return;
        }
        self.tail_bytes = self.tail_bytes + bytes - before;
        let last_used = indexed.last_used;
        if bytes > before && (before == 0 || last_used.0 != self.ticks) {
            indexed.last_used = (self.ticks, Reverse(bytes));
        }
        if before > 0 && bytes > 0 && indexed.last_used == last_used {
            return;
        }
        self.tails.remove(&(last_used, id));
        if bytes > 0 {
            self.tails.insert((indexed.last_used, id));
        }
    }

    /// The group was removed.
    pub(crate) fn remove(&mut self, id: GroupId, indexed: &Indexed) {
        self.active.remove(&id);
        self.electing.iter_mut().for_each(|set| _ = set.remove(&id));
        self.touched.remove(&id);
        self.tails.remove(&(indexed.last_used, id));
        self.tail_bytes -= indexed.tail_bytes;
        self.digests.replace(id, &indexed.contribution, &Contribution::default());
        for replica in &indexed.related_replicas {
            self.unlink(*replica, id);
        }
    }

    /// The next group with entries in memory, in the order of their last use. `after` is the previous one.
    pub(crate) fn next_tail(&self, after: Option<(LastUse, GroupId)>) -> Option<(LastUse, GroupId)> {
        self.tails.range((after.map_or(Unbounded, Excluded), Unbounded)).next().copied()
    }

    /// The number of groups that wait for a timeout.
    pub(crate) fn active_groups(&self) -> usize {
        self.active.len()
    }

    /// The groups to which this replica matters.
    pub(crate) fn groups_with(&self, replica: ReplicaId) -> Vec<GroupId> {
        let of_replica = (replica, Bucket(0))..=(replica, Bucket(BUCKETS - 1));
        self.groups_by_replica.range(of_replica).flat_map(|(_, groups)| groups).copied().collect()
    }

    /// Those of one bucket.
    pub(crate) fn groups_in(&self, replica: ReplicaId, bucket: Bucket) -> impl Iterator<Item = GroupId> + '_ {
        self.groups_by_replica.get(&(replica, bucket)).into_iter().flatten().copied()
    }

    fn relate(&mut self, id: GroupId, indexed: &mut Indexed, related_replicas: Vec<ReplicaId>) {
        for replica in &indexed.related_replicas {
            if !related_replicas.contains(replica) {
                self.unlink(*replica, id);
            }
        }
        for replica in &related_replicas {
            self.groups_by_replica.entry((*replica, Bucket::of(id))).or_default().insert(id);
        }
        indexed.related_replicas = related_replicas;
    }

    fn unlink(&mut self, replica: ReplicaId, id: GroupId) {
        let key = (replica, Bucket::of(id));
        if let Some(groups) = self.groups_by_replica.get_mut(&key) {
            groups.remove(&id);
            if groups.is_empty() {
                self.groups_by_replica.remove(&key);
            }
        }
    }
}

/// `is_member` saves a look into the set.
fn set_member(set: &mut BTreeSet<GroupId>, id: GroupId, is_member: &mut bool, wanted: bool) {
    match (std::mem::replace(is_member, wanted), wanted) {
        (false, true) => _ = set.insert(id),
        (true, false) => _ = set.remove(&id),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: GroupId = GroupId(1);
    const TWO: GroupId = GroupId(2);

    fn tails(indexes: &Indexes) -> Vec<GroupId> {
        let next = |last: &(LastUse, GroupId)| indexes.next_tail(Some(*last));
        std::iter::successors(indexes.next_tail(None), next).map(|(_, id)| id).collect()
    }

    #[test]
    fn the_largest_of_equally_busy_groups_comes_first() {
        let mut indexes = Indexes::default();
        indexes.update_tail(ONE, &mut Indexed::default(), 10);
        indexes.update_tail(TWO, &mut Indexed::default(), 20);
        assert_eq!(tails(&indexes), [TWO, ONE]);
    }

    #[test]
    fn the_group_that_was_not_used_for_long_comes_first() {
        let (mut indexes, mut one, mut two) = (Indexes::default(), Indexed::default(), Indexed::default());
        indexes.update_tail(TWO, &mut two, 10);
        indexes.update_tail(ONE, &mut one, 10);
        assert_eq!((tails(&indexes), indexes.tail_bytes), (vec![ONE, TWO], 20), "both in the same tick");
        assert_eq!(indexes.tick(), []);
        indexes.update_tail(ONE, &mut one, 20);
        assert_eq!(tails(&indexes), [TWO, ONE]);
        indexes.tick();
        indexes.update_tail(TWO, &mut two, 5);
        assert_eq!(tails(&indexes), [TWO, ONE], "losing entries is no use");
        indexes.update_tail(TWO, &mut two, 0);
        assert_eq!(tails(&indexes), [ONE]);
        indexes.update_tail(TWO, &mut two, 1);
        assert_eq!(tails(&indexes), [ONE, TWO]);
        indexes.remove(ONE, &one);
        assert_eq!((tails(&indexes), indexes.tail_bytes), (vec![TWO], 1));
    }
}
