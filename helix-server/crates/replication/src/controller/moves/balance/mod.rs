//! Decides which replicas move when nodes join or leave, or a topic changes its number of replicas. Pure.
//!
//! Racks come first. Then each topic is spread, because traffic is by topic, and then bytes and counts.

use std::cmp::Reverse;
use std::collections::HashMap;

use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::ids::NodeId;
use helix_platform::ordered::OrderBy;

use super::room::Room;

/// Nodes are even while none is further from the mean than this share.
const TOLERANCE: f64 = 0.1;
/// Fewer bytes on a node are not worth a move.
const LEAST_MEAN_BYTES: f64 = (1 << 20) as f64;
/// A plan must leave at most this share of the unevenness. So partitions that grow don't keep it going.
const MOST_LEFT: f64 = 0.8;
/// Each pass moves at most one replica of a partition.
const MAX_PASSES: usize = 10;

/// A node of the cluster.
#[derive(Debug, Clone)]
pub struct Node {
    pub id: NodeId,
    pub rack: Option<String>,
    pub is_draining: bool,
    /// `None` if it does not respond.
    pub room: Option<Room>,
}

/// A partition with its target.
#[derive(Debug, Clone)]
pub struct Partition {
    /// The same for the partitions of a topic.
    pub topic: usize,
    pub replicas: Vec<NodeId>,
    /// The number of replicas that it should have.
    pub wanted: usize,
    /// The higher number that it returns to, once nodes have room for it.
    pub regained: Option<usize>,
    pub bytes: u64,
    /// The balancer leaves it alone.
    pub is_fixed: bool,
    pub is_healing: bool,
    pub leader_racks: LeaderRacks,
}

/// Which nodes may take the place of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wish {
    AnyNode,
    /// One in a better rack, or one of these if it is emptier.
    Better(Vec<NodeId>),
}

/// What a node holds, of all topics or of one.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    bytes: f64,
    replicas: f64,
    leaders: f64,
}

/// The nodes and partitions of a cluster while a plan is made. Nodes are known by their place in `nodes`.
#[derive(Debug, Clone)]
pub struct Balancer<'a> {
    nodes: &'a [Node],
    partitions: &'a [Partition],
    /// For each partition.
    replicas: Vec<Vec<usize>>,
    /// For each partition, the rack in which it needs a replica for its leader.
    homes: Vec<Option<&'a str>>,
    loads: Vec<Load>,
    /// By topic and node.
    of_topics: Vec<Load>,
    /// The bytes that the plan brings to each node, less those that it takes away.
    added_bytes: Vec<i64>,
    /// Over the nodes that take replicas.
    mean: Load,
}

impl<'a> Balancer<'a> {
    /// `nodes` must have the nodes of all replicas.
    pub fn new(nodes: &'a [Node], partitions: &'a [Partition]) -> Self {
        let places: HashMap<NodeId, usize> = nodes.iter().map(|node| node.id).zip(0..).collect();
        let topics = partitions.iter().map(|one| one.topic + 1).max().unwrap_or(0);
        let racks = || nodes.iter().filter(|node| !node.is_draining).map(|node| node.rack.as_deref());
        let mut balancer = Self {
            nodes,
            partitions,
            replicas: vec![Vec::new(); partitions.len()],
            homes: partitions.iter().map(|one| one.leader_racks.home(racks())).collect(),
            loads: vec![Load::default(); nodes.len()],
            of_topics: vec![Load::default(); topics * nodes.len()],
            added_bytes: vec![0; nodes.len()],
            mean: Load::default(),
        };
        for (partition, one) in partitions.iter().enumerate() {
            balancer
                .set(partition, one.replicas.iter().filter_map(|node| places.get(node)).copied().collect());
        }
        balancer.added_bytes.fill(0);
        let count = balancer.takers().count().max(1) as f64;
        let mean =
            |of: fn(&Load) -> f64| balancer.takers().map(|n| of(&balancer.loads[n])).sum::<f64>() / count;
        balancer.mean = Load {
            bytes: mean(|load| load.bytes),
            replicas: mean(|load| load.replicas),
            leaders: mean(|load| load.leaders),
        };
        balancer
    }

