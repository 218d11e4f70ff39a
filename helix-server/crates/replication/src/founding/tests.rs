//! Founding with simulated messages, crashes and replaced disks.

use std::collections::BTreeSet;

use helix_platform::ids::Incarnation;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

fn node(number: usize) -> NodeId {
    NodeId(number as i32 + 1)
}

/// A node: the state on its disk, and its process.
struct Node {
    number: usize,
    replica: ReplicaId,
    stored: Founding,
    machine: Option<FoundingMachine>,
}

struct Cluster {
    nodes: Vec<Node>,
    /// Messages in transit: identity of the sender, receiver, status.
    messages: Vec<(Identity, usize, FoundingStatus)>,
    /// The ids of all clusters that any disk has stored as founded.
    founded: BTreeSet<[u8; 16]>,
    records_created: u8,
    replaced: u64,
}

impl Cluster {
    fn new(size: usize) -> Self {
        let nodes = (0..size).map(|number| Node {
            number,
            replica: ReplicaId(number as u64 + 100),
            stored: Founding::Blank,
            machine: None,
        });
        let mut cluster = Self {
            nodes: nodes.collect(),
            messages: vec![],
            founded: BTreeSet::new(),
            records_created: 0,
            replaced: 0,
        };
        (0..size).for_each(|number| cluster.start(number));
        cluster
    }

    fn start(&mut self, number: usize) {
        let size = self.nodes.len();
        let this = &mut self.nodes[number];
        let me = FoundingMember { node: node(number), replica: this.replica };
        this.machine = Some(FoundingMachine::new(me, (0..size).map(node), this.stored.clone()));
    }

    fn kill(&mut self, number: usize) {
        self.nodes[number].machine = None;
        for other in &mut self.nodes {
            if let Some(machine) = &mut other.machine {
                machine.disconnected(node(number));
            }
        }
        // Messages of a killed process are lost with its connections.
        let dead = node(number);
        self.messages.retain(|(from, to, _)| from.node != dead && *to != number);
    }

    fn replace_disk(&mut self, number: usize) {
        self.kill(number);
        self.replaced += 1;
        let this = &mut self.nodes[number];
        this.replica = ReplicaId(1000 + self.replaced);
        this.stored = Founding::Blank;
    }

    fn announce(&mut self, number: usize) {
        let this = &self.nodes[number];
        let Some(machine) = &this.machine else { return };
        let cluster = this.stored.founded().map(|record| record.cluster);
        let from =
            Identity { node: node(number), replica: this.replica, incarnation: Incarnation(1), cluster };
        for to in (0..self.nodes.len()).filter(|to| *to != number) {
            self.messages.push((from, to, machine.status()));
        }
    }

    /// Stores the next state, if there is one. The process may crash before it notices.
    fn step(&mut self, number: usize, survives: bool) -> bool {
        let records_created = self.records_created;
        let this = &mut self.nodes[number];
        let Some(machine) = &mut this.machine else { return false };
        let Some(step) = machine.next_step(|| ClusterId::from_bytes([records_created; 16])) else {
            return false;
        };
        self.records_created += 1;
        if let Some(record) = step.founded() {
            self.founded.insert(*record.cluster.as_bytes());
        }
        this.stored = step.clone();
        if survives {
            machine.stored(step);
        } else {
            self.kill(number);
        }
        self.check();
        true
    }

    fn deliver(&mut self, at: usize) {
        let (from, to, status) = self.messages.swap_remove(at);
        if let Some(machine) = &mut self.nodes[to].machine {
            machine.handle_status(&from, status);
        }
    }

    /// There is at most one cluster.
    fn check(&self) {
        assert!(self.founded.len() <= 1, "two clusters: {:?}", self.founded);
    }

    /// Runs all nodes and delivers all messages until nothing changes any more.
    fn settle(&mut self) {
        for number in 0..self.nodes.len() {
            if self.nodes[number].machine.is_none() {
                self.start(number);
            }
        }
        for _ in 0..20 {
            (0..self.nodes.len()).for_each(|number| self.announce(number));
            while !self.messages.is_empty() {
                self.deliver(0);
            }
            for number in 0..self.nodes.len() {
                while self.step(number, true) {}
            }
        }
    }

    fn is_founded(&self) -> bool {
        let record = self.nodes[0].stored.founded();
        record.is_some() && self.nodes.iter().all(|node| node.stored.founded() == record)
    }

