//! Chooses the brokers of replicas.
//!
//! The node that receives a request chooses the replicas with a [`Placer`] and puts them into the command.
//! Commands without an assignment get one from [`place`] when they are applied. [`place`] must never change:
//! logs hold such commands, and every node has to derive the same replicas from them.

use std::collections::BTreeMap;

use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::ids::NodeId;
use helix_platform::ordered::OrderBy;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::controller::commands::MAX_TOPIC_PARTITIONS;
use crate::controller::image::PartitionImage;
use crate::controller::image::topics::BrokerLoad;

/// A broker that can hold replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Broker id.
    pub node: NodeId,
    /// Its rack. Brokers without a rack count as one rack, as in Kafka.
    pub rack: Option<String>,
    /// Whether it is reachable.
    pub is_alive: bool,
    /// Replicas that it already holds.
    pub load: BrokerLoad,
}

/// Chooses replicas: spreads them over racks first, prefers live brokers next, and balances the load last.
///
/// A placer counts its own placements, so the partitions of one request are spread too.
#[derive(Debug)]
pub struct Placer {
    candidates: Vec<Candidate>,
    /// Brokers that get replicas only if the others are too few.
    pub avoided: Vec<NodeId>,
    /// Breaks ties.
    random: SmallRng,
}

impl Placer {
    /// Creates a placer for these brokers.
    pub fn new(candidates: Vec<Candidate>, seed: u64) -> Self {
        Self { candidates, avoided: Vec::new(), random: SmallRng::seed_from_u64(seed) }
    }

    /// Chooses the replicas of new partitions for a topic with the partitions `existing`. The preferred
    /// leader comes first, in one of `racks` if there are any. `None` if the request is invalid according to
    /// this node's image.
    pub fn place(
        &mut self,
        racks: &LeaderRacks,
        partitions: i32,
        replication_factor: i16,
        existing: &[PartitionImage],
    ) -> Option<Vec<Vec<NodeId>>> {
        let replicas = usize::try_from(replication_factor).ok()?;
        if !(1..=self.candidates.len()).contains(&replicas)
            || !(1..=MAX_TOPIC_PARTITIONS).contains(&partitions)
        {
            return None;
        }
        let mut topic_load = BTreeMap::new();
        let rack_of = |node| self.candidates.iter().find(|one| one.node == node)?.rack.as_deref();
        for partition in existing {
            let mut nodes = partition.target_nodes();
            if let Some(leader) = racks.best(nodes.iter().map(|node| rack_of(*node)).enumerate()) {
                nodes.swap(0, leader);
            }
            note(&mut topic_load, nodes.into_iter());
        }
        let mut placed =
            Vec::from_iter((0..partitions).map(|_| self.place_one(racks, replicas, &mut topic_load)));
        while self.even_out(racks, &mut placed, &mut topic_load) {}
        Some(placed)
    }

    /// Gives followers to brokers that have at least two replicas fewer of the topic. The last leaders often
    /// fall to brokers that have their share already. Returns whether a replica has moved.
    fn even_out(
        &mut self,
        racks: &LeaderRacks,
        placed: &mut [Vec<NodeId>],
        topic_load: &mut BTreeMap<NodeId, BrokerLoad>,
    ) -> bool {
        let mut has_moved = false;
        for nodes in placed {
            for place in 1..nodes.len() {
                let Some(to) = self.substitute(racks, nodes, nodes[place], topic_load) else { continue };
                let from = std::mem::replace(&mut nodes[place], to);
                topic_load.entry(from).or_default().replicas -= 1;
                topic_load.entry(to).or_default().replicas += 1;
                self.candidates
                    .iter_mut()
                    .filter(|one| one.node == from)
                    .for_each(|one| one.load.replicas -= 1);
                self.candidates
                    .iter_mut()
                    .filter(|one| one.node == to)
                    .for_each(|one| one.load.replicas += 1);
                has_moved = true;
            }
        }
        has_moved
    }