    /// Replaces the replicas on draining nodes, and gives each partition its wanted number. A partition for
    /// which too few nodes respond stays as it is. Returns the new targets, by the places of their partitions.
    pub fn resize(mut self) -> Vec<(usize, Vec<NodeId>)> {
        for partition in self.largest_first() {
            if let Some(replicas) = self.resized(partition, self.partitions[partition].wanted) {
                self.set(partition, replicas);
            }
        }
        self.plan()
    }

    /// Adds the replicas that partitions regain, as far as nodes have room for them.
    pub fn regain(mut self) -> Vec<(usize, Vec<NodeId>)> {
        for partition in self.largest_first() {
            let grown = self.partitions[partition].regained.and_then(|it| self.resized(partition, it));
            let fits =
                |node: &usize| self.replicas[partition].contains(node) || self.has_room(*node, partition);
            if let Some(replicas) = grown.filter(|it| it.iter().all(fits)) {
                self.set(partition, replicas);
            }
        }
        self.plan()
    }

    /// Replaces these replicas, each known by its partition and node, where another node has room.
    pub fn replace(mut self, wishes: &[(usize, NodeId, Wish)]) -> Vec<(usize, Vec<NodeId>)> {
        for &(partition, node, ref wish) in wishes {
            let is_wished = |&step: &(usize, usize)| match (wish, self.rack_gain(partition, step)) {
                (Wish::AnyNode, _) | (_, 1..) => true,
                (Wish::Better(new), 0) => {
                    new.contains(&self.nodes[step.1].id) && self.gain(partition, step) > 1e-12
                }
                _ => false,
            };
            let steps =
                self.steps(partition).filter(|(from, _)| self.nodes[*from].id == node).filter(is_wished);
            let best = steps
                .min_by_key(|step| (-self.rack_gain(partition, *step), self.fullness(partition, step.1)));
            if let Some(replicas) = self.best(partition, best.into_iter()) {
                self.set(partition, replicas);
            }
        }
        self.plan()
    }

    /// Evens out the nodes that respond.
    pub fn spread(mut self) -> Vec<(usize, Vec<NodeId>)> {
        let mut movable = self.largest_first();
        movable.retain(|&partition| {
            !self.partitions[partition].is_fixed && self.replicas[partition].iter().all(|n| self.takes(*n))
        });
        self.improve(&movable, Self::in_better_racks);
        if self.is_uneven(|load| load.bytes, TOLERANCE * LEAST_MEAN_BYTES)
            || self.is_uneven(|load| load.replicas, 0.5)
        {
            let mut moved = self.clone();
            moved.improve(&movable, |plan, partition| plan.on_emptier_node(partition, true));
            moved.improve(&movable, |plan, partition| plan.on_emptier_node(partition, false));
            if moved.unevenness() <= MOST_LEFT * self.unevenness() {
                self = moved;
            }
        }
        self.improve(&movable, Self::with_leader_first);
        if self.is_uneven(|load| load.leaders, 0.5) {
            self.improve(&movable, |plan, partition| plan.with_other_leader(partition, true));
            self.improve(&movable, |plan, partition| plan.with_other_leader(partition, false));
        }
        self.plan()
    }

    fn plan(&self) -> Vec<(usize, Vec<NodeId>)> {
        let ids = |replicas: &Vec<usize>| replicas.iter().map(|node| self.nodes[*node].id).collect();
        let targets = self.replicas.iter().map(ids).enumerate();
        targets.filter(|(partition, target)| self.partitions[*partition].replicas != *target).collect()
    }

    fn largest_first(&self) -> Vec<usize> {
        let mut all: Vec<usize> = (0..self.partitions.len()).collect();
        all.order_by_key(|partition| Reverse(self.partitions[*partition].bytes));
        all
    }

    fn takes(&self, node: usize) -> bool {
        self.nodes[node].room.is_some() && !self.nodes[node].is_draining
    }

