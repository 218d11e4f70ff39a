//! Applies the commands that give partitions other replicas, and nodes another state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_raft::{ReplicaId, planted};
use uuid::Uuid;

use super::{Arrival, Move, Reason, Reassignment, ReplicaAssignment};
use crate::controller::commands::{CommandError, CommandOutcome, CommandResult, ConfigSubject};
use crate::controller::image::internal_topics::is_coordinated;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::nodes::states::NodeState;

impl ClusterImage {
    /// Changes the targets of partitions. One that is refused does not hold up the others.
    pub(crate) fn reassign(&mut self, reason: Reason, wanted: &[Reassignment]) -> CommandOutcome {
        let mut changed: BTreeMap<Uuid, TopicImage> = BTreeMap::new();
        let mut refused = Vec::new();
        for (place, one) in (0..).zip(wanted) {
            let outcome = self.topics.get(one.topic_id).cloned().ok_or(CommandError::UnknownTopic);
            let outcome = outcome.and_then(|topic| {
                let topic = changed.entry(one.topic_id).or_insert_with(|| (*topic).clone());
                let partition = topic.partitions.get_mut(one.partition as usize);
                self.reassign_one(partition.ok_or(CommandError::UnknownTopic)?, one, reason)
            });
            refused.extend(outcome.err().map(|error| (place, error)));
        }
        changed.into_values().for_each(|topic| self.topics.insert(Arc::new(topic)));
        CommandOutcome::Reassigned { refused }
    }

    fn reassign_one(
        &mut self,
        partition: &mut PartitionImage,
        wanted: &Reassignment,
        reason: Reason,
    ) -> Result<(), CommandError> {
        if wanted.expected.as_ref().is_some_and(|expected| *expected != partition.target_nodes()) {
            return Ok(());
        }
        let under_way = self.moves.of(partition.group);
        let target = match &wanted.replicas {
            Some(nodes) => self.target_on(nodes, partition)?,
            None => under_way.ok_or(CommandError::NotMoving)?.before.clone(),
        };
        if self.has_intents() {
            self.note_target(partition, wanted.replicas.as_deref(), reason);
        }
        if let Some(chosen) = wanted.replicas.as_ref().filter(|_| reason == Reason::Operator) {
            self.recoveries.limit_factor(partition.group, chosen.len() as u16);
        }
        let has_same_disks = target.len() == partition.replicas.len()
            && target.iter().all(|place| partition.replicas.contains(place));
        if !has_same_disks {
            self.moves.begin(
                partition.group,
                (wanted.topic_id, wanted.partition),
                &partition.replicas,
                reason,
            );
        }
        partition.replicas = target;
        Ok(())
    }

    fn target_on(
        &self,
        nodes: &[NodeId],
        now: &PartitionImage,
    ) -> Result<Vec<ReplicaAssignment>, CommandError> {
        let invalid = |reason: String| CommandError::InvalidAssignment { reason };
        if nodes.is_empty() {
            return Err(invalid("a partition needs at least one replica".to_owned()));
        }
        let mut target: Vec<ReplicaAssignment> = Vec::new();
        for &node in nodes {
            let broker =
                self.broker(node).ok_or_else(|| invalid(format!("broker {node} is not registered")))?;
            let place = ReplicaAssignment { node, replica: broker.replica };
            if target.contains(&place) {
                return Err(invalid(format!("it names broker {node} twice")));
            }
            if self.is_draining(node) && !now.replicas.contains(&place) {
                return Err(invalid(format!("broker {node} is being drained, and gets no new replicas")));
            }
            target.push(place);
        }
        let staying = self.staying_nodes().count();
        if nodes.len() > staying.max(now.replicas.len()) {
            return Err(invalid(format!("only {staying} broker(s) remain once the others are drained")));
        }
        Ok(target)
    }

    /// A leader from before a takeover reports members that the group has given up.
    pub(crate) fn arrive(&mut self, arrival: Arrival) {
        let is_current = self.takeovers.of(arrival.group).is_none_or(|last| last.term <= arrival.floor.term);
        let ended = self.moves.of(arrival.group).filter(|_| self.has_intents()).cloned();
        if is_current && self.moves.end(arrival) {
            ended.inspect(|one| self.note_arrival(arrival.group, one));
            self.takeovers.complete(arrival.group);
        }
    }

    /// Commands may be late, so each state follows only certain others.
    pub(crate) fn set_node(&mut self, node: NodeId, state: NodeState) -> CommandResult {
        match (self.node_state(node), state) {
            (NodeState::Gone, _) => return Err(CommandError::UnknownNode { node }),
            (NodeState::Joining | NodeState::Active, NodeState::Draining) => {
                self.check_drain(node).map_err(|reason| CommandError::NodeNeeded { node, reason })?;
                self.nodes.changing.insert(node, state);
                self.intents.dead.remove(&node);
                self.cancel_moves(|before, target| !is_on(before, node) && is_on(target, node));
            }
            (NodeState::Draining, NodeState::Joining) => {
                self.nodes.changing.insert(node, state);
                if self.has_intents() && !planted("cancel-goes-back") {
                    self.undo_temporary_reassignments(node);
                } else {
                    self.cancel_moves(|before, target| is_on(before, node) && !is_on(target, node));
                }
            }
            (NodeState::Joining, NodeState::Active) => _ = self.nodes.changing.remove(&node),
            (NodeState::Draining, NodeState::Gone) if self.held_by(node) == 0 && !self.is_voter(node) => {
                self.remove_node(node);
                self.demoted.remove(&node);
            }
            _ => {}
        }
        Ok(CommandOutcome::Done)
    }

