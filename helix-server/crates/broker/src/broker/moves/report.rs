//! Reports how far moves, drains and healing are, and what they wait for.

use std::collections::{BTreeSet, HashMap};

use helix_platform::config::topic::TopicConfig;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::{MoveLine, MoveReport, NodeReport};
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_raft::{GroupId, ReplicaId};
use helix_replication::controller::commands::BrokerRegistration;
use helix_replication::controller::image::internal_topics::is_coordinated;
use helix_replication::controller::image::{ClusterImage, PartitionImage};
use helix_replication::controller::moves::{Move, Reason, ReplicaAssignment, healing};
use helix_replication::controller::nodes::states::NodeState;
use helix_replication::shard::moves::stage::{Changing, Stage};

use super::load::{Detail, Loads, NodeLoad, allot};
use crate::broker::Broker;

/// The most moves that a report names.
pub(super) const MAX_LINES: usize = 1000;
pub(super) const QUEUED: &str = "its turn";

/// What the nodes have said.
struct Reporter<'a> {
    broker: &'a Broker,
    image: &'a ClusterImage,
    loads: &'a Loads,
    changing: HashMap<GroupId, &'a Changing>,
    /// The new replicas that lack room.
    unfit: BTreeSet<(GroupId, ReplicaId)>,
}

impl Broker {
    /// Asks all nodes how far they are.
    pub async fn move_report(&self) -> MoveReport {
        let image = &*self.image();
        let loads = &self.loads(image, Detail::Moves).await;
        let changing = loads.values().flat_map(|it| &it.load.changing).map(|one| (one.group, one)).collect();
        let unfit = allot(image, loads).copies.into_iter().filter(|copy| copy.fits == Some(false));
        let unfit = unfit.map(|copy| (copy.group, copy.place.replica)).collect_set();
        Reporter { broker: self, image, loads, changing, unfit }.report()
    }
}

pub(crate) fn names(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| node.to_string()).collect::<Vec<_>>().join(", ")
}