    fn obstacles(&self, number: usize) -> String {
        match self.nodes[number].machine.as_ref().unwrap().progress() {
            Progress::Blocked(obstacles) => obstacles.iter().map(ToString::to_string).collect(),
            progress => panic!("node {number} is not blocked: {progress:?}"),
        }
    }
}

#[test]
fn blank_nodes_found_a_cluster() {
    for size in [1, 2, 3, 5] {
        let mut cluster = Cluster::new(size);
        cluster.settle();
        assert!(cluster.is_founded());
        let record = cluster.nodes[0].stored.founded().unwrap();
        assert_eq!(record.members.len(), size);
        for node in &cluster.nodes {
            assert_eq!(record.replica_of(NodeId(node.number as i32 + 1)), Some(node.replica));
        }
    }
}

#[test]
fn no_cluster_is_founded_while_a_node_is_missing() {
    let mut cluster = Cluster::new(3);
    cluster.kill(2);
    for _ in 0..5 {
        (0..2).for_each(|number| cluster.announce(number));
        while !cluster.messages.is_empty() {
            cluster.deliver(0);
        }
        assert!(!cluster.step(0, true) && !cluster.step(1, true));
    }
    let machine = cluster.nodes[0].machine.as_ref().unwrap();
    assert_eq!(machine.progress(), Progress::WaitingFor(vec![NodeId(3)]));
    cluster.settle();
    assert!(cluster.is_founded());
}

#[test]
fn nodes_that_crash_at_any_step_still_found_one_cluster() {
    for seed in 0..3000 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut cluster = Cluster::new(3);
        for _ in 0..rng.random_range(1..60) {
            let number = rng.random_range(0..3);
            match rng.random_range(0..12) {
                0 => cluster.kill(number),
                1 | 2 => cluster.start(number),
                3..=5 => cluster.announce(number),
                6 | 7 => drop(cluster.step(number, rng.random_bool(0.7))),
                _ if cluster.messages.is_empty() => {}
                8 => drop(cluster.messages.swap_remove(rng.random_range(0..cluster.messages.len()))),
                _ => cluster.deliver(rng.random_range(0..cluster.messages.len())),
            }
        }
        cluster.settle();
        assert!(cluster.is_founded(), "seed {seed}");
    }
}

#[test]
fn replacing_disks_at_any_step_never_creates_a_second_cluster() {
    for seed in 0..3000 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut cluster = Cluster::new(3);
        for _ in 0..rng.random_range(10..80) {
            let number = rng.random_range(0..3);
            match rng.random_range(0..12) {
                // One disk is never replaced.
                0 if number != 2 => cluster.replace_disk(number),
                0..=2 => cluster.start(number),
                3..=5 => cluster.announce(number),
                6 | 7 => drop(cluster.step(number, rng.random_bool(0.9))),
                _ if cluster.messages.is_empty() => {}
                _ => cluster.deliver(rng.random_range(0..cluster.messages.len())),
            }
        }
        cluster.settle();
        cluster.check();
    }
}

#[test]
fn two_replaced_disks_of_three_join_the_existing_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.settle();
    let before = cluster.nodes[1].stored.clone();
    cluster.replace_disk(0);
    cluster.replace_disk(2);
    cluster.settle();
    for number in [0, 2] {
        let joined = &cluster.nodes[number];
        assert_eq!(joined.stored, before);
        assert!(!joined.stored.founded().unwrap().has_replica(joined.replica), "it is a new replica");
    }
    assert_eq!(cluster.nodes[1].stored, before);
}

#[test]
fn replaced_disks_wait_for_a_node_that_knows_the_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.settle();
    cluster.replace_disk(0);
    cluster.replace_disk(2);
    cluster.kill(1);
    for _ in 0..20 {
        for number in [0, 2] {
            cluster.announce(number);
            assert!(!cluster.step(number, true), "nothing may be stored");
        }
        while !cluster.messages.is_empty() {
            cluster.deliver(0);
        }
    }
    assert_eq!(cluster.nodes[0].stored, Founding::Blank);
    assert_eq!(cluster.nodes[2].stored, Founding::Blank);
}

#[test]
fn a_disk_replaced_during_the_founding_is_reported() {
    let mut cluster = Cluster::new(3);
    for number in 0..3 {
        cluster.announce(number);
    }
    while !cluster.messages.is_empty() {
        cluster.deliver(0);
    }
    assert!(cluster.step(0, true));
    cluster.replace_disk(1);
    cluster.settle();
    assert!(!cluster.is_founded());
    let obstacles = cluster.obstacles(0);
    assert!(obstacles.contains("node 2 has another disk"), "{obstacles}");
    let obstacles = cluster.obstacles(1);
    assert!(obstacles.contains("was being founded while this node had another disk"), "{obstacles}");
}

