//! Derives the plan of a simulation from its seed.

use helix_platform::config::ServerConfig;
use helix_platform::config::topic::compaction::HeadSizes;
use helix_platform::levels::Level;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clients::producer::Habits;
use crate::clients::transactor;
use crate::epilogue::Epilogue;
use crate::faults::{self, FAULTS, Fault};
use crate::fleet::{DIR_SEEDS, Fleet};
use crate::network::{LinkConditions, Place};
use crate::process::Sickness;
use crate::sizes::Sizes;
use crate::swarm::{self, Disaster, SWARM_SEEDS};
use crate::via_store::ViaStore;
use crate::witness::Promises;

/// The topic that exists during the whole simulation.
pub(crate) const TOPIC: &str = "main";
/// Partitions of the topic with the consumer groups.
pub(crate) const GROUPS_PARTITIONS: i32 = 2;
/// The names and replicas of the further topics in schedules with few replicas.
pub(crate) const SMALL_TOPICS: [(&str, i16); 2] = [("one", 1), ("two", 2)];
pub(crate) const SMALL_PARTITIONS: i32 = 2;

/// A schedule with topics of one and two replicas, disks that come back, an operator, and new clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FewReplicas {
    /// The replicas of the topic with the consumer groups.
    pub(crate) of_groups: i16,
    /// The operator forces partitions with up to this many replicas. The next disk is lost only once all others
    /// have replaced the last one.
    pub(crate) forced_up_to: usize,
}

/// All of these seeds have topics that continue on one of two replicas. Of the others, a sixth has.
const PAIR_SEEDS: std::ops::Range<u64> = 1_000_000_000..2_000_000_000;

/// The topics with `helix.isr.shrink.enable`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shrinking {
    None,
    /// Those of [`FewReplicas`], whose last disk may be lost.
    Small,
    /// The main, the compacted and the transactional ones.
    Main,
}

impl Shrinking {
    fn new(seed: u64) -> Self {
        if PAIR_SEEDS.contains(&seed) {
            [Self::Main, Self::Main, Self::Small][(seed % 3) as usize]
        } else {
            // One for each round of the faults. Scripted tests build on the plans of the first.
            [Self::None, Self::Main, Self::Small][(seed / FAULTS.len() as u64 % 3) as usize]
        }
    }
}

/// The compacted topic, and how the nodes compact.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Compaction {
    pub(crate) keys: u32,
    /// Each round compacts everything.
    pub(crate) is_eager: bool,
    /// The policy is `compact,delete`.
    pub(crate) deletes: bool,
    /// Its settings and the throttle of moves change, and some timestamps are in the future.
    pub(crate) is_restless: bool,
    pub(crate) delete_retention_ms: u64,
    backoff_ms: u64,
    pub(crate) key_bytes: u64,
    least_bytes: u64,
    pub(crate) sizes: HeadSizes,
}

impl Compaction {
    fn new(random: &mut SmallRng) -> Self {
        let mut one_of = |values: &[u64]| values[random.random_range(0..values.len())];
        Self {
            keys: one_of(&[5, 40, 200]) as u32,
            is_eager: one_of(&[0, 1]) == 1,
            deletes: one_of(&[0, 0, 1]) == 1,
            is_restless: one_of(&[0, 1]) == 1,
            delete_retention_ms: one_of(&[0, 500, 3000]),
            backoff_ms: one_of(&[300, 1000]),
            key_bytes: one_of(&[512, 1 << 20]),
            least_bytes: one_of(&[0, 64 << 20]),
            sizes: HeadSizes {
                piece_bytes: one_of(&[3000, 20_000]),
                page_bytes: one_of(&[100, 1000]) as usize,
            },
        }
    }

    /// The topic's `segment.ms`. Unless the plan is eager, it spares the records of a few rounds.
    pub(crate) const fn segment_ms(self) -> &'static str {
        match (self.is_eager, self.backoff_ms) {
            (true, _) => "1",
            (false, ..1000) => "1500",
            (false, _) => "4000",
        }
    }

    /// The same, but everything is compacted at once, and tombstones go in the pass after that.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) const fn at_once(self) -> Self {
        Self { is_eager: true, deletes: false, delete_retention_ms: 0, backoff_ms: 300, ..self }
    }

    pub(crate) fn configure(&self, config: &mut ServerConfig) {
        config.head_sizes = self.sizes;
        config.broker.cleaner_backoff_ms = self.backoff_ms as i64;
        config.broker.cleaner_key_bytes = Some(self.key_bytes as i64);
        config.broker.compaction_least_bytes = self.least_bytes;
    }
}