impl Reporter<'_> {
    fn report(&self) -> MoveReport {
        let (all, loads) = (self.image.moves(), || self.loads.values().map(|it| &it.load));
        let mut moves: Vec<MoveLine> = all.iter().filter_map(|(group, one)| self.line(group, one)).collect();
        moves.order_by_key(|line| (!line.is_stuck, line.waits_for == QUEUED));
        moves.truncate(MAX_LINES);
        let is_known = all.iter().all(|(group, _)| self.is_led(group));
        let is_stuck = moves.first().is_some_and(|line| line.is_stuck);
        let seconds = |load: &NodeLoad| load.bytes_left.checked_div(load.bytes_per_s);
        let seconds: Option<Vec<u64>> = loads().filter(|load| load.bytes_left > 0).map(seconds).collect();
        MoveReport {
            nodes: self.nodes(),
            moving: all.iter().len(),
            moves,
            bytes_left: is_known.then(|| loads().map(|load| load.bytes_left).sum()),
            seconds_left: seconds.filter(|_| !is_stuck).map(|all| all.into_iter().max().unwrap_or(0)),
        }
    }

    fn is_led(&self, group: GroupId) -> bool {
        self.broker.leader_node(group).is_some_and(|leader| self.loads.contains_key(&leader))
    }

    /// Names those of these nodes that don't respond, if there are any.
    fn silent(&self, nodes: impl Iterator<Item = NodeId>) -> Option<String> {
        Some(names(nodes.filter(|node| !self.loads.contains_key(node)))).filter(|names| !names.is_empty())
    }

    fn nodes(&self) -> Vec<NodeReport> {
        let (image, mut leaders) = (self.image, HashMap::<NodeId, usize>::new());
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        for leader in partitions.filter_map(|partition| self.broker.running_leader(partition.group)) {
            *leaders.entry(leader).or_default() += 1;
        }
        let report = |&BrokerRegistration { node, ref rack, .. }: &BrokerRegistration| NodeReport {
            node: node.get(),
            state: match image.node_state(node) {
                NodeState::Joining => "joining",
                NodeState::Draining => "draining",
                // It is about to get its share again.
                _ if image.is_dead(node) && self.loads.contains_key(&node) => "joining",
                _ if image.is_dead(node) && image.held_by(node) > image.load_of(node).replicas => "healing",
                NodeState::Active | NodeState::Gone => "active",
            }
            .to_owned(),
            rack: rack.clone(),
            votes: image.is_voter(node),
            replicas: image.held_by(node),
            leaders: leaders.get(&node).copied().unwrap_or(0),
            bytes: self.loads.get(&node).map(|it| it.load.bytes),
            waits_for: self.node_waits_for(node),
        };
        image.brokers().map(report).collect()
    }

    fn node_waits_for(&self, node: NodeId) -> Option<String> {
        let others = || self.image.staying_nodes().filter(|other| *other != node);
        let needs = match (self.image.node_state(node), self.image.load_of(node).replicas) {
            (NodeState::Draining, 0) if self.image.is_voter(node) => {
                "another node to take its vote on the metadata".to_owned()
            }
            (NodeState::Draining, 0) => return None,
            (NodeState::Draining, count) => format!("other nodes to take {count} replica(s)"),
            (NodeState::Joining, _) if self.loads.contains_key(&node) => {
                let silent = self.silent(others().filter(|other| !self.image.is_dead(*other)))?;
                return Some(format!("node {silent}, which does not respond: start or drain it"));
            }
            (_, count) if self.broker.is_running(node) => {
                return Some(format!("its disk or `node drain {node}`; {}", self.healing(node, count)?));
            }
            (_, count) => {
                return Some(format!("its start or `node drain {node}`; {}", self.healing(node, count)?));
            }
        };
        Some(
            self.silent(others()).map_or(needs.clone(), |it| {
                format!("{needs}; node {it} does not respond: start or drain it")
            }),
        )
    }

    /// `None` while the node runs. No plan has replaced `replicas` of its replicas.
    fn healing(&self, node: NodeId, replicas: usize) -> Option<String> {
        let down = Some(self.broker.outages(self.image)).filter(|down| down.contains_key(&node))?;
        Some(match healing::check(self.image, &down, self.broker.config().heal_after(), node) {
            _ if self.image.is_dead(node) && self.image.held_by(node) == 0 => {
                "healing has moved its replicas".to_owned()
            }
            _ if self.image.is_dead(node) && replicas == 0 => "healing is moving its replicas".to_owned(),
            _ if replicas == 0 => "it has nothing to heal".to_owned(),
            Ok(()) => format!(
                "to heal, {replicas} replica(s) need a leader, a replication factor of three (or two with \
                 helix.isr.shrink.enable), and another node that stays below 70 % full"
            ),
            Err(restraint) => restraint.to_string(),
        })
    }

    fn line(&self, group: GroupId, one: &Move) -> Option<MoveLine> {
        let (topic, partition) = self.image.moving(one)?;
        let (waits_for, is_stuck) = match self.damage(one).or_else(|| self.obstacle(partition)) {
            Some(obstacle) => (obstacle, true),
            None => (self.step(group), false),
        };
        let ids = |places: &[ReplicaAssignment]| places.iter().map(|place| place.node.get()).collect();
        Some(MoveLine {
            topic: topic.name.clone(),
            partition: one.partition,
            from: ids(&one.before),
            to: ids(&partition.replicas),
            bytes_left: self.changing.get(&group).filter(|_| self.is_led(group)).map(|it| it.bytes_left),
            waits_for,
            is_stuck,
        })
    }

    fn nodes_of<'a>(&'a self, disks: &'a [ReplicaId]) -> impl Iterator<Item = NodeId> {
        disks.iter().filter_map(|disk| Some(self.image.broker_of_replica(*disk)?.node))
    }

    /// Advises a deletion only if every replica is damaged.
    fn damage(&self, one: &Move) -> Option<String> {
        let (topic, partition) = self.image.moving(one)?;
        let holders = || one.before.iter().map(|place| place.node);
        let reports = holders().filter_map(|node| Some((node, self.loads.get(&node)?)));
        let damaged = reports.map(|(node, report)| Some((*report.damaged.get(&partition.group)?, node)));
        let damaged: Vec<_> = damaged.collect();
        let (end, node) = *damaged.iter().flatten().min()?;
        if damaged.contains(&None) {
            return Some(format!("damaged records on node {node}: no other replica has supplied them yet"));
        }
        let advice = match (self.silent(holders()), end.filter(|_| !is_coordinated(topic))) {
            (Some(silent), _) => format!("start node {silent}, which may have them"),
            (None, None) => {
                "only deleting the topic or replacing the disk gets past them; see Recovery in the manual"
                    .to_owned()
            }
            (None, Some(end)) => {
                let deletes = TopicConfig::resolve(&topic.configs, &self.broker.config()).deletes;
                format!(
                    "to give them up with ALL earlier ones, {}run `helix-server topics delete-records {} --partition {} --before {end}`",
                    if deletes {
                        ""
                    } else {
                        "set retention.ms=-1, retention.bytes=-1 and cleanup.policy=compact,delete, and "
                    },
                    topic.name,
                    one.partition
                )
            }
        };
        Some(format!("damaged records on node {node}: {advice}"))
    }

    fn obstacle(&self, partition: &PartitionImage) -> Option<String> {
        let group = partition.group;
        if !self.is_led(group) {
            return Some(match self.silent(self.image.holders(partition).map(|place| place.node)) {
                Some(silent) => format!(
                    "a leader: start node {silent}; with an empty disk only if its own is lost for good"
                ),
                None => "a leader: if that lasts, `helix-server cluster recover` says why".to_owned(),
            });
        }
        let silent = match &self.changing.get(&group)?.stage {
            Stage::NoRoom(disk) if self.unfit.contains(&(group, *disk)) => {
                let is_by_hand = self.image.moves().of(group)?.reason == Reason::Operator;
                let otherwise = if is_by_hand { "reassign the partition" } else { "add a node" };
                return Some(format!(
                    "free space on node {}: enlarge its disk, or {otherwise}",
                    names(self.nodes_of(&[*disk]))
                ));
            }
            stage if *stage == Stage::UNPROVEN_STORE => {
                return Some("all its nodes to find its history in one store: if that lasts, see `helix-server cluster health`".to_owned());
            }
            Stage::NoRoom(disk) => self.silent(self.nodes_of(&[*disk]))?,
            Stage::Silent(disks) => names(self.nodes_of(disks)),
            _ => return None,
        };
        Some(format!("node {silent}, which does not respond"))
    }

    fn step(&self, group: GroupId) -> String {
        match self.changing.get(&group).map(|changing| &changing.stage) {
            Some(Stage::Copying(disks)) if !disks.is_empty() => {
                format!("the copy on node {}", names(self.nodes_of(disks)))
            }
            Some(Stage::Unconfirmed | Stage::Arrived(_)) => "the cluster's metadata".to_owned(),
            Some(Stage::Copying(_) | Stage::Switching) => "the change of its voters".to_owned(),
            _ => QUEUED.to_owned(),
        }
    }
}
