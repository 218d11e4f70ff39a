use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// Node 1 is in the first rack, and so on.
fn nodes(racks: &str) -> Vec<Node> {
    let node = |(id, rack): (i32, char)| Node {
        id: NodeId(id),
        rack: Some(rack.to_string()),
        is_draining: false,
        room: Some(Room::flat(1 << 60)),
    };
    (1..).zip(racks.chars()).map(node).collect()
}

/// Partitions on the first three nodes, in topics of these sizes.
fn partitions(topics: &[usize], replicas: usize, mut bytes: impl FnMut(usize) -> u64) -> Vec<Partition> {
    let all = topics.iter().enumerate().flat_map(|(topic, count)| std::iter::repeat_n(topic, *count));
    let partition = |(number, topic): (usize, usize)| Partition {
        topic,
        replicas: (0..replicas).map(|place| NodeId(1 + ((number + place) % 3) as i32)).collect(),
        wanted: replicas,
        regained: None,
        bytes: bytes(topic),
        is_fixed: false,
        is_healing: false,
        leader_racks: LeaderRacks::default(),
    };
    all.enumerate().map(partition).collect()
}

/// Returns the number of replicas that are copied.
fn carry_out(partitions: &mut [Partition], plan: Vec<(usize, Vec<NodeId>)>) -> usize {
    let mut copied = 0;
    for (place, target) in plan {
        copied += target.iter().filter(|node| !partitions[place].replicas.contains(node)).count();
        partitions[place].replicas = target;
    }
    copied
}

fn spread(nodes: &[Node], partitions: &mut [Partition]) -> usize {
    let plan = Balancer::new(nodes, partitions).spread();
    carry_out(partitions, plan)
}

fn resize(nodes: &[Node], partitions: &mut [Partition]) -> usize {
    let plan = Balancer::new(nodes, partitions).resize();
    carry_out(partitions, plan)
}

fn on(node: i32, partitions: &[Partition]) -> impl Iterator<Item = &Partition> {
    partitions.iter().filter(move |one| one.replicas.contains(&NodeId(node)))
}

/// The largest distance of a node from the mean, as a share of it.
fn deviation(nodes: std::ops::RangeInclusive<i32>, of: impl Fn(i32) -> u64) -> f64 {
    let all: Vec<f64> = nodes.map(|node| of(node) as f64).collect();
    let mean = all.iter().sum::<f64>() / all.len() as f64;
    all.iter().map(|one| (one / mean - 1.0).abs()).fold(0.0, f64::max)
}

#[test]
fn new_nodes_get_their_share_and_then_nothing_moves() {
    for seed in 0..100 {
        let mut random = SmallRng::seed_from_u64(seed);
        let topics: Vec<usize> =
            (0..random.random_range(3..12)).map(|_| random.random_range(12..60)).collect();
        let sizes: Vec<u64> = topics.iter().map(|_| 1 << random.random_range(20..30)).collect();
        let (count, replicas) = (random.random_range(4..=6), [1, 3, 3][seed as usize % 3]);
        let nodes = nodes(&"a".repeat(count as usize));
        let mut all = partitions(&topics, replicas, |topic| sizes[topic] * random.random_range(8..12));
        let copied = spread(&nodes, &mut all);
        let bytes = deviation(1..=count, |node| on(node, &all).map(|one| one.bytes).sum());
        let led = |node| all.iter().filter(|one| one.replicas[0] == NodeId(node)).count() as u64;
        let leaders = deviation(1..=count, led);
        assert!(leaders < 0.15 && (bytes < 0.15 || replicas == 1), "seed {seed}: {bytes}, {leaders}");
        let least = all.len() * replicas * (count as usize - 3) / count as usize;
        assert!(copied <= least * 3 / 2, "seed {seed}: {copied} are copied for {least}");
        all.iter_mut().for_each(|one| one.bytes += one.bytes / random.random_range(50..100));
        assert_eq!(Balancer::new(&nodes, &all).spread(), [], "seed {seed}");
    }
}

#[test]
fn a_new_node_gets_a_part_of_each_topic() {
    let mut all = partitions(&[12, 12], 3, |topic| [1 << 30, 1 << 29][topic]);
    spread(&nodes("aaaa"), &mut all);
    assert_eq!([0, 1].map(|topic| on(4, &all).filter(|one| one.topic == topic).count()), [9, 9]);
}

#[test]
fn racks_count_more_than_bytes() {
    let mut all = partitions(&[30], 3, |_| 1 << 30);
    spread(&nodes("abbca"), &mut all);
    assert_eq!([1, 2, 3, 4, 5].map(|node| on(node, &all).count()), [15, 15, 15, 30, 15]);
}

