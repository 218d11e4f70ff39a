//! Chooses the nodes of replicas (`placement`, `balance`, `healing`), and records the partitions that move.

pub mod balance;
pub mod healing;
pub(crate) mod intents;
pub mod placement;
mod racks;
mod reassign;
pub mod room;
#[cfg(test)]
mod scaling_tests;
mod temporary_reassignments;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_raft::{GroupId, Position, ReplicaId, planted};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// One replica of a partition: its broker and disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaAssignment {
    /// Kafka broker id.
    pub node: NodeId,
    /// Identity of the disk at the time of the assignment.
    pub replica: ReplicaId,
}

/// A new target for a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// Its topic.
    pub topic_id: Uuid,
    /// Its number.
    pub partition: u32,
    /// The preferred leader comes first. `None` cancels a move.
    pub replicas: Option<Vec<NodeId>>,
    /// If the partition has another target than this by now, it keeps it.
    pub expected: Option<Vec<NodeId>>,
}

/// Who has asked for a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// A client.
    Operator,
    /// A node is drained, or an internal topic follows the number of nodes.
    Nodes,
    /// The balancer.
    Balance,
}

/// A partition on its way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Its topic.
    pub(crate) topic_id: Uuid,
    /// Its number.
    pub partition: u32,
    /// Changes with the target. Only an [`Arrival`] with this number ends the move.
    pub number: u64,
    /// Who has asked for the target.
    pub reason: Reason,
    /// The last target that was reached. Cancelling leads back to it.
    pub before: Vec<ReplicaAssignment>,
    /// The further replicas of targets that were given up. They may have become voters.
    pub(crate) abandoned: Vec<ReplicaAssignment>,
}

/// A leader's report that its group has the members of the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The group.
    pub group: GroupId,
    /// That of the [`Move`].
    pub number: u64,
    /// The committed entry with these members.
    pub floor: Position,
}

/// All moves. Copies share them until one changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moves {
    under_way: Arc<BTreeMap<GroupId, Move>>,
    /// For each partition that has ever moved, where its last move ended.
    floors: Arc<BTreeMap<GroupId, Position>>,
    last_number: u64,
}

impl Move {
    /// The replicas that may have data or a vote, and that `target` lacks.
    pub fn leaving<'a>(&'a self, target: &'a [ReplicaAssignment]) -> impl Iterator<Item = ReplicaAssignment> {
        self.before.iter().chain(&self.abandoned).filter(|place| !target.contains(place)).copied()
    }

    /// Whether this disk had no replica when the move began.
    pub fn adds(&self, disk: ReplicaId) -> bool {
        self.before.iter().all(|place| place.replica != disk)
    }
}

impl Moves {
    /// The move of a partition, if it is on its way.
    pub fn of(&self, group: GroupId) -> Option<&Move> {
        self.under_way.get(&group)
    }

    /// All that are under way.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (GroupId, &Move)> {
        self.under_way.iter().map(|(group, one)| (*group, one))
    }

    /// Changes whenever a move gets a target.
    pub const fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Whether none is under way.
    pub fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }

    /// The entry at which the last move of a partition ended. See [`helix_raft::MultiRaft::set_floor`].
    pub fn floor(&self, group: GroupId) -> Option<Position> {
        self.floors.get(&group).copied()
    }

    /// The topics with a move that has begun, changed or ended since `before`.
    pub fn topics_changed_since(&self, before: &Self) -> BTreeSet<Uuid> {
        if Arc::ptr_eq(&self.under_way, &before.under_way) {
            return BTreeSet::new();
        }
        let differs = |(group, _): &(GroupId, &Move)| self.of(*group) != before.of(*group);
        self.iter().chain(before.iter()).filter(differs).map(|(_, one)| one.topic_id).collect()
    }

    /// A partition gives up the target `old`.
    pub(super) fn begin(
        &mut self,
        group: GroupId,
        (topic_id, partition): (Uuid, u32),
        old: &[ReplicaAssignment],
        reason: Reason,
    ) {
        self.last_number += 1;
        let number = self.last_number;
        let new =
            || Move { topic_id, partition, number, reason, before: old.to_vec(), abandoned: Vec::new() };
        let one = Arc::make_mut(&mut self.under_way).entry(group).or_insert_with(new);
        (one.number, one.reason) = (number, reason);
        let is_new =
            |place: &&ReplicaAssignment| !one.before.contains(place) && !one.abandoned.contains(place);
        let abandoned: Vec<ReplicaAssignment> = old.iter().filter(is_new).copied().collect();
        one.abandoned.extend(abandoned);
    }

    /// Returns whether the arrival has ended a move.
    pub(super) fn end(&mut self, Arrival { group, number, floor }: Arrival) -> bool {
        let ends = self.of(group).is_some_and(|one| one.number == number || planted("old-arrival-counts"));
        if ends {
            Arc::make_mut(&mut self.under_way).remove(&group);
            Arc::make_mut(&mut self.floors).insert(group, floor);
        }
        ends
    }

    /// Any move may have the old disk in its target, so no earlier arrival counts.
    pub(super) fn replace_disk(&mut self, old: ReplicaId, new: ReplicaId) {
        self.last_number += 1;
        for one in Arc::make_mut(&mut self.under_way).values_mut() {
            one.number = self.last_number;
            let places = one.before.iter_mut().chain(&mut one.abandoned);
            places.filter(|place| place.replica == old).for_each(|place| place.replica = new);
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        if self.under_way.contains_key(&group) {
            Arc::make_mut(&mut self.under_way).remove(&group);
        }
        if self.floors.contains_key(&group) {
            Arc::make_mut(&mut self.floors).remove(&group);
        }
    }

    /// Whether commands can have led to this.
    pub(super) fn is_valid(&self) -> bool {
        self.last_number < 1 << 62 && self.iter().all(|(_, one)| !one.before.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use helix_raft::{Index, Term};

    use super::*;

    #[test]
    fn only_the_arrival_at_the_newest_target_ends_a_move() {
        let on = |node: i32| [ReplicaAssignment { node: NodeId(node), replica: ReplicaId(node as u64) }];
        let (group, floor, mut moves) = (GroupId(7), Position::new(Index(9), Term(2)), Moves::default());
        moves.begin(group, (Uuid::max(), 0), &on(1), Reason::Operator);
        let first = moves.of(group).unwrap().number;
        moves.begin(group, (Uuid::max(), 0), &on(2), Reason::Operator);
        moves.end(Arrival { group, number: first, floor });
        let one = moves.of(group).expect("it has not arrived at the third node").clone();
        assert_eq!(one.leaving(&on(3)).collect::<Vec<_>>(), [on(1), on(2)].concat());
        moves.end(Arrival { group, number: one.number, floor });
        assert_eq!((moves.of(group), moves.floor(group)), (None, Some(floor)));
    }
}
