//! Derives the plan of a simulation from its seed.

use helix_server::levels::Level;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::clients::producer::Habits;
use crate::faults::{FAULTS, Fault};
use crate::network::LinkConditions;
use crate::witness::Promises;

/// Chosen so that the seeds of `FOUND` have no consumer groups: they found their bugs without them.
const CONSUMER_GROUPS: u64 = 557;
/// The same for elections.
const ELECTIONS: u64 = 36;
/// The same for nodes of an earlier release.
const RELEASES: u64 = 2300;
/// The same for leaderships that return by themselves.
const LEADER_RETURNS: u64 = 193;
/// The same for topics with one and two replicas.
const FEW_REPLICAS: u64 = 4111;

/// A schedule with topics of one and two replicas, disks that come back, an operator, and new clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FewReplicas {
    /// The replicas of the topic with the consumer groups.
    pub(crate) of_groups: i16,
    /// The operator forces partitions with up to this many replicas. The next disk is lost only once all others
    /// have replaced the last one.
    pub(crate) forced_up_to: usize,
}

/// Everything that is decided before the simulation begins.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) synced: bool,
    /// Machines may lose power even if that loses acknowledged data.
    pub(crate) harsh: bool,
    /// Whether more may be lost than is guaranteed.
    pub(crate) may_lose: bool,
    /// The possible faults, with their weights.
    pub(crate) faults: &'static [(Fault, u32)],
    pub(crate) partitions: i32,
    pub(crate) few_replicas: Option<FewReplicas>,
    pub(crate) producers: Vec<Habits>,
    pub(crate) conditions: LinkConditions,
    /// Mean pause between two faults, in ms.
    pub(crate) pause_ms: u64,
    pub(crate) topics_come_and_go: bool,
    /// The number of members of each consumer group.
    pub(crate) consumer_groups: Vec<usize>,
    /// The pause between two elections of preferred leaders.
    pub(crate) elections_pause_ms: Option<u64>,
    /// How long all nodes must support a higher feature level before the cluster raises it, if some begin with
    /// an earlier release; and the newest level that each node supports at first.
    pub(crate) releases: Option<(u64, Vec<Level>)>,
    /// After how long leaderships return to preferred leaders; `None` if they don't.
    pub(crate) leader_return_delay_ms: Option<u64>,
    /// The `retention.bytes` of the topics.
    pub(crate) retention_bytes: Option<u64>,
    /// The length of the schedule.
    pub(crate) steps: u64,
    pub(crate) random: SmallRng,
}

impl Plan {
    pub(crate) fn new(seed: u64, steps: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let synced = random.random_bool(0.5);
        let harsh = random.random_bool(if synced { 0.5 } else { 0.3 });
        let producers = (0..random.random_range(1..=3)).map(|_| habits(&mut random)).collect();
        let nodes = if random.random_bool(0.25) { 5 } else { 3 };
        Self {
            nodes,
            releases: releases(seed, nodes),
            synced,
            harsh,
            may_lose: harsh && !synced,
            faults: FAULTS,
            few_replicas: few_replicas(seed),
            partitions: random.random_range(1..=3),
            producers,
            conditions: conditions(&mut random),
            pause_ms: random.random_range(50..1500),
            consumer_groups: consumer_groups(seed),
            elections_pause_ms: elections_pause_ms(seed),
            leader_return_delay_ms: leader_return_delay_ms(seed),
            topics_come_and_go: random.random_bool(0.4),
            retention_bytes: random.random_bool(0.4).then(|| random.random_range(50_000..800_000)),
            steps,
            random,
        }
    }

    pub(crate) fn promises(&self) -> Promises {
        let (synced, may_lose, few_replicas) = (self.synced, self.may_lose, self.few_replicas.is_some());
        Promises { synced, founders: self.nodes, may_lose, few_replicas }
    }
}

/// Uses random numbers of its own, so that schedules without groups stay the same.
fn consumer_groups(seed: u64) -> Vec<usize> {
    let mut random = SmallRng::seed_from_u64(seed ^ CONSUMER_GROUPS);
    if random.random_bool(0.6) {
        return Vec::new();
    }
    (0..random.random_range(1..=2)).map(|_| random.random_range(1..=4)).collect()
}

/// Uses random numbers of its own too.
fn elections_pause_ms(seed: u64) -> Option<u64> {
    let mut random = SmallRng::seed_from_u64(seed ^ ELECTIONS);
    random.random_bool(0.25).then(|| random.random_range(20..2000))
}

/// Uses random numbers of its own too.
fn releases(seed: u64, nodes: usize) -> Option<(u64, Vec<Level>)> {
    let mut random = SmallRng::seed_from_u64(seed ^ RELEASES);
    if !random.random_bool(0.25) {
        return None;
    }
    let raise_after_ms = random.random_range(0..10_000);
    let newest = (0..nodes).map(|_| if random.random_bool(0.6) { Level::FIRST } else { Level::NEWEST });
    Some((raise_after_ms, newest.collect()))
}

/// Uses random numbers of its own too.
fn leader_return_delay_ms(seed: u64) -> Option<u64> {
    let mut random = SmallRng::seed_from_u64(seed ^ LEADER_RETURNS);
    random.random_bool(0.25).then(|| random.random_range(0..300))
}

/// Uses random numbers of its own too.
fn few_replicas(seed: u64) -> Option<FewReplicas> {
    let mut random = SmallRng::seed_from_u64(seed ^ FEW_REPLICAS);
    random.random_bool(0.3).then(|| FewReplicas { of_groups: random.random_range(1..=3), forced_up_to: 2 })
}

fn habits(random: &mut SmallRng) -> Habits {
    Habits {
        idempotent: random.random_bool(0.7),
        in_flight: random.random_range(1..=5),
        pause_ms: random.random_range(5..200),
        message_bytes: [20, 200, 20_000][random.random_range(0..3)],
    }
}

pub(crate) fn conditions(random: &mut SmallRng) -> LinkConditions {
    let mut rarely = |most: u32| if random.random_bool(0.4) { random.random_range(0..=most) } else { 0 };
    let (lost, repeated, reordered) = (rarely(500), rarely(500), rarely(500));
    LinkConditions { delay_ms: [1, 3, 20][random.random_range(0..3)], lost, repeated, reordered }
}
