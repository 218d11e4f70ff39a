//! What the image knows of nodes and their disks, and which feature levels are in force.

use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_platform::levels::{HELIX_VERSION, Level, SupportedLevels};
use helix_platform::ordered::CollectOrdered;
use helix_raft::{GroupId, Incarnation, ReplicaId, planted};
use serde::{Deserialize, Serialize};

use super::states::NodeState;
use crate::controller::commands::{
    BrokerRegistration, ClientListener, CommandError, CommandOutcome, CommandResult, LevelChange,
    NodeRegistration,
};
use crate::controller::image::deleted_topics::DeletedTopics;
use crate::controller::image::{ClusterImage, TopicImage};

/// A disk that a node has, or has had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Disk {
    /// The node.
    pub(crate) node: NodeId,
    /// The incarnation of its last registration.
    pub(crate) incarnation: Incarnation,
    /// The process that registered; 0 if unknown.
    pub(crate) process: u64,
}

/// What a node says of itself from level 2 on, besides its [`BrokerRegistration`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDetails {
    /// Host and port for other nodes.
    pub peer: Option<(String, u16)>,
    /// Where clients connect.
    pub listeners: Vec<ClientListener>,
    /// The release that it runs.
    pub release: String,
    /// The feature levels that it supports.
    pub(crate) can: SupportedLevels,
}

impl ClusterImage {
    /// Registers a node by the command of level 2.
    pub(crate) fn register_node(&mut self, registration: NodeRegistration) -> CommandResult {
        let NodeRegistration { node, disk, incarnation, process, peer, listeners, rack, release, can } =
            registration;
        if let Some((feature, level)) = can.unsupported(&self.levels) {
            return Err(not_supported(feature, level, node));
        }
        let (host, port) =
            listeners.first().map_or_else(Default::default, |one| (one.host.clone(), one.port));
        let known = self.disks.get(&disk).filter(|known| known.incarnation == incarnation);
        if known.is_some_and(|known| known.process != 0 && known.process != process) {
            return Err(CommandError::RestoredCopy { node, incarnation });
        }
        if let Some(name) = self.missing_listener(node, &listeners) {
            let reason = format!("all other nodes have a listener {name}: give it the same listeners");
            return Err(CommandError::JoinRefused { node, reason });
        }
        self.register(BrokerRegistration { node, replica: disk, incarnation, host, port, rack })?;
        if let Some(known) = self.disks.get_mut(&disk) {
            known.process = process;
        }
        self.details.insert(node, NodeDetails { peer, listeners, release, can });
        Ok(CommandOutcome::Done)
    }

    /// A listener that all nodes have, and a new one lacks. Its clients could not reach the partitions there.
    fn missing_listener(&self, node: NodeId, own: &[ClientListener]) -> Option<&str> {
        if self.levels.helix() < Level::MOVES || self.brokers.contains_key(&node) {
            return None;
        }
        // Single open listeners need not have the same name.
        let is_plain = |all: &[ClientListener]| matches!(all, [only] if only.protocol == "PLAINTEXT");
        let has =
            |all: &[ClientListener], name: &str| all.iter().any(|one| one.name.eq_ignore_ascii_case(name));
        let first =
            self.details.values().next().filter(|first| !is_plain(&first.listeners) || !is_plain(own))?;
        let mut names = first.listeners.iter().map(|listener| listener.name.as_str());
        names.find(|name| !has(own, name) && self.details.values().all(|other| has(&other.listeners, name)))
    }

    /// Registers a node. If it has another disk than before, that one takes the place of the old one.
    pub(crate) fn register(&mut self, registration: BrokerRegistration) -> CommandResult {
        let (node, replica, incarnation) =
            (registration.node, registration.replica, registration.incarnation);
        if self.retired.contains(&replica) {
            return Err(CommandError::DiskRetired { node, replica });
        }
        if self.nodes.removed.contains_key(&replica) {
            let reason =
                "it has left the cluster with this data directory: start it with an empty one".to_owned();
            return Err(CommandError::JoinRefused { node, reason });
        }
        let current = self.brokers.get(&node);
        let known = match self.disks.get(&replica) {
            Some(disk) => Some(disk.incarnation),
            None => current.filter(|current| current.replica == replica).map(|current| current.incarnation),
        };
        if let Some(known) = known.filter(|known| *known > incarnation) {
            return Err(CommandError::StaleIncarnation { node, known, got: incarnation });
        }
        if let Some(old) = current.map(|current| current.replica).filter(|old| *old != replica) {
            self.replace_disk(old, replica);
        }
        if self.levels.helix() >= Level::SECOND {
            self.disks.insert(replica, Disk { node, incarnation, process: 0 });
        }
        self.details.remove(&node);
        if self.brokers.insert(node, registration).is_none() && self.levels.helix() >= Level::MOVES {
            self.nodes.changing.insert(node, NodeState::Joining);
        }
        Ok(CommandOutcome::Done)
    }