#[test]
fn nodes_with_different_lists_refuse_each_other() {
    let member = |number: usize| FoundingMember { node: node(number), replica: ReplicaId(number as u64) };
    let mut one = FoundingMachine::new(member(0), [node(0), node(1)], Founding::Blank);
    let other = FoundingMachine::new(member(1), [node(0), node(1), node(2)], Founding::Blank);
    let from = Identity { node: node(1), replica: ReplicaId(1), incarnation: Incarnation(1), cluster: None };
    assert!(one.handle_status(&from, other.status()));
    assert_eq!(one.next_step(|| ClusterId::random(uuid::Uuid::new_v4)), None);
    let Progress::Blocked(obstacles) = one.progress() else { panic!("not blocked") };
    let text = obstacles[0].to_string();
    assert!(text.contains("other --peers (1, 2, 3) than this node (1, 2)"), "{text}");
}

#[test]
fn a_node_that_is_not_a_member_is_blocked() {
    let mut cluster = Cluster::new(2);
    cluster.settle();
    let me = FoundingMember { node: NodeId(3), replica: ReplicaId(3) };
    let mut late = FoundingMachine::new(me, [1, 2].map(NodeId), Founding::Blank);
    let from =
        Identity { node: NodeId(1), replica: ReplicaId(100), incarnation: Incarnation(1), cluster: None };
    let record = cluster.nodes[0].stored.founded().unwrap();
    let status =
        FoundingStatus { peers: [1, 2, 3].map(NodeId).to_vec(), founding: Founding::Founded(record.clone()) };
    late.handle_status(&from, status);
    let Progress::Blocked(obstacles) = late.progress() else { panic!("not blocked") };
    assert!(obstacles[0].to_string().contains("takes no new nodes now"), "{}", obstacles[0]);
}

#[test]
fn blank_nodes_that_only_join_found_no_second_cluster() {
    let mut cluster = Cluster::new(3);
    cluster.settle();
    let record = cluster.nodes[0].stored.founded().unwrap().clone();
    for number in 0..3 {
        cluster.replace_disk(number);
        cluster.start(number);
        cluster.nodes[number].machine =
            cluster.nodes[number].machine.take().map(FoundingMachine::only_joining);
    }
    cluster.settle();
    assert!(cluster.nodes.iter().all(|node| node.stored == Founding::Blank));
    let first = cluster.nodes[0].machine.as_mut().unwrap();
    assert_eq!(first.progress(), Progress::Uninvited);
    first.handle_invitation(record.clone());
    assert_eq!(first.next_step(|| unreachable!()), Some(Founding::Founded(record)));
}

#[test]
fn members_answer_nodes_that_are_still_founding() {
    let mut cluster = Cluster::new(3);
    cluster.settle();
    let record = cluster.nodes[0].stored.founded().unwrap();
    let from =
        Identity { node: NodeId(2), replica: ReplicaId(101), incarnation: Incarnation(1), cluster: None };
    let peers = [1, 2, 3].map(NodeId).to_vec();
    let still_founding =
        FoundingStatus { peers: peers.clone(), founding: Founding::Accepted(record.clone()) };
    assert!(answer(record, &peers, &from, &still_founding).is_some());
    let already_founded =
        FoundingStatus { peers: peers.clone(), founding: Founding::Founded(record.clone()) };
    assert!(answer(record, &peers, &from, &already_founded).is_none());
}

#[test]
fn a_conflict_between_data_directory_and_peers_is_explained() {
    let member = |number| FoundingMember { node: node(number), replica: ReplicaId(number as u64) };
    let record = |members: usize| FoundedCluster {
        cluster: ClusterId::from_bytes([1; 16]),
        members: (0..members).map(member).collect(),
    };
    let listed: Vec<NodeId> = (0..3).map(node).collect();
    let conflict =
        |members, listed| check_peers(&record(members), listed).expect_err("a conflict").to_string();
    assert!(conflict(3, &[]).contains("start it with the same --peers"));
    for (members, listed) in [(1, &listed[..0]), (1, &listed[..1]), (1, &listed[..]), (3, &listed[..])] {
        assert_eq!(check_peers(&record(members), listed), Ok(()));
    }
}