    /// A broker that suits a partition as well as `follower`, and has at least two replicas fewer of the topic.
    fn substitute(
        &self,
        racks: &LeaderRacks,
        nodes: &[NodeId],
        follower: NodeId,
        topic_load: &BTreeMap<NodeId, BrokerLoad>,
    ) -> Option<NodeId> {
        let count = |node| topic_load.get(&node).map_or(0, |load| load.replicas);
        let old = self.candidates.iter().find(|one| one.node == follower)?;
        let most = count(follower).checked_sub(2)?;
        let standing = |one: &Candidate| (one.is_alive, self.avoided.contains(&one.node));
        let others_in = |rack: &Option<String>| {
            let in_rack = self.candidates.iter().filter(|one| one.rack == *rack);
            in_rack.filter(|one| one.node != follower && nodes.contains(&one.node)).count()
        };
        let keeps_racks = |new: &Candidate| {
            let home = || racks.home(self.candidates.iter().map(|one| one.rack.as_deref()));
            let leaves_home = || home().is_some_and(|home| old.rack.as_deref() == Some(home));
            new.rack == old.rack || (others_in(&new.rack) <= others_in(&old.rack) && !leaves_home())
        };
        let emptier =
            self.candidates.iter().filter(|new| count(new.node) <= most && !nodes.contains(&new.node));
        let suitable = emptier.filter(|new| standing(new) == standing(old) && keeps_racks(new));
        suitable.min_by_key(|new| (count(new.node), new.load.replicas)).map(|new| new.node)
    }

    fn place_one(
        &mut self,
        racks: &LeaderRacks,
        replicas: usize,
        topic_load: &mut BTreeMap<NodeId, BrokerLoad>,
    ) -> Vec<NodeId> {
        self.candidates.shuffle(&mut self.random);
        let topic_load_on = |one: &Candidate| topic_load.get(&one.node).copied().unwrap_or_default();
        let home = racks.home(self.candidates.iter().map(|one| one.rack.as_deref()));
        let mut left: Vec<&Candidate> = self.candidates.iter().collect();
        let mut chosen: Vec<&Candidate> = Vec::with_capacity(replicas);
        // The partition is only available with a live majority.
        let mut may_be_down = (replicas - 1) / 2;
        while chosen.len() < replicas {
            let suitability = |one: &Candidate| {
                let (topic, all, is_avoided) =
                    (topic_load_on(one), one.load, self.avoided.contains(&one.node));
                if chosen.is_empty() {
                    return (
                        !one.is_alive,
                        is_avoided,
                        (racks.rank(one.rack.as_deref()), false),
                        false,
                        [topic.leaders, all.leaders, topic.replicas, all.replicas],
                    );
                }
                let in_rack = chosen.iter().filter(|other| other.rack == one.rack).count();
                let balance = [topic.replicas, all.replicas, topic.leaders, all.leaders];
                // The leaders' rack may be down now, and needs a replica for later.
                let is_needed = in_rack == 0 && home.is_some() && one.rack.as_deref() == home;
                (!one.is_alive && may_be_down == 0, is_avoided, (in_rack, !is_needed), !one.is_alive, balance)
            };
            let best = (0..left.len()).min_by_key(|at| suitability(left[*at]));
            let Some(best) = best.map(|at| left.swap_remove(at)) else { break };
            may_be_down = may_be_down.saturating_sub(usize::from(!best.is_alive));
            chosen.push(best);
        }
        // If the leader fails, the next replica in this order takes over first.
        chosen.order_by_key(|one| !one.is_alive);
        let nodes: Vec<NodeId> = chosen.into_iter().map(|one| one.node).collect();
        note(topic_load, nodes.iter().copied());
        for one in &mut self.candidates {
            if let Some(place) = nodes.iter().position(|node| *node == one.node) {
                one.load.add_replica(place == 0);
            }
        }
        nodes
    }
}

/// Counts the replicas of a partition.
pub fn note(loads: &mut BTreeMap<NodeId, BrokerLoad>, replicas: impl Iterator<Item = NodeId>) {
    for (place, node) in replicas.enumerate() {
        loads.entry(node).or_default().add_replica(place == 0);
    }
}