    /// Puts a node's disk in the place of the one that it had before, everywhere.
    ///
    /// At level 1 the old one is refused for good, because an outdated copy of it could not be recognised.
    /// Later images keep its incarnation, so it may return.
    fn replace_disk(&mut self, old: ReplicaId, new: ReplicaId) {
        if self.levels.helix() < Level::SECOND || planted("retired-at-once") {
            self.retired.insert(old);
        }
        for voter in self.voters.iter_mut().filter(|voter| **voter == old) {
            *voter = new;
        }
        if !self.moves.is_empty() {
            self.moves.replace_disk(old, new);
        }
        let places = |topic: &TopicImage| topic.partitions.iter().any(|one| one.has_replica(old));
        let moved: Vec<_> = self.topics.iter().filter(|topic| places(topic)).cloned().collect();
        for mut topic in moved {
            let partitions = &mut Arc::make_mut(&mut topic).partitions;
            let places = partitions.iter_mut().flat_map(|one| &mut one.replicas);
            for place in places.filter(|place| place.replica == old) {
                place.replica = new;
            }
            self.topics.insert(topic);
        }
    }

    /// A node whose current disk is not among these voters of the metadata group, if one of them is not
    /// current.
    fn without_vote(&self, voters: &[ReplicaId]) -> Option<NodeId> {
        let is_current = |voter: &ReplicaId| self.broker_of_replica(*voter).is_some();
        let has_no_vote = |broker: &&BrokerRegistration| !voters.contains(&broker.replica);
        let outdated = !voters.iter().all(is_current);
        outdated.then(|| self.brokers.values().find(has_no_vote).map_or(NodeId(-1), |broker| broker.node))
    }

    /// Raises feature levels.
    pub(crate) fn set_levels(&mut self, change: LevelChange) -> CommandResult {
        for (feature, level) in change.levels.iter() {
            if let Some(in_force) = self.levels.get(feature).filter(|in_force| *in_force > level) {
                let feature = feature.to_owned();
                return Err(CommandError::LevelLowered { feature, level, in_force });
            }
        }
        let raised = self.levels.raised_to(&change.levels);
        if raised.helix() == Level::FIRST {
            // The first level stores no levels.
            return Err(CommandError::AboveLevel { needed: Level::SECOND, in_force: Level::FIRST });
        }
        for (node, details) in &self.details {
            if let Some((feature, level)) = details.can.unsupported(&raised) {
                return Err(not_supported(feature, level, *node));
            }
        }
        let begins = self.levels.helix() == Level::FIRST;
        if begins && let Some(node) = self.without_vote(&change.voters) {
            let feature = HELIX_VERSION.to_owned();
            let reason = "has got another disk meanwhile: try again".to_owned();
            return Err(CommandError::LevelNotSupported { feature, level: raised.helix(), node, reason });
        }
        if self.levels.helix() < Level::DELETED_TOPICS && raised.helix() >= Level::DELETED_TOPICS {
            self.deleted = DeletedTopics::beginning_at(self.next_group).into();
        }
        self.levels = raised;
        self.enforce_ranges();
        if begins {
            let disk = |broker: &BrokerRegistration| {
                (broker.replica, Disk { node: broker.node, incarnation: broker.incarnation, process: 0 })
            };
            self.disks = self.brokers.values().map(disk).collect_map();
            self.voters = change.voters;
            self.epochs_from_zero = Some(GroupId(self.next_group));
        }
        Ok(CommandOutcome::Done)
    }

    pub(crate) fn enforce_ranges(&mut self) {
        if self.levels.helix() >= Level::RESTRICTIONS {
            self.access.enforce_ranges();
        }
    }
}