/// Everything that is decided before the simulation begins.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The nodes that found the cluster.
    pub(crate) nodes: usize,
    /// Further machines, which may join.
    pub(crate) spares: usize,
    /// The mean pause between two requests to move a partition.
    pub(crate) moves_pause_ms: Option<u64>,
    pub(crate) synced: bool,
    /// Nodes that are not `synced` name `replication-only`, so an only replica doesn't sync either.
    pub(crate) names_unsynced: bool,
    /// Machines may lose power even if that loses acknowledged data.
    pub(crate) harsh: bool,
    /// Whether more may be lost than is guaranteed.
    pub(crate) may_lose: bool,
    /// The possible faults, with their weights.
    pub(crate) faults: Vec<(Fault, u32)>,
    pub(crate) partitions: i32,
    pub(crate) few_replicas: Option<FewReplicas>,
    pub(crate) shrinking: Shrinking,
    /// During the faults, the operator runs `recover --force` and ignores the plan.
    pub(crate) forces_by_hand: bool,
    pub(crate) disaster: Disaster,
    pub(crate) epilogue: Option<Epilogue>,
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
    pub(crate) sizes: Sizes,
    pub(crate) fleet: Fleet,
    /// It begins before all other faults, and lasts through them.
    pub(crate) sickness: Option<(Place, Sickness)>,
    pub(crate) extras: Extras,
    pub(crate) compaction: Compaction,
    /// Every second group, from this one on, has members of both protocols.
    pub(crate) first_mixed_group: usize,
    /// For each transactor, whether it follows KIP-890.
    pub(crate) transactors: Vec<bool>,
    /// With a low `transaction.max.timeout.ms`, leaders soon ask whether a transaction hangs.
    pub(crate) max_transaction_ms: Option<u64>,
    /// The length of the schedule.
    pub(crate) steps: u64,
    pub(crate) random: SmallRng,
}

/// What clients do besides writing and reading.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the seed switches each on or off")]
pub(crate) struct Extras {
    /// Half of the connections go through the node's connection code, and some are cut.
    pub(crate) streams: bool,
    pub(crate) fetch_sessions: bool,
    pub(crate) lagging_reader: bool,
    pub(crate) deletes_records: bool,
    pub(crate) quotas: bool,
    pub(crate) acls: bool,
    pub(crate) mirror: bool,
    pub(crate) schemas: bool,
    pub(crate) shares: bool,
    /// The seed of the store, if the nodes have one. Topics without compaction are tiered then.
    pub(crate) store: Option<u64>,
    /// Topics replicate through the store, and some clients name their rack.
    pub(crate) via_store: Option<ViaStore>,
}