#[test]
fn nodes_that_are_full_or_silent_get_nothing() {
    let (mut nodes, mut all) = (nodes("aaaaa"), partitions(&[30], 3, |_| 100 << 20));
    (nodes[3].room, nodes[4].room) = (Some(Room::flat(1050 << 20)), None);
    spread(&nodes, &mut all);
    assert_eq!([4, 5].map(|node| on(node, &all).count()), [10, 0]);
}

#[test]
fn a_drain_moves_only_the_replicas_of_its_node_and_keeps_the_racks() {
    let (mut nodes, mut all) = (nodes("abcaab"), partitions(&[30], 3, |_| 1 << 30));
    nodes[0].is_draining = true;
    assert_eq!(resize(&nodes, &mut all), 30);
    assert_eq!([1, 4, 5, 6].map(|node| on(node, &all).count()), [0, 15, 15, 0]);
}

#[test]
fn a_drain_waits_while_too_few_nodes_respond() {
    let (mut nodes, all) = (nodes("aaaa"), partitions(&[3], 3, |_| 0));
    (nodes[0].is_draining, nodes[3].room) = (true, None);
    assert_eq!(Balancer::new(&nodes, &all).resize(), []);
}

#[test]
fn partitions_keep_their_leaders_when_they_grow_and_lose_silent_nodes_first_when_they_shrink() {
    let (mut nodes, mut all) = (nodes("aaa"), partitions(&[6], 1, |_| 0));
    let leaders = |all: &[Partition]| all.iter().map(|one| one.replicas[0]).collect::<Vec<_>>();
    let before = leaders(&all);
    all.iter_mut().for_each(|one| one.wanted = 3);
    assert_eq!((resize(&nodes, &mut all), leaders(&all)), (12, before));
    all.iter_mut().for_each(|one| one.wanted = 2);
    nodes[1].room = None;
    assert_eq!((resize(&nodes, &mut all), on(2, &all).count()), (0, 0));
}

#[test]
fn healing_prefers_the_same_rack_and_keeps_to_its_own_limit() {
    let (mut nodes, mut all) = (nodes("abcab"), partitions(&[9], 3, |_| 100));
    nodes[0].room = None;
    nodes[3].room = Some(Room { for_healing: 450, ..Room::flat(10_000) });
    nodes[4].room = Some(Room::flat(250));
    all.iter_mut().for_each(|one| one.is_healing = true);
    for (count, held) in [(4, [5, 4, 0]), (9, [3, 4, 2])] {
        let wishes = Vec::from_iter((0..count).map(|place| (place, NodeId(1), Wish::AnyNode)));
        let mut healed = all.clone();
        carry_out(&mut healed, Balancer::new(&nodes, &all).replace(&wishes));
        assert_eq!([1, 4, 5].map(|node| on(node, &healed).count()), held);
    }
}

#[test]
fn a_new_node_takes_its_share_of_the_copies_that_wait() {
    let (nodes, mut all) = (nodes("aaaaa"), partitions(&[12], 1, |_| 1 << 30));
    let wishes =
        all.iter().enumerate().map(|(place, one)| (place, one.replicas[0], Wish::Better(vec![NodeId(5)])));
    let plan = Balancer::new(&nodes, &all).replace(&Vec::from_iter(wishes));
    carry_out(&mut all, plan);
    assert_eq!([1, 2, 3, 4, 5].map(|node| on(node, &all).count()), [3, 3, 3, 0, 3]);
}

fn led_from(racks: &str, replicas: usize) -> Vec<Partition> {
    let all = partitions(&[30], replicas, |_| 1 << 30).into_iter();
    all.map(|one| Partition { leader_racks: LeaderRacks::parse(racks), ..one }).collect()
}

fn led_by(node: i32, partitions: &[Partition]) -> usize {
    partitions.iter().filter(|one| one.replicas[0] == NodeId(node)).count()
}

#[test]
fn leaders_move_to_their_rack_and_stay_there() {
    for replicas in 1..=3 {
        let (nodes, mut all) = (nodes("abcdd"), led_from("x,d,a", replicas));
        spread(&nodes, &mut all);
        assert_eq!([4, 5].map(|node| led_by(node, &all)), [15, 15], "{replicas}");
        assert_eq!(Balancer::new(&nodes, &all).spread(), [], "{replicas}");
    }
}

#[test]
fn resizing_draining_and_healing_keep_a_replica_in_the_rack_of_the_leaders() {
    let (mut nodes, mut all) = (nodes("abccd"), led_from("c", 3));
    all.iter_mut().for_each(|one| one.wanted = 2);
    resize(&nodes, &mut all);
    assert_eq!(led_by(3, &all), 30);
    let wishes = Vec::from_iter((0..30).map(|place| (place, NodeId(3), Wish::AnyNode)));
    let mut healed = all.clone();
    carry_out(&mut healed, Balancer::new(&nodes, &all).replace(&wishes));
    nodes[2].is_draining = true;
    resize(&nodes, &mut all);
    assert_eq!([led_by(4, &healed), led_by(4, &all)], [30, 30]);
}
