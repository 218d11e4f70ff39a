//! Keeps the [`Intents`](super::intents::Intents) in step with moves, and undoes temporary reassignments.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_raft::GroupId;
use uuid::Uuid;

use super::intents::TemporaryReassignment;
use super::{Move, Reason, Reassignment};
use crate::controller::commands::{BaseCommand, CommandResult};
use crate::controller::image::{ClusterImage, PartitionImage};
use crate::controller::nodes::states::NodeState;

impl ClusterImage {
    pub(super) fn has_intents(&self) -> bool {
        self.levels.helix() >= Level::HEALING
    }

    pub(crate) fn apply_by_hand(&mut self, command: BaseCommand) -> CommandResult {
        let (first, outcome) = (self.next_group, self.apply(command));
        (first..self.next_group).for_each(|group| self.intents.set_by_hand(GroupId(group), true));
        outcome
    }

    pub(crate) fn release(&mut self, topics: &[Uuid]) {
        for partition in
            topics.iter().filter_map(|id| self.topics.get(*id)).flat_map(|topic| &topic.partitions)
        {
            self.intents.set_by_hand(partition.group, false);
        }
    }

    pub(crate) fn set_dead(&mut self, node: NodeId, is_dead: bool) {
        if is_dead && matches!(self.node_state(node), NodeState::Joining | NodeState::Active) {
            self.intents.dead.insert(node);
            self.nodes.changing.remove(&node);
        } else if !is_dead && self.intents.dead.remove(&node) {
            self.nodes.changing.insert(node, NodeState::Joining);
            self.undo_temporary_reassignments(node);
        }
    }

    /// A partition is about to get this target; `None` cancels its move.
    pub(super) fn note_target(
        &mut self,
        partition: &PartitionImage,
        target: Option<&[NodeId]>,
        reason: Reason,
    ) {
        let (group, nodes) = (partition.group, partition.target_nodes());
        let under_way = self.moves.of(group).map(|one| one.reason);
        let Some(target) = target.filter(|_| reason != Reason::Operator) else {
            self.intents.end_temporary_reassignment(group);
            // An arrival at the nodes that it has counts as a cancelled move.
            let settled = self.moves.of(group).map_or(&partition.replicas, |one| &one.before);
            let settled = Vec::from_iter(settled.iter().map(|place| place.node));
            let is_adopted = |target| are_same(target, &nodes) && under_way != Some(Reason::Operator);
            if target.is_some_and(|target| are_same(target, &settled) || is_adopted(target)) {
                self.intents.set_by_hand(group, true);
            }
            return;
        };
        if nodes.iter().any(|node| (self.is_draining(*node) || self.is_dead(*node)) && !target.contains(node))
        {
            Arc::make_mut(&mut self.intents.temporary_reassignments)
                .entry(group)
                .or_insert(TemporaryReassignment { nodes, reason: under_way });
        }
    }

    /// A move has ended. One that was cancelled changes nothing.
    pub(super) fn note_arrival(&mut self, group: GroupId, one: &Move) {
        let Some(nodes) = self.moving(one).map(|(_, partition)| partition.target_nodes()) else { return };
        let before: Vec<NodeId> = one.before.iter().map(|place| place.node).collect();
        let pairs = |nodes: &[NodeId]| nodes.iter().map(|it| self.in_rack_of(*it, nodes) - 1).sum::<usize>();
        let temporary = self
            .intents
            .temporary_reassignments
            .get(&group)
            .filter(|temporary| !are_same(&temporary.nodes, &nodes));
        if let Some(temporary) = temporary {
            if pairs(&nodes) > pairs(&temporary.nodes) {
                Arc::make_mut(&mut self.intents.crowded).insert(group, (one.topic_id, one.partition));
            }
            self.intents.set_by_hand(group, false);
        } else if one.reason == Reason::Operator && !are_same(&before, &nodes) {
            self.intents.set_by_hand(group, true);
        } else if !self.is_crowded(&nodes) {
            self.intents.uncrowd(group);
        }
        self.intents.end_temporary_reassignment(group);
    }

    /// Gives a node back the places that unfinished moves have given to others.
    pub(super) fn undo_temporary_reassignments(&mut self, node: NodeId) {
        let temporary_reassignments = Arc::clone(&self.intents.temporary_reassignments);
        let undone: Vec<_> =
            temporary_reassignments.iter().filter_map(|(group, it)| self.undone(*group, it, node)).collect();
        for reason in [Reason::Operator, Reason::Nodes, Reason::Balance] {
            let wanted = undone.iter().filter(|(of, _)| *of == reason).map(|(_, one)| one.clone());
            self.reassign(reason, &wanted.collect::<Vec<_>>());
        }
    }

    fn undone(
        &self,
        group: GroupId,
        temporary: &TemporaryReassignment,
        node: NodeId,
    ) -> Option<(Reason, Reassignment)> {
        let one = self.moves.of(group).filter(|_| temporary.nodes.contains(&node))?;
        let mut nodes = Some(self.moving(one)?.1.target_nodes()).filter(|nodes| !nodes.contains(&node))?;
        let substitutes = nodes.iter_mut().filter(|other| !temporary.nodes.contains(other));
        *substitutes.max_by_key(|other| self.rack_of(**other) == self.rack_of(node))? = node;
        let (reason, nodes) = if are_same(&nodes, &temporary.nodes) {
            (temporary.reason, temporary.nodes.clone())
        } else {
            (None, nodes)
        };
        let (topic_id, partition) = (one.topic_id, one.partition);
        Some((
            reason.unwrap_or(Reason::Nodes),
            Reassignment { topic_id, partition, replicas: Some(nodes), expected: None },
        ))
    }
}

fn are_same(one: &[NodeId], other: &[NodeId]) -> bool {
    BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
}