impl Plan {
    pub(crate) fn new(seed: u64, steps: u64) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed);
        // Consecutive seeds take turns, so that any few dozen have every kind of fault often.
        let focus = FAULTS[(seed % FAULTS.len() as u64) as usize].0;
        let synced = random.random_bool(0.5);
        let harsh = focus == Fault::PowerEverywhere || random.random_bool(if synced { 0.5 } else { 0.3 });
        let tears_transactions = focus == Fault::PowerEverywhere && !synced;
        let nodes = if random.random_bool(0.25) || tears_transactions { 5 } else { 3 };
        let has_few = focus.needs_few_replicas() || focus.needs_pairs() || random.random_bool(0.25);
        let releases = (focus == Fault::Release || random.random_bool(0.2)).then(|| releases(random, nodes));
        let is_long = has_few || PAIR_SEEDS.contains(&seed);
        let shrinking = match is_long {
            _ if focus.needs_pairs() => Shrinking::Main,
            true => Shrinking::new(seed),
            false => Shrinking::None,
        };
        let has_few = is_long && shrinking != Shrinking::Main;
        let changes_nodes = matches!(focus, Fault::Join | Fault::Drain | Fault::Death);
        let is_swarm = SWARM_SEEDS.contains(&seed);
        let acls = (is_swarm || (releases.is_none() && !changes_nodes)) && random.random_bool(0.25);
        // The simulated nodes have no TLS, and a cluster with ACLs refuses new nodes without it.
        let has_spares = (is_swarm || nodes == 3) && !acls && (changes_nodes || random.random_bool(0.8));
        Self {
            spares: if has_spares { random.random_range(1..=2) } else { 0 },
            moves_pause_ms: Some([100, 400, 1500][random.random_range(0..3)]),
            transactors: transactors(seed, tears_transactions),
            first_mixed_group: usize::from(seed % 7 < 2),
            sickness: (seed % 9 == 4)
                .then(|| ((seed / 72 % 3) as Place, Sickness::ALL[(seed / 9 % 8) as usize])),
            nodes,
            synced,
            names_unsynced: seed % 23 >= 19,
            max_transaction_ms: Some(transactor::TIMEOUT_MS),
            harsh,
            may_lose: harsh && !synced,
            shrinking,
            forces_by_hand: seed % 5 == 2,
            disaster: Disaster::new(seed),
            epilogue: Epilogue::of(seed),
            faults: swarm::thin_out(seed, focus, faults::weights(focus, has_few, shrinking)),
            few_replicas: has_few
                .then(|| FewReplicas { of_groups: random.random_range(1..=3), forced_up_to: 2 }),
            partitions: random.random_range(1..=3),
            producers: (0..random.random_range(1..=3)).map(|_| habits(random)).collect(),
            conditions: conditions(random),
            pause_ms: random.random_range(50..1500),
            consumer_groups: if random.random_bool(0.4) { consumer_groups(random) } else { Vec::new() },
            elections_pause_ms: random.random_bool(0.25).then(|| random.random_range(20..2000)),
            leader_return_delay_ms: random.random_bool(0.25).then(|| random.random_range(0..300)),
            topics_come_and_go: random.random_bool(0.4),
            retention_bytes: random.random_bool(0.4).then(|| random.random_range(50_000..800_000)),
            sizes: Sizes::new(random),
            fleet: Fleet::new(seed, focus == Fault::Death, releases.is_some()),
            extras: Extras {
                streams: random.random_bool(0.5),
                fetch_sessions: random.random_bool(0.5),
                lagging_reader: random.random_bool(0.4),
                deletes_records: random.random_bool(0.3),
                quotas: random.random_bool(0.25),
                mirror: seed % 11 < 4,
                schemas: seed % 17 < 7,
                shares: seed % 19 < 9,
                store: (seed % 13 < 6).then_some(seed),
                via_store: None,
                acls,
            },
            releases,
            compaction: Compaction::new(random),
            // More partitions and nodes use up more steps, and healing takes seconds.
            steps: steps
                * if focus == Fault::Death {
                    4
                } else {
                    1 + u64::from(is_long || tears_transactions || DIR_SEEDS.contains(&seed))
                },
            random: random.clone(),
        }
        .with_via_store()
    }

    fn with_via_store(mut self) -> Self {
        if let Some((settings, racks)) = self.extras.store.and_then(ViaStore::new) {
            (self.extras.via_store, self.fleet.racks) = (Some(settings), racks);
        }
        self
    }

    /// The racks that clients may name.
    pub(crate) fn client_racks(&self) -> &'static str {
        if self.extras.via_store.is_some() { self.fleet.racks } else { "" }
    }

    pub(crate) fn named_durability(&self) -> Option<&'static str> {
        if self.synced { Some("fsync") } else { self.names_unsynced.then_some("replication-only") }
    }

    pub(crate) const fn machines(&self) -> usize {
        self.nodes + self.spares
    }

    pub(crate) fn promises(&self) -> Promises {
        let (synced, may_lose, few_replicas) = (self.synced, self.may_lose, self.few_replicas.is_some());
        let may_shrink = self.shrinking != Shrinking::None;
        Promises {
            synced,
            only_replica_syncs: synced || !self.names_unsynced,
            founders: self.nodes,
            may_lose,
            few_replicas: few_replicas || may_shrink,
            may_shrink,
        }
    }
}

fn consumer_groups(random: &mut SmallRng) -> Vec<usize> {
    (0..random.random_range(1..=2)).map(|_| random.random_range(1..=4)).collect()
}

fn transactors(seed: u64, are_needed: bool) -> Vec<bool> {
    let mut random = SmallRng::seed_from_u64(!seed);
    let count = random.random_range(0..=2).max(if are_needed { 2 } else { 0 });
    (0..count).map(|_| random.random()).collect()
}

fn releases(random: &mut SmallRng, nodes: usize) -> (u64, Vec<Level>) {
    let raise_after_ms = random.random_range(0..10_000);
    let earlier = if raise_after_ms % 3 == 0 { Level(Level::NEWEST.0 - 1) } else { Level::LOWEST_SERVED };
    let newest = (0..nodes).map(|_| if random.random_bool(0.6) { earlier } else { Level::NEWEST });
    (raise_after_ms, newest.collect())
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
