//! Chooses the nodes that vote in the metadata group. Pure.

use super::image::ClusterImage;
use crate::ids::NodeId;

/// The voters that the group should have instead of its current ones; `None` if they should stay.
///
/// A cluster gets three voters from three nodes on, and five from five on. A voter stays one until its node
/// is drained.
pub(crate) fn next(image: &ClusterImage, is_alive: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let current = image.voters().iter().filter_map(|disk| image.broker_of_replica(*disk));
    let current: Vec<NodeId> = current.map(|broker| broker.node).collect();
    let mut voters: Vec<NodeId> = current.iter().copied().filter(|node| !image.is_draining(*node)).collect();
    let loses_one = voters.len() < current.len();
    let wanted = match image.staying_nodes().count() {
        0..=2 => 1,
        3 | 4 => 3,
        _ => 5,
    };
    let rack = |node: &NodeId| image.broker(*node).and_then(|broker| broker.rack.as_ref());
    while voters.len() < wanted {
        let candidates = image.staying_nodes().filter(|node| is_alive(*node) && !voters.contains(node));
        let in_rack = |node: &NodeId| voters.iter().filter(|voter| rack(voter) == rack(node)).count();
        let Some(best) = candidates.min_by_key(in_rack) else { break };
        voters.push(best);
    }
    // An even number survives no more than the odd one below it, so the group grows by two at once.
    let is_enough = voters.len() >= wanted || (loses_one && voters.len() >= 3);
    (is_enough && voters != current).then_some(voters)
}