/// The error for a node that does not support a level.
pub(crate) fn not_supported(feature: &str, level: Level, node: NodeId) -> CommandError {
    let reason = "does not support it: upgrade this node".to_owned();
    CommandError::LevelNotSupported { feature: feature.to_owned(), level, node, reason }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::controller::commands::BaseCommand;

    pub(in crate::controller) fn node(node: i32, disk: u64, incarnation: u64, newest: Level) -> BaseCommand {
        let listener = ClientListener {
            name: "PLAINTEXT".into(),
            protocol: "PLAINTEXT".into(),
            host: format!("h{disk}"),
            port: 9092,
        };
        BaseCommand::RegisterNode(NodeRegistration {
            node: NodeId(node),
            disk: ReplicaId(disk),
            incarnation: Incarnation(incarnation),
            process: incarnation,
            peer: None,
            listeners: vec![listener],
            rack: None,
            release: "1".into(),
            can: SupportedLevels::up_to(newest),
        })
    }

    fn raise_to(level: u16, voters: &[u64]) -> BaseCommand {
        let levels = [(HELIX_VERSION, Level(level))].into_iter().collect();
        let voters = voters.iter().copied().map(ReplicaId).collect();
        BaseCommand::SetLevels(LevelChange { levels, voters })
    }

    /// Three nodes at level 2, with a topic.
    fn cluster() -> ClusterImage {
        let mut image = ClusterImage::empty();
        for number in 1..=3 {
            image.apply(node(number, number as u64 * 100, 1, Level::SECOND)).unwrap();
        }
        image.apply(raise_to(2, &[100, 200, 300])).unwrap();
        image.apply(crate::controller::image::tests::topic("a", 3, 3)).unwrap();
        image
    }

    fn disks_of_topic(image: &ClusterImage) -> Vec<Vec<u64>> {
        let sorted = |partition: &crate::controller::image::PartitionImage| {
            let mut disks: Vec<u64> = partition.replicas.iter().map(|place| place.replica.0).collect();
            disks.sort_unstable();
            disks
        };
        image.topic_named("a").unwrap().partitions.iter().map(sorted).collect()
    }

    #[test]
    fn a_disk_that_comes_back_takes_its_place_again() {
        let mut image = cluster();
        image.apply(node(3, 301, 1, Level::SECOND)).unwrap();
        assert_eq!(disks_of_topic(&image), vec![vec![100, 200, 301]; 3]);
        assert_eq!(image.voters(), [100, 200, 301].map(ReplicaId));
        image.apply(node(3, 300, 2, Level::SECOND)).unwrap();
        assert_eq!(disks_of_topic(&image), vec![vec![100, 200, 300]; 3]);
        assert_eq!(image.voters(), [100, 200, 300].map(ReplicaId));
    }

    #[test]
    fn an_old_copy_of_a_replaced_disk_is_refused() {
        let mut image = cluster();
        image.apply(node(3, 300, 7, Level::SECOND)).unwrap();
        image.apply(node(3, 301, 1, Level::SECOND)).unwrap();
        let before = image.clone();
        let refused = image.apply(node(3, 300, 6, Level::SECOND)).unwrap_err();
        assert!(matches!(refused, CommandError::StaleIncarnation { .. }), "{refused}");
        assert_eq!(image, before);
    }

    #[test]
    fn a_second_process_with_the_same_start_number_is_refused() {
        let mut image = cluster();
        image.apply(node(3, 300, 7, Level::SECOND)).unwrap();
        image.apply(node(3, 300, 7, Level::SECOND)).expect("the same process, again");
        let BaseCommand::RegisterNode(copy) = node(3, 300, 7, Level::SECOND) else { unreachable!() };
        let refused = image.apply(BaseCommand::RegisterNode(NodeRegistration { process: 99, ..copy }));
        assert!(matches!(refused, Err(CommandError::RestoredCopy { .. })), "{refused:?}");
    }

    #[test]
    fn a_disk_that_was_replaced_meanwhile_gets_no_vote() {
        let mut image = ClusterImage::empty();
        image.apply(node(1, 101, 1, Level::SECOND)).unwrap();
        let refused = image.apply(raise_to(2, &[100])).unwrap_err().to_string();
        assert!(refused.contains("node 1 has got another disk"), "{refused}");
        image.apply(raise_to(2, &[101])).unwrap();
    }

    #[test]
    fn levels_are_raised_once_all_nodes_support_them_and_never_lowered() {
        let mut image = cluster();
        image.apply(node(2, 200, 2, Level(3))).unwrap();
        let refused = image.apply(raise_to(3, &[])).unwrap_err().to_string();
        assert!(refused.contains("node 1 does not support it"), "{refused}");
        image.apply(node(1, 100, 2, Level(3))).unwrap();
        image.apply(node(3, 300, 2, Level(4))).unwrap();
        image.apply(raise_to(3, &[])).unwrap();
        assert_eq!(image.levels().helix(), Level(3));
        assert_eq!(image.voters(), [100, 200, 300].map(ReplicaId), "only the first change sets them");
        assert!(matches!(image.apply(raise_to(2, &[])), Err(CommandError::LevelLowered { .. })));
        let refused = image.apply(node(1, 100, 3, Level::SECOND)).unwrap_err().to_string();
        assert!(
            refused.contains("helix.version can't be raised to 3") && refused.contains("node 1"),
            "{refused}"
        );
    }

    #[test]
    fn leader_epochs_of_later_groups_begin_at_zero() {
        let mut image = ClusterImage::empty();
        image.apply(node(1, 100, 1, Level::SECOND)).unwrap();
        image.apply(crate::controller::image::tests::topic("old", 1, 1)).unwrap();
        image.apply(raise_to(2, &[100])).unwrap();
        image.apply(crate::controller::image::tests::topic("new", 1, 1)).unwrap();
        let numbering = |name| image.epoch_numbering(image.topic_named(name).unwrap().partitions[0].group);
        assert_eq!(["old", "new"].map(|name| numbering(name).epoch_of(helix_raft::Term(1))), [1, 0]);
    }
}
