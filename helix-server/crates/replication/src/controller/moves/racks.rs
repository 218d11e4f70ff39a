//! Whether replicas are spread over the racks. Nodes without a rack count as one.

use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;

use crate::controller::image::ClusterImage;

impl ClusterImage {
    pub fn rack_of(&self, node: NodeId) -> Option<&str> {
        self.broker(node)?.rack.as_deref()
    }

    /// How many of these nodes are in the rack of `node`.
    pub fn in_rack_of(&self, node: NodeId, nodes: &[NodeId]) -> usize {
        nodes.iter().filter(|other| self.rack_of(**other) == self.rack_of(node)).count()
    }

    /// The most of these nodes that are in one rack.
    pub fn most_in_one_rack(&self, nodes: &[NodeId]) -> usize {
        nodes.iter().map(|node| self.in_rack_of(*node, nodes)).max().unwrap_or(0)
    }

    /// The number of racks with nodes that stay.
    pub fn rack_count(&self) -> usize {
        self.staying_nodes().map(|node| self.rack_of(node)).collect_set().len()
    }

    /// Whether another node in the place of one of these would spread them better.
    pub fn is_crowded(&self, nodes: &[NodeId]) -> bool {
        let (most, mut others) =
            (self.most_in_one_rack(nodes), self.staying_nodes().filter(|it| !nodes.contains(it)));
        most > 1 && others.any(|other| self.in_rack_of(other, nodes) + 1 < most)
    }
}