    fn takers(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.takes(*node))
    }

    fn has_room(&self, node: usize, partition: usize) -> bool {
        let needed = self.partitions[partition].bytes.saturating_add_signed(self.added_bytes[node].max(0));
        self.nodes[node].room.is_some_and(|room| room.takes(needed, self.partitions[partition].is_healing))
    }

    fn of_topic(&self, partition: usize, node: usize) -> Load {
        self.of_topics[self.partitions[partition].topic * self.nodes.len() + node]
    }

    /// How many of the other replicas are in the rack of `node`.
    fn in_rack(&self, node: usize, replicas: &[usize], except: usize) -> usize {
        let others = replicas.iter().filter(|other| **other != except);
        others.filter(|other| self.nodes[**other].rack == self.nodes[node].rack).count()
    }

    /// Whether `node` is in the rack of the leaders, and none of the other replicas is.
    fn is_needed(&self, partition: usize, node: usize, replicas: &[usize], except: usize) -> bool {
        self.homes[partition].is_some_and(|home| self.nodes[node].rack.as_deref() == Some(home))
            && self.in_rack(node, replicas, except) == 0
    }

    fn rank(&self, partition: usize, node: usize) -> usize {
        self.partitions[partition].leader_racks.rank(self.nodes[node].rack.as_deref())
    }

    /// The place of the replica that leads while all are healthy.
    fn leader(&self, partition: usize, replicas: &[usize]) -> usize {
        (0..replicas.len()).min_by_key(|place| self.rank(partition, replicas[*place])).unwrap_or(0)
    }

    fn set(&mut self, partition: usize, replicas: Vec<usize>) {
        let before = std::mem::replace(&mut self.replicas[partition], replicas);
        let Partition { topic, bytes, .. } = self.partitions[partition];
        for (sign, replicas) in [(-1.0, &before), (1.0, &self.replicas[partition])] {
            let leader = self.leader(partition, replicas);
            for (place, &node) in replicas.iter().enumerate() {
                self.added_bytes[node] += sign as i64 * bytes.cast_signed();
                for load in [&mut self.loads[node], &mut self.of_topics[topic * self.nodes.len() + node]] {
                    load.bytes += sign * bytes as f64;
                    load.replicas += sign;
                    load.leaders += if place == leader { sign } else { 0.0 };
                }
            }
        }
    }

    /// Bytes and replicas as shares of their means.
    fn shares(&self, Load { bytes, replicas, .. }: Load) -> [f64; 2] {
        [bytes / self.mean.bytes.max(LEAST_MEAN_BYTES), replicas / self.mean.replicas.max(1.0)]
    }

    /// An order of the nodes for a replica of this partition: the emptiest first.
    fn fullness(&self, partition: usize, node: usize) -> (u64, u64) {
        // The bits of positive numbers have their order.
        let share: f64 = self.shares(self.loads[node]).iter().sum();
        (self.of_topic(partition, node).replicas as u64, share.abs().to_bits())
    }

    fn unevenness(&self) -> f64 {
        let mean = self.shares(self.mean);
        let squares =
            |node: usize| self.shares(self.loads[node]).into_iter().zip(mean).map(|(a, b)| (a - b).powi(2));
        self.takers().flat_map(squares).sum()
    }

    /// Differences up to `least` don't count.
    fn is_uneven(&self, of: fn(&Load) -> f64, least: f64) -> bool {
        let allowed = (TOLERANCE * of(&self.mean)).max(least);
        self.takers().any(|node| (of(&self.loads[node]) - of(&self.mean)).abs() > allowed)
    }

    /// Takes the steps that `step` finds, until it finds none.
    fn improve(&mut self, partitions: &[usize], step: impl Fn(&Self, usize) -> Option<Vec<usize>>) {
        for _ in 0..MAX_PASSES {
            let mut has_changed = false;
            for &partition in partitions {
                if let Some(replicas) = step(self, partition) {
                    self.set(partition, replicas);
                    has_changed = true;
                }
            }
            if !has_changed {
                return;
            }
        }
    }

    fn resized(&self, partition: usize, wanted: usize) -> Option<Vec<usize>> {
        let before = &self.replicas[partition];
        let mut replicas: Vec<usize> =
            before.iter().copied().filter(|n| !self.nodes[*n].is_draining).collect();
        if replicas.len() == before.len() && replicas.len() == wanted {
            return None;
        }
        while replicas.len() > wanted {
            let worst = replicas.iter().copied().max_by_key(|&node| {
                let in_rack = self.in_rack(node, &replicas, node);
                let is_spare = !self.is_needed(partition, node, &replicas, node);
                (!self.takes(node), in_rack, is_spare, node != before[0], self.fullness(partition, node))
            })?;
            replicas.retain(|node| *node != worst);
        }
        while replicas.len() < wanted {
            let best = self.takers().filter(|node| !replicas.contains(node)).min_by_key(|&node| {
                let in_rack = self.in_rack(node, &replicas, node);
                let is_spare = !self.is_needed(partition, node, &replicas, node);
                (!self.has_room(node, partition), in_rack, is_spare, self.fullness(partition, node))
            })?;
            replicas.push(best);
        }
        if replicas.first() != before.first() || self.leader(partition, &replicas) != 0 {
            let leaders = |node: usize| {
                (!self.takes(node), self.rank(partition, node), self.loads[node].leaders as u64)
            };
            let first = (0..replicas.len()).min_by_key(|place| leaders(replicas[*place]))?;
            replicas.swap(0, first);
        }
        Some(replicas)
    }

    /// Each replica of a partition with each node that could take it.
    fn steps(&self, partition: usize) -> impl Iterator<Item = (usize, usize)> {
        let replicas = &self.replicas[partition];
        let free = self.takers().filter(move |to| !replicas.contains(to) && self.has_room(*to, partition));
        free.flat_map(move |to| replicas.iter().map(move |from| (*from, to)))
    }

    /// How many fewer replicas share a rack after a step. The only replica in the rack of the leaders counts
    /// as one more gain or loss. It shares no rack, so the two aims never conflict.
    fn rack_gain(&self, partition: usize, (from, to): (usize, usize)) -> isize {
        let in_rack = |node| self.in_rack(node, &self.replicas[partition], from).cast_signed();
        let needed = |node| isize::from(self.is_needed(partition, node, &self.replicas[partition], from));
        in_rack(from) - in_rack(to) + needed(to) - needed(from)
    }

    /// By how much a step lowers the unevenness.
    fn gain(&self, partition: usize, (from, to): (usize, usize)) -> f64 {
        let moved = Load { bytes: self.partitions[partition].bytes as f64, replicas: 1.0, leaders: 0.0 };
        let [from, to, moved] = [self.loads[from], self.loads[to], moved].map(|load| self.shares(load));
        (0..2).map(|kind| 2.0 * moved[kind] * (from[kind] - to[kind] - moved[kind])).sum()
    }

    fn best(&self, partition: usize, steps: impl Iterator<Item = (usize, usize)>) -> Option<Vec<usize>> {
        let (from, to) =
            steps.max_by(|a, b| self.gain(partition, *a).total_cmp(&self.gain(partition, *b)))?;
        Some(self.replicas[partition].iter().map(|&node| if node == from { to } else { node }).collect())
    }

    fn in_better_racks(&self, partition: usize) -> Option<Vec<usize>> {
        self.best(partition, self.steps(partition).filter(|step| self.rack_gain(partition, *step) > 0))
    }

    /// With `spreads_topic`, only to a node that has fewer replicas of the topic.
    fn on_emptier_node(&self, partition: usize, spreads_topic: bool) -> Option<Vec<usize>> {
        let of_topic = |node| self.of_topic(partition, node).replicas;
        let is_useful = |&(from, to): &(usize, usize)| {
            (!spreads_topic || of_topic(from) > of_topic(to) + 1.0)
                && self.gain(partition, (from, to)) > 1e-12
                && self.rack_gain(partition, (from, to)) >= 0
        };
        self.best(partition, self.steps(partition).filter(is_useful))
    }

    /// Kafka's tools take the first replica for the preferred leader.
    fn with_leader_first(&self, partition: usize) -> Option<Vec<usize>> {
        let leader = self.leader(partition, &self.replicas[partition]);
        (leader != 0).then(|| {
            let mut replicas = self.replicas[partition].clone();
            replicas.swap(0, leader);
            replicas
        })
    }

    fn with_other_leader(&self, partition: usize, spreads_topic: bool) -> Option<Vec<usize>> {
        let mut replicas = self.replicas[partition].clone();
        let leaders =
            |node: usize| (self.loads[node].leaders as u64, self.of_topic(partition, node).leaders as u64);
        let (all, of_topic) = leaders(*replicas.first()?);
        let is_useful = |place: &usize| {
            let (fewer, fewer_of_topic) = leaders(replicas[*place]);
            all > fewer + 1
                && (!spreads_topic || of_topic > fewer_of_topic + 1)
                && self.rank(partition, replicas[*place]) == self.rank(partition, replicas[0])
        };
        let best = (1..replicas.len()).filter(is_useful).min_by_key(|place| leaders(replicas[*place]))?;
        replicas.swap(0, best);
        Some(replicas)
    }
}

#[cfg(test)]
mod tests;
