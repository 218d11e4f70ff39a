//! Moves partitions and drains nodes, and reports how far that is.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use helix_raft::{GroupId, ReplicaId};
use tokio::time::Instant;

use super::Broker;
use super::controller::SubmitError;
use super::load::{Detail, NodeLoad};
use crate::controller::commands::{BrokerRegistration, CommandOutcome, MetadataCommand};
use crate::controller::image::ClusterImage;
use crate::controller::levels;
use crate::controller::moves::{Move, Reason, Reassignment, ReplicaAssignment};
use crate::controller::node_states::NodeState;
use crate::ids::NodeId;
use crate::ops::move_report::{MoveLine, MoveReport, NodeReport};
use crate::shard::stage::{Changing, Stage};

/// The most partitions in one command.
pub(crate) const PARTITIONS_PER_COMMAND: usize = 2000;
/// How long a node may take to report its load.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The most moves that a report names.
const MAX_LINES: usize = 1000;

impl Broker {
    /// The number of nodes that stay in the cluster, with founders that have not registered yet.
    pub(crate) fn cluster_size(&self) -> usize {
        levels::cluster_size(&self.parts.founded, &self.image())
    }

    /// Gives partitions new targets. Returns the outcomes in order.
    pub(crate) async fn reassign(
        &self,
        reason: Reason,
        wanted: Vec<Reassignment>,
        deadline: Instant,
    ) -> Vec<Result<(), SubmitError>> {
        let mut outcomes = Vec::with_capacity(wanted.len());
        for part in wanted.chunks(PARTITIONS_PER_COMMAND) {
            let (first, command) =
                (outcomes.len(), MetadataCommand::Move { reason, partitions: part.to_vec() });
            let outcome = self.controller().submit_until(command, deadline).await;
            outcomes.resize(first + part.len(), outcome.as_ref().map(drop).map_err(Clone::clone));
            if let Ok(CommandOutcome::Reassigned { refused }) = outcome {
                for (place, error) in refused {
                    outcomes
                        .get_mut(first + place as usize)
                        .into_iter()
                        .for_each(|it| *it = Err(error.clone().into()));
                }
            }
        }
        outcomes
    }

