//! The schedules with topics that replicate through the store, and the operator who switches that on and off.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::watch;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use tokio::time::{sleep, timeout};

use crate::clients::call::Nodes;
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, orderly};
use crate::fleet::NO_RACK;
use crate::network::Network;
use crate::plan::TOPIC;
use crate::world::World;

pub(crate) const VIA_STORE: &str = "helix.replicate.via.store";
/// The feature level may be too low for the setting, or the topic may be deleted or closed.
const PATIENCE: Duration = Duration::from_millis(500);
/// The first lane number of the producers with one message in flight.
const ORDERLY_LANES: u32 = 500_000;

/// The settings of the nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ViaStore {
    pub(crate) linger_ms: Option<u64>,
    pub(crate) min_bytes: Option<u64>,
    /// Eight times as many may wait for the store.
    pub(crate) pending_requests: Option<u64>,
    /// Half of these may wait for the store.
    pub(crate) pending_bytes: Option<u64>,
}

impl ViaStore {
    pub(crate) const DEFAULTS: Self =
        Self { linger_ms: None, min_bytes: None, pending_requests: None, pending_bytes: None };

    /// The settings and the racks, for most of the seeds with a store.
    pub(crate) fn new(seed: u64) -> Option<(Self, &'static str)> {
        let random = &mut SmallRng::seed_from_u64(seed.rotate_left(40) ^ 2);
        let racks = *["abcabca", "abcacbb", "aabcbca", "abacbcb", "ab-cabc"].choose(random)?;
        let settings = Self {
            linger_ms: *[Some(1), Some(10), Some(10), Some(50), Self::DEFAULTS.linger_ms].choose(random)?,
            min_bytes: Some(*[1, 1, 300].choose(random)?),
            pending_requests: random.random_bool(0.35).then_some(1 + seed % 2),
            pending_bytes: None,
        };
        random.random_bool(0.75).then_some((settings, racks))
    }

    /// The values of `--set`.
    pub(crate) fn settings(self) -> impl Iterator<Item = String> {
        let all = [
            ("helix.shared.object.linger.ms", self.linger_ms),
            ("helix.shared.object.min.bytes", self.min_bytes),
            ("helix.produce.max.pending.requests", self.pending_requests),
            ("helix.produce.max.pending.bytes", self.pending_bytes),
        ];
        all.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)))
    }
}

/// Half of the clients name one of these racks.
pub(crate) fn maybe_steered(nodes: &Nodes, racks: &str) -> Nodes {
    let racks = racks.chars().filter(|rack| *rack != NO_RACK);
    match nodes.random(|random| racks.choose(random).filter(|_| random.random())) {
        Some(rack) => nodes.in_rack(rack),
        None => nodes.clone(),
    }
}

/// Runs a producer with one message in flight in each of these racks, until `stop` is true.
pub(crate) async fn produce_orderly(
    nodes: Nodes,
    racks: &str,
    ledger: Arc<Ledger>,
    stop: watch::Receiver<bool>,
) {
    let racks = BTreeSet::from_iter(racks.chars().filter(|rack| *rack != NO_RACK));
    let producers = (ORDERLY_LANES..).zip(racks).map(|(lane, rack)| {
        let partition = Partition { topic: TOPIC.to_owned(), number: 0 };
        orderly::run(nodes.in_rack(rack), Arc::clone(&ledger), partition, lane, stop.clone())
    });
    futures_util::future::join_all(producers).await;
}

/// Holds the calls between nodes up again and again, because other faults seldom meet a forwarded batch.
pub(crate) async fn delay_calls(network: Network, nodes: Nodes) {
    let random_time =
        |from_ms: u64, to_ms| Duration::from_millis(nodes.random(|it| it.random_range(from_ms..to_ms)));
    loop {
        // The pause until the next delay, and then its length.
        sleep(random_time(0, 4000)).await;
        network.delay_calls(random_time(500, 3000));
        sleep(random_time(100, 700)).await;
        network.delay_calls(Duration::ZERO);
    }
}

fn topics(nodes: &Nodes) -> Vec<String> {
    let Some(image) = nodes.services().first().map(|it| it.broker.image()) else { return Vec::new() };
    image.topics().map(|it| it.name.clone()).filter(|name| !name.starts_with('_')).collect()
}

async fn try_switch(nodes: &Nodes, topic: &str, is_on: bool) -> bool {
    let setting = [(VIA_STORE, if is_on { "true" } else { "false" })];
    timeout(PATIENCE, admin::configure(nodes, Some(topic), &setting)).await.is_ok()
}

pub(crate) async fn switch_on(world: &World) {
    let nodes = &world.nodes;
    futures_util::future::join_all(topics(nodes).iter().map(|topic| try_switch(nodes, topic, true))).await;
}

/// Changes the setting of one topic after the other, until `stop` is true.
pub(crate) async fn switch(nodes: Nodes, stop: watch::Receiver<bool>) {
    while !stop.get() {
        let topics = topics(&nodes);
        let (topic, is_on, pause_ms) =
            nodes.random(|it| (topics.choose(it), it.random_bool(0.75), it.random_range(0..600)));
        if let Some(topic) = topic {
            try_switch(&nodes, topic, is_on).await;
        }
        // The pause until the next change.
        sleep(Duration::from_millis(pause_ms)).await;
    }
}