    /// Cancels those of the cluster's own moves that have become needless. From level 10 on, those that may
    /// add replicas get a temporary reassignment instead.
    fn cancel_moves(&mut self, is_needless: impl Fn(&[ReplicaAssignment], &[ReplicaAssignment]) -> bool) {
        let own = self.moves.iter().map(|(_, one)| one).filter(|one| one.reason != Reason::Operator);
        let own = own.filter(|one| {
            one.reason == Reason::Balance || !self.has_intents() || planted("cancel-goes-back")
        });
        let needless = own
            .filter(|one| self.moving(one).is_some_and(|(_, now)| is_needless(&one.before, &now.replicas)));
        let cancel = |one: &Move| Reassignment {
            topic_id: one.topic_id,
            partition: one.partition,
            replicas: None,
            expected: None,
        };
        let cancelled: Vec<Reassignment> = needless.map(cancel).collect();
        self.reassign(Reason::Nodes, &cancelled);
    }

    /// Internal topics shrink with the cluster.
    pub fn check_drain(&self, node: NodeId) -> Result<(), String> {
        let remaining = self.staying_nodes().filter(|other| *other != node).count();
        if remaining == 0 {
            return Err("it is the last node: let another one join first".to_owned());
        }
        // A move may be cancelled.
        let most = |one: &PartitionImage| {
            one.replicas.len().max(self.moves.of(one.group).map_or(0, |under_way| under_way.before.len()))
        };
        let replicas = |topic: &TopicImage| topic.partitions.iter().map(most).max();
        let too_large =
            self.topics().filter(|topic| !is_coordinated(topic) && replicas(topic) > Some(remaining));
        let names: BTreeSet<&str> = too_large.map(|topic| topic.name.as_str()).collect();
        let Some(first) = names.first() else { return Ok(()) };
        let which = match names.len() {
            1 => format!("topic {first} has"),
            count => format!("{count} topics, such as {first}, have"),
        };
        Err(format!(
            "{remaining} node(s) would remain, but {which} more replicas: let another node join first, or run \
             `helix-server topics alter {first} --replication-factor {remaining}`"
        ))
    }

    fn remove_node(&mut self, node: NodeId) {
        let disks = self.disks.iter().filter(|(_, disk)| disk.node == node);
        self.nodes.removed.extend(disks.map(|(disk, _)| (*disk, node)));
        self.disks.retain(|_, disk| disk.node != node);
        self.nodes.changing.remove(&node);
        self.brokers.remove(&node);
        self.details.remove(&node);
        Arc::make_mut(&mut self.settings).remove(&node);
        self.broker_configs.remove(&ConfigSubject::Broker(node));
    }

    /// Does nothing if one of the nodes has begun to leave meanwhile.
    pub(crate) fn set_voters(&mut self, nodes: &[NodeId]) -> CommandOutcome {
        let disk = |node: &NodeId| Some(self.broker(*node).filter(|_| !self.is_draining(*node))?.replica);
        let voters: Option<Vec<ReplicaId>> = nodes.iter().map(disk).collect();
        let is_valid = !nodes.is_empty() && BTreeSet::from_iter(nodes).len() == nodes.len();
        if let Some(voters) = voters.filter(|_| is_valid) {
            self.voters = voters;
        }
        CommandOutcome::Done
    }
}

fn is_on(places: &[ReplicaAssignment], node: NodeId) -> bool {
    places.iter().any(|place| place.node == node)
}

#[cfg(test)]
mod tests {
    use helix_platform::levels::Level;

    use super::*;
    use crate::controller::commands::BaseCommand;
    use crate::controller::image::tests::topic;
    use crate::controller::nodes::registration::tests::node;

    #[test]
    fn cancelling_a_drain_cancels_its_moves() {
        let mut image = ClusterImage::empty();
        for command in [node(1, 100, 1, Level::MOVES), node(2, 200, 1, Level::MOVES), topic("a", 1, 1)] {
            image.apply(command).unwrap();
        }
        let nodes = |image: &ClusterImage| image.topic_named("a").unwrap().partitions[0].target_nodes();
        let (topic_id, from) = (image.topic_named("a").unwrap().topic_id, nodes(&image)[0]);
        let (to, set) = (NodeId(3 - from.get()), |node, state| BaseCommand::SetNode { node, state });
        image.apply(set(from, NodeState::Draining)).unwrap();
        assert!(matches!(image.apply(set(to, NodeState::Draining)), Err(CommandError::NodeNeeded { .. })));
        let away = Reassignment { topic_id, partition: 0, replicas: Some(vec![to]), expected: None };
        image.reassign(Reason::Nodes, &[away]);
        image.apply(set(from, NodeState::Gone)).unwrap();
        assert_eq!((nodes(&image), image.node_state(from)), (vec![to], NodeState::Draining));
        image.apply(set(from, NodeState::Joining)).unwrap();
        assert_eq!(nodes(&image), [from]);
    }
}
