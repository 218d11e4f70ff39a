//! Finds out whose link is slow while the writes of a pair wait for its follower.
//!
//! The lag alone fits a slow link of either node. So the leader exchanges some bytes with a third node: if
//! they travel no quicker, its own link is the cause.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::coordinator::node_call::{Callee, MAX_PROBE_BYTES};
use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;
use tokio::time::{Instant, sleep};

const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// A lag is noticed after some seconds. The buffers of the network have then taken much at once, and take
/// nothing for a long time. So rates count from so many idle pauses earlier.
const EARLIER_SAMPLES: usize = 8;
/// It lets the last probe leave a slow link.
const PROBE_PAUSE: Duration = Duration::from_secs(4);
/// In this time, a sound link carries what the one to the partners does in `PARTNER_TIME`.
const PROBE_LIMIT: Duration = Duration::from_secs(1);
const PARTNER_TIME: Duration = Duration::from_secs(5);
const MIN_PROBE_BYTES: u64 = 4 << 10;
/// One third node may have a slow link itself.
const MAX_THIRD_NODES: usize = 2;

/// The bytes that this node has exchanged with each other one until some moment.
struct Sample {
    at: Instant,
    sent: BTreeMap<NodeId, u64>,
    received: BTreeMap<NodeId, u64>,
}

impl Sample {
    fn take(broker: &Broker) -> Self {
        let cluster = &broker.parts.cluster;
        Self {
            at: Instant::now(),
            sent: cluster.sent_by_node().collect_map(),
            received: cluster.received_by_node().into_iter().collect_map(),
        }
    }
}

/// Runs until it is dropped.
pub(super) async fn run(broker: &Broker) {
    let (health, cluster) = (broker.health(), &broker.parts.cluster);
    let mut earlier = VecDeque::new();
    loop {
        let partners = health.take_lagging_partners().into_iter().filter_map(|disk| cluster.node_of(disk));
        let partners = BTreeSet::from_iter(partners);
        if let Some(first) = earlier.front().filter(|_| !partners.is_empty()) {
            sleep(PROBE_PAUSE).await;
            health.set_own_link_slow(is_own_link_slow(broker, &partners, first).await);
            continue;
        }
        health.set_own_link_slow(false);
        if earlier.len() == EARLIER_SAMPLES {
            earlier.pop_front();
        }
        earlier.push_back(Sample::take(broker));
        sleep(IDLE_PAUSE).await;
    }
}

async fn is_own_link_slow(broker: &Broker, partners: &BTreeSet<NodeId>, first: &Sample) -> bool {
    let cluster = &broker.parts.cluster;
    let is_third = |node: &NodeId| !partners.contains(node) && broker.is_alive(*node);
    let thirds = Vec::from_iter(cluster.nodes().into_iter().filter(is_third).take(MAX_THIRD_NODES));
    if thirds.is_empty() {
        // Two partners are each other's third node.
        return partners.len() > 1;
    }
    let now = Sample::take(broker);
    let out_bytes = probe_bytes(most_growth(partners, &first.sent, &now.sent), now.at - first.at);
    let in_bytes = probe_bytes(most_growth(partners, &first.received, &now.received), now.at - first.at);
    let probe = async |node| {
        Callee::new(broker, node).send_probe(out_bytes, PROBE_LIMIT).await?;
        Callee::new(broker, node).fetch_probe(in_bytes, PROBE_LIMIT).await
    };
    join_all(Vec::from_iter(thirds.into_iter().map(probe))).await.iter().all(Option::is_none)
}

fn most_growth(nodes: &BTreeSet<NodeId>, before: &BTreeMap<NodeId, u64>, now: &BTreeMap<NodeId, u64>) -> u64 {
    let growth = |node| Some(now.get(node)?.saturating_sub(before.get(node).copied().unwrap_or(0)));
    nodes.iter().filter_map(growth).max().unwrap_or(0)
}

/// The size of a probe, after the link to a partner has carried `bytes` in `time`.
fn probe_bytes(bytes: u64, time: Duration) -> u32 {
    let bytes_per_s = bytes / time.as_secs().max(1);
    bytes_per_s.saturating_mul(PARTNER_TIME.as_secs()).clamp(MIN_PROBE_BYTES, MAX_PROBE_BYTES.into()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_has_what_the_partner_gets_in_five_seconds() {
        for (bytes, expected) in [(0, 4096), (600_000, 300_000), (80 << 20, 4 << 20)] {
            assert_eq!(probe_bytes(bytes, Duration::from_secs(10)), expected);
        }
    }
}
