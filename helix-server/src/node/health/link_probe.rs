//! Finds out whose link is slow while the writes of a pair wait for its follower.
//!
//! The lag alone fits a slow link of either node. So the leader sends some bytes to a third node: if they
//! travel no quicker, its own link is the cause.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::coordinator::node_call::Callee;
use crate::ids::NodeId;
use crate::peers::hello::Protocol;

const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// The time in which the rate to the partners is measured. It also lets the last probe leave a slow link.
const MEASURING_TIME: Duration = Duration::from_secs(4);
/// A probe has as many bytes as the partners get in this time.
const PROBE_TIME: Duration = Duration::from_secs(2);
const MIN_PROBE_BYTES: u64 = 4 << 10;
const MAX_PROBE_BYTES: u64 = 4 << 20;
/// One third node may have a slow link itself.
const MAX_THIRD_NODES: usize = 2;
/// A link is sound if it carries the probe at this multiple of the rate to the partners.
const QUICKER_BY: u32 = 2;

/// Runs until it is dropped.
pub(super) async fn run(broker: &Broker) {
    let (health, cluster) = (broker.health(), &broker.parts.cluster);
    loop {
        let partners = health.take_lagging_partners().into_iter().filter_map(|disk| cluster.node_of(disk));
        let partners = BTreeSet::from_iter(partners);
        if partners.is_empty() {
            health.set_own_link_slow(false);
            sleep(IDLE_PAUSE).await;
        } else {
            health.set_own_link_slow(is_own_link_slow(broker, &partners).await);
        }
    }
}

async fn is_own_link_slow(broker: &Broker, partners: &BTreeSet<NodeId>) -> bool {
    let cluster = &broker.parts.cluster;
    let probe = Probe::for_rate(measure_bytes_per_s(broker, partners).await);
    let is_third = |node: &NodeId| {
        !partners.contains(node) && broker.is_alive(*node) && !cluster.is_older(*node, Protocol::PROBES)
    };
    let thirds = Vec::from_iter(cluster.nodes().into_iter().filter(is_third).take(MAX_THIRD_NODES));
    if thirds.is_empty() {
        // Two partners are each other's third node.
        return partners.len() > 1;
    }
    let probes = thirds.into_iter().map(|node| Callee::new(broker, node).probe(probe.bytes, probe.limit));
    join_all(Vec::from_iter(probes)).await.iter().all(Option::is_none)
}

/// The rate of the quickest partner.
async fn measure_bytes_per_s(broker: &Broker, partners: &BTreeSet<NodeId>) -> u64 {
    let sent_to = |partner: &NodeId| {
        let mut all = broker.parts.cluster.sent_by_node();
        all.find(|(node, _)| node == partner).map_or(0, |(_, bytes)| bytes)
    };
    let (began, before) = (Instant::now(), Vec::from_iter(partners.iter().map(sent_to)));
    sleep(MEASURING_TIME).await;
    let sent = partners.iter().zip(before).map(|(partner, before)| sent_to(partner).saturating_sub(before));
    sent.max().unwrap_or(0) / began.elapsed().as_secs().max(1)
}

#[derive(Debug, PartialEq, Eq)]
struct Probe {
    bytes: usize,
    /// A sound link needs less time.
    limit: Duration,
}

impl Probe {
    fn for_rate(bytes_per_s: u64) -> Self {
        let bytes = bytes_per_s.saturating_mul(PROBE_TIME.as_secs()).clamp(MIN_PROBE_BYTES, MAX_PROBE_BYTES);
        let at_that_rate = Duration::from_millis(1000 * bytes / bytes_per_s.max(1)).min(PROBE_TIME);
        Self { bytes: bytes as usize, limit: at_that_rate / QUICKER_BY }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_must_travel_twice_as_fast_as_the_records() {
        for (bytes_per_s, bytes, limit_ms) in
            [(0, 4096, 1000), (60_000, 120_000, 1000), (8 << 20, 4 << 20, 250)]
        {
            assert_eq!(Probe::for_rate(bytes_per_s), Probe { bytes, limit: Duration::from_millis(limit_ms) });
        }
    }
}