/// The placement for commands without an assignment: `partitions` partitions with `replication_factor`
/// replicas each, spread over `brokers` (sorted, distinct).
///
/// The first replica (the preferred leader) walks round-robin from `seed`; the following replicas are the
/// next brokers, shifted by one more on every full round so that one broker's partners vary. As in Kafka's
/// `StripedReplicaPlacer`, without racks.
///
/// The caller guarantees `1 <= replication_factor <= brokers.len()`.
pub(crate) fn place(
    brokers: &[NodeId],
    partitions: usize,
    replication_factor: usize,
    seed: u64,
) -> Vec<Vec<NodeId>> {
    let count = brokers.len() as u64;
    (0..partitions as u64)
        .map(|partition| {
            let turn = seed.wrapping_add(partition);
            let first = turn % count;
            let shift = if count > 1 { (turn / count) % (count - 1) } else { 0 };
            (0..replication_factor as u64)
                .map(|k| {
                    let step = if k == 0 { 0 } else { 1 + (shift + k - 1) % (count - 1) };
                    brokers[((first + step) % count) as usize]
                })
                .collect()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Brokers 1, 2, ... with these racks. A rack in capitals means that the broker is down.
    fn cluster(racks: &[&str]) -> Placer {
        let candidate = |(number, rack): (usize, &&str)| Candidate {
            node: NodeId(number as i32 + 1),
            rack: (!rack.is_empty()).then(|| rack.to_lowercase()),
            is_alive: **rack == rack.to_lowercase(),
            load: BrokerLoad::default(),
        };
        Placer::new(racks.iter().enumerate().map(candidate).collect(), 7)
    }

    /// The racks of each partition's replicas, sorted.
    fn racks(placer: &Placer, placed: &[Vec<NodeId>]) -> Vec<String> {
        let rack = |node: &NodeId| {
            placer.candidates.iter().find(|one| one.node == *node).unwrap().rack.clone().unwrap_or_default()
        };
        let sorted = |replicas: &Vec<NodeId>| {
            let mut racks: Vec<String> = replicas.iter().map(rack).collect();
            racks.sort();
            racks.concat()
        };
        placed.iter().map(sorted).collect()
    }

    fn spread(values: impl Iterator<Item = usize> + Clone) -> usize {
        values.clone().max().unwrap() - values.min().unwrap()
    }

    #[test]
    fn replicas_are_in_different_racks() {
        let mut placer = cluster(&["a", "a", "a", "b", "b", "b", "c", "c", "c"]);
        let placed = placer.place(&LeaderRacks::default(), 90, 3, &[]).unwrap();
        assert!(racks(&placer, &placed).iter().all(|racks| racks == "abc"));
        assert!(spread(placer.candidates.iter().map(|one| one.load.replicas)) <= 2, "{placer:?}");
        assert!(spread(placer.candidates.iter().map(|one| one.load.leaders)) <= 1, "{placer:?}");
        let mut placer = cluster(&["a", "a", "a", "b"]);
        let placed = placer.place(&LeaderRacks::default(), 10, 3, &[]).unwrap();
        assert!(racks(&placer, &placed).iter().all(|racks| racks == "aab"), "both racks must be used");
    }

    #[test]
    fn replicas_that_can_be_divided_evenly_are() {
        let layouts: [&[&str]; 4] = [&["a", "a", "b", "b"], &["a", "b", "c", "d"], &[""; 4], &[""; 6]];
        for (layout, seed) in layouts.into_iter().flat_map(|layout| (0..50).map(move |seed| (layout, seed))) {
            for (rounds, replicas) in [(1, 2), (2, 2), (1, 3), (3, 3)] {
                let mut placer = Placer::new(cluster(layout).candidates, seed);
                let placed = placer
                    .place(&LeaderRacks::default(), rounds * layout.len() as i32, replicas, &[])
                    .unwrap();
                let mut loads = BTreeMap::new();
                placed.iter().for_each(|nodes| note(&mut loads, nodes.iter().copied()));
                let share =
                    BrokerLoad { leaders: rounds as usize, replicas: rounds as usize * replicas as usize };
                assert!(loads.values().all(|load| *load == share), "{layout:?}, seed {seed}: {placed:?}");
                assert!(placer.candidates.iter().all(|one| one.load == share), "{placer:?}");
                assert!(racks(&placer, &placed).iter().all(|racks| racks != "aa" && racks != "bb"));
            }
        }
    }

    #[test]
    fn dead_brokers_get_replicas_only_if_there_are_too_few_live_ones() {
        let mut placer = cluster(&["", "", "X", "", ""].map(|rack| if rack == "X" { "A" } else { "a" }));
        let placed = placer.place(&LeaderRacks::default(), 40, 3, &[]).unwrap();
        assert!(placed.iter().flatten().all(|node| *node != NodeId(3)));
        let mut placer = cluster(&["a", "A", "a"]);
        for replicas in placer.place(&LeaderRacks::default(), 40, 3, &[]).unwrap() {
            assert_eq!(replicas[2], NodeId(2), "a dead broker must come last");
        }
        assert_eq!(placer.candidates.iter().map(|one| one.load.leaders).max(), Some(20));
    }

    #[test]
    fn a_dead_rack_gets_replicas_as_long_as_a_majority_is_alive() {
        let mut placer = cluster(&["a", "a", "b", "b", "C", "C"]);
        let placed = placer.place(&LeaderRacks::default(), 10, 3, &[]).unwrap();
        assert!(racks(&placer, &placed).iter().all(|racks| racks == "abc"));
        let mut placer = cluster(&["a", "a", "B", "C"]);
        for replicas in placer.place(&LeaderRacks::default(), 10, 3, &[]).unwrap() {
            let alive = replicas.iter().filter(|node| node.0 <= 2).count();
            assert_eq!(alive, 2, "{replicas:?}");
        }
    }

    #[test]
    fn each_topic_is_balanced_first_and_then_the_cluster() {
        let mut placer = cluster(&["a", "a", "a"]);
        placer.candidates[0].load = BrokerLoad { leaders: 100, replicas: 100 };
        let placed = placer.place(&LeaderRacks::default(), 6, 1, &[]).unwrap();
        let on = |node: i32| placed.iter().filter(|replicas| replicas[0] == NodeId(node)).count();
        assert_eq!([on(1), on(2), on(3)], [2, 2, 2], "not all on the least loaded brokers");
        for _ in 0..20 {
            let replicas = placer.place(&LeaderRacks::default(), 1, 1, &[]).unwrap();
            assert_ne!(replicas[0][0], NodeId(1), "single partitions go to the least loaded brokers");
        }
    }

    #[test]
    fn new_partitions_prefer_brokers_without_replicas_of_the_topic() {
        use helix_platform::ids::{GroupId, ReplicaId};

        use crate::controller::image::ReplicaAssignment;
        let places =
            [1, 2].map(|node| ReplicaAssignment { node: NodeId(node), replica: ReplicaId(node as u64) });
        let existing = PartitionImage { group: GroupId(1), replicas: places.to_vec(), founders: Vec::new() };
        let mut placed = cluster(&["a", "a", "a", "a"])
            .place(&LeaderRacks::default(), 1, 2, &[existing])
            .unwrap()
            .remove(0);
        placed.sort();
        assert_eq!(placed, [NodeId(3), NodeId(4)]);
    }

    #[test]
    fn leaders_are_spread_over_the_best_rack_that_is_up() {
        let wanted = LeaderRacks::parse("x,b,c");
        let mut placer = cluster(&["a", "b", "b", "c"]);
        let placed = placer.place(&wanted, 20, 2, &[]).unwrap();
        assert_eq!([2, 3].map(|node| placed.iter().filter(|it| it[0] == NodeId(node)).count()), [10, 10]);
        assert!(racks(&placer, &placed).iter().all(|racks| racks != "bb"));
        for replicas in cluster(&["a", "B", "c", "d"]).place(&wanted, 20, 3, &[]).unwrap() {
            assert_eq!([replicas[0], replicas[2]], [NodeId(3), NodeId(2)]);
        }
    }

    #[test]
    fn invalid_requests_get_no_placement() {
        let mut placer = cluster(&["a", "a", "a"]);
        for (partitions, replicas) in
            [(0, 1), (-1, 1), (MAX_TOPIC_PARTITIONS + 1, 1), (1, 0), (1, 4), (1, -1)]
        {
            assert_eq!(
                placer.place(&LeaderRacks::default(), partitions, replicas, &[]),
                None,
                "{partitions} {replicas}"
            );
        }
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_and_leaders_are_balanced(
            brokers in 1usize..8,
            partitions in 0usize..50,
            rf in 1usize..8,
            seed: u64,
        ) {
            let rf = rf.min(brokers);
            let ids: Vec<NodeId> = (0..brokers as i32).map(NodeId).collect();
            let placed = place(&ids, partitions, rf, seed % 1_000_000);
            prop_assert_eq!(placed.len(), partitions);
            let mut led = vec![0usize; brokers];
            for replicas in &placed {
                let mut distinct = replicas.clone();
                distinct.sort();
                distinct.dedup();
                prop_assert_eq!(distinct.len(), rf);
                led[replicas[0].0 as usize] += 1;
            }
            let (low, high) = (led.iter().min().unwrap(), led.iter().max().unwrap());
            prop_assert!(high - low <= 1);
        }
    }
}
