//! Counts the bytes that this node sends, by the rack of the receiver.

use std::collections::BTreeMap;

use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::ids::NodeId;

/// The label of a node or client that names no rack.
const UNKNOWN: &str = "unknown";

/// The counters of one node. Its own rack never changes while it runs.
#[derive(Debug, Default)]
pub struct RackMetrics {
    peers: ByRack,
    fetches: ByRack,
    /// The last total of the link to each node.
    links: Mutex<BTreeMap<NodeId, u64>>,
}

#[derive(Debug, Default)]
struct ByRack {
    family: Family<[(&'static str, String); 2], Counter>,
    /// The same counters. A lookup here allocates nothing.
    counters: RwLock<BTreeMap<String, Counter>>,
}

impl ByRack {
    fn add(&self, own: Option<&str>, label: &'static str, rack: Option<&str>, bytes: u64) {
        let rack = rack.unwrap_or(UNKNOWN);
        if let Some(counter) = self.counters.read().get(rack) {
            counter.inc_by(bytes);
            return;
        }
        let labels = [("rack", own.unwrap_or(UNKNOWN).to_owned()), (label, rack.to_owned())];
        let counter = self.family.get_or_create(&labels).clone();
        counter.inc_by(bytes);
        self.counters.write().insert(rack.to_owned(), counter);
    }

    fn sum(&self, counts: impl Fn(&str) -> bool) -> u64 {
        self.counters.read().iter().filter(|(rack, _)| counts(rack)).map(|(_, it)| it.get()).sum()
    }
}

impl RackMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Bytes sent to other nodes, by their rack";
        registry.register("peer_sent_bytes", help, self.peers.family.clone());
        let help = "Bytes of records sent to consumers, by their client.rack: other if no node is there, and \
                    unknown if the fetch names none";
        registry.register("fetch_sent_bytes", help, self.fetches.family.clone());
    }

    /// Adds what a link has sent since the last call, so that removing a node lowers no counter.
    pub fn link_sent(&self, own: Option<&str>, peer: NodeId, rack: Option<&str>, total: u64) {
        let before = self.links.lock().insert(peer, total).unwrap_or(0);
        // A new link to the same node begins at zero.
        self.peers.add(own, "peer_rack", rack, total.checked_sub(before).unwrap_or(total));
    }

    /// The caller bounds the values of `rack`.
    pub fn fetched(&self, own: Option<&str>, rack: Option<&str>, bytes: u64) {
        self.fetches.add(own, "client_rack", rack, bytes);
    }

    /// The bytes to nodes in other racks, to consumers in other racks, and to receivers without a rack.
    pub fn leaving(&self, own: &str) -> [u64; 3] {
        let both = [&self.peers, &self.fetches];
        let [nodes, consumers] = both.map(|it| it.sum(|rack| rack != own && rack != UNKNOWN));
        [nodes, consumers, both.iter().map(|it| it.sum(|rack| rack == UNKNOWN)).sum()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_between_racks_never_fall_and_unknown_racks_count_apart() {
        let (metrics, a, b) = (RackMetrics::default(), Some("a"), Some("b"));
        for (peer, rack, total) in [(2, a, 1000), (3, b, 50), (3, b, 70), (3, b, 5), (4, None, 1)] {
            metrics.link_sent(a, NodeId(peer), rack, total);
        }
        for (rack, bytes) in [(a, 1000), (b, 20), (b, 10), (None, 2)] {
            metrics.fetched(a, rack, bytes);
        }
        assert_eq!(metrics.leaving("a"), [75, 30, 3]);
    }
}