    /// The loads of the nodes that respond.
    pub(crate) async fn loads(&self, image: &ClusterImage, detail: Detail) -> BTreeMap<NodeId, NodeLoad> {
        let (requests, until) = (&self.parts.leader_requests, Instant::now() + LOAD_TIMEOUT);
        let alive = image.brokers().map(|broker| broker.node).filter(|node| self.is_alive(*node));
        let ask = async |node: NodeId| Some((node, requests.load(node, detail, until).await?));
        join_all(alive.map(ask).collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    /// Asks all nodes how far they are.
    pub(crate) async fn move_report(&self) -> MoveReport {
        let image = self.image();
        let loads = self.loads(&image, Detail::Moves).await;
        let changing: BTreeMap<GroupId, &Changing> =
            loads.values().flat_map(|load| &load.changing).map(|one| (one.group, one)).collect();
        let is_led = |group| self.leader_node(group).is_some_and(|leader| loads.contains_key(&leader));
        let line = |(group, one): (GroupId, &Move)| {
            line(&image, one, is_led(group), changing.get(&group).copied(), &loads)
        };
        let mut moves: Vec<MoveLine> = image.moves().iter().filter_map(line).collect();
        moves.sort_by_key(|line| (!line.is_stuck, line.waits_for == QUEUED));
        moves.truncate(MAX_LINES);
        let is_known = image.moves().iter().all(|(group, _)| is_led(group));
        let is_stuck = moves.first().is_some_and(|line| line.is_stuck);
        let seconds = |load: &NodeLoad| load.bytes_left.checked_div(load.bytes_per_s);
        let seconds: Option<Vec<u64>> =
            loads.values().filter(|load| load.bytes_left > 0).map(seconds).collect();
        MoveReport {
            nodes: self.node_reports(&image, &loads),
            moving: image.moves().iter().len(),
            moves,
            bytes_left: is_known.then(|| loads.values().map(|load| load.bytes_left).sum()),
            seconds_left: seconds.filter(|_| !is_stuck).map(|all| all.into_iter().max().unwrap_or(0)),
        }
    }

    fn node_reports(&self, image: &ClusterImage, loads: &BTreeMap<NodeId, NodeLoad>) -> Vec<NodeReport> {
        let mut leaders: BTreeMap<NodeId, usize> = BTreeMap::new();
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        for leader in partitions.filter_map(|partition| self.running_leader(partition.group)) {
            *leaders.entry(leader).or_default() += 1;
        }
        let report = |&BrokerRegistration { node, ref rack, .. }: &BrokerRegistration| NodeReport {
            node: node.get(),
            state: match image.node_state(node) {
                NodeState::Joining => "joining",
                NodeState::Draining => "draining",
                NodeState::Active | NodeState::Gone => "active",
            }
            .to_owned(),
            rack: rack.clone(),
            votes: image.is_voter(node),
            replicas: image.held_by(node),
            leaders: leaders.get(&node).copied().unwrap_or(0),
            bytes: loads.get(&node).map(|load| load.bytes),
            waits_for: node_waits_for(image, node, loads),
        };
        image.brokers().map(report).collect()
    }
}

const QUEUED: &str = "its turn";

fn node_waits_for(image: &ClusterImage, node: NodeId, loads: &BTreeMap<NodeId, NodeLoad>) -> Option<String> {
    let silent = names(image.staying_nodes().filter(|other| *other != node && !loads.contains_key(other)));
    let needs = match (image.node_state(node), image.load_of(node).replicas) {
        (NodeState::Joining, _) if !silent.is_empty() => {
            return Some(format!("node {silent}, which does not respond: start or drain it"));
        }
        (NodeState::Draining, 0) if image.is_voter(node) => {
            "another node to take its vote on the metadata".to_owned()
        }
        (NodeState::Draining, count @ 1..) => format!("other nodes to take {count} replica(s)"),
        _ => return None,
    };
    Some(if silent.is_empty() { needs } else { format!("{needs}; node {silent} does not respond") })
}

fn names(nodes: impl Iterator<Item = NodeId>) -> String {
    nodes.map(|node| node.to_string()).collect::<Vec<_>>().join(", ")
}

fn line(
    image: &ClusterImage,
    one: &Move,
    is_led: bool,
    changing: Option<&Changing>,
    loads: &BTreeMap<NodeId, NodeLoad>,
) -> Option<MoveLine> {
    let (topic, partition) = image.moving(one)?;
    let on =
        |disks: &[ReplicaId]| names(disks.iter().filter_map(|it| Some(image.broker_of_replica(*it)?.node)));
    let responds =
        |disk| image.broker_of_replica(disk).is_some_and(|broker| loads.contains_key(&broker.node));
    let (waits_for, is_stuck) = match changing.map(|changing| &changing.stage) {
        _ if !is_led => {
            let silent =
                names(image.holders(partition).map(|it| it.node).filter(|it| !loads.contains_key(it)));
            match silent.is_empty() {
                true => ("a leader: if that lasts, see `helix-server recover`".to_owned(), true),
                false => (format!("a leader: start node {silent}, or see `helix-server recover`"), true),
            }
        }
        Some(Stage::NoRoom(disk)) if responds(*disk) => {
            let room_bytes = loads[&image.broker_of_replica(*disk)?.node].room_bytes;
            let is_full = changing.is_some_and(|it| room_bytes <= it.bytes_left);
            if is_full {
                (format!("free space on node {}", on(&[*disk])), true)
            } else {
                (QUEUED.to_owned(), false)
            }
        }
        Some(Stage::NoRoom(disk)) => (format!("node {}, which does not respond", on(&[*disk])), true),
        Some(Stage::Silent(disks)) => (format!("node {}, which does not respond", on(disks)), true),
        Some(Stage::Copying(disks)) if !disks.is_empty() => {
            (format!("the copy on node {}", on(disks)), false)
        }
        Some(Stage::Unconfirmed | Stage::Arrived(_)) => ("the cluster's metadata".to_owned(), false),
        Some(Stage::Copying(_) | Stage::Switching) => ("the change of its voters".to_owned(), false),
        Some(Stage::Queued) | None => (QUEUED.to_owned(), false),
    };
    let ids = |places: &[ReplicaAssignment]| places.iter().map(|place| place.node.get()).collect();
    Some(MoveLine {
        topic: topic.name.clone(),
        partition: one.partition,
        from: ids(&one.before),
        to: ids(&partition.replicas),
        bytes_left: changing.filter(|_| is_led).map(|changing| changing.bytes_left),
        waits_for,
        is_stuck,
    })
}
