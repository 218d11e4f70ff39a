//! Finds the racks for the metrics of sent bytes.

use crate::broker::Broker;

impl Broker {
    pub fn rack(&self) -> Option<&str> {
        self.live_config().started().rack.as_deref()
    }

    /// Counts the records of one response. Clients may name any rack, so only those of nodes become labels.
    pub fn count_fetched(&self, client_rack: Option<&str>, bytes: usize) {
        if bytes == 0 {
            return;
        }
        let has_nodes = || self.parts.image.load().brokers().any(|it| it.rack.as_deref() == client_rack);
        let rack = client_rack.map(|rack| if has_nodes() { rack } else { "other" });
        self.metrics().racks().fetched(self.rack(), rack, bytes as u64);
    }

    /// The bytes to a new node count once it has registered its rack.
    pub fn count_sent_to_peers(&self) {
        let image = self.image();
        for (node, total) in self.parts.cluster.sent_by_node().filter(|(it, _)| image.broker(*it).is_some()) {
            self.metrics().racks().link_sent(self.rack(), node, image.rack_of(node), total);
        }
    }
}
