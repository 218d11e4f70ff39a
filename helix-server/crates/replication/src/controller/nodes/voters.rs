//! Chooses the nodes that vote in the metadata group. Pure.

use helix_platform::ids::NodeId;

use crate::controller::image::ClusterImage;

/// The voters that the group should have instead of its current ones; `None` if they should stay.
///
/// A cluster gets three voters from three nodes on, and five from five on.  A voter stays one until its node
/// is drained, or another node can take its place because it is dead or its rack has too many.
pub fn next(image: &ClusterImage, is_alive: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let current = image.voters().iter().filter_map(|disk| image.broker_of_replica(*disk));
    let current: Vec<NodeId> = current.map(|broker| broker.node).collect();
    let mut voters: Vec<NodeId> = current.iter().copied().filter(|node| !image.is_draining(*node)).collect();
    let loses_one = voters.len() < current.len();
    let wanted = match image.staying_nodes().count() {
        0..=2 => 1,
        3 | 4 => 3,
        _ => 5,
    };
    let best = |voters: &[NodeId]| {
        let candidates = image.staying_nodes().filter(|node| is_alive(*node) && !voters.contains(node));
        candidates.filter(|node| !image.is_dead(*node)).min_by_key(|node| image.in_rack_of(*node, voters))
    };
    while voters.len() < wanted
        && let Some(best) = best(&voters)
    {
        voters.push(best);
    }
    let is_complete = voters.len() >= wanted;
    if !is_complete && !loses_one {
        // An even number survives no more than the odd one below it, so the group grows by two at once.
        voters.clone_from(&current);
    }
    while let Some(new) = best(&voters) {
        let unfitness =
            |node: NodeId| (image.is_dead(node), image.in_rack_of(node, &voters), !is_alive(node));
        let worst = (0..voters.len()).max_by_key(|place| unfitness(voters[*place]))?;
        if unfitness(voters[worst]) <= (false, image.in_rack_of(new, &voters) + 1, true) {
            break;
        }
        voters[worst] = new;
    }
    // Four voters don't survive the loss of a rack with two of them, but three do.
    let paired = Vec::from_iter(voters.iter().copied().filter(|node| image.in_rack_of(*node, &voters) > 1));
    if let (3, 4, &[one, other]) = (wanted, voters.len(), &paired[..]) {
        voters.retain(|node| *node != if is_alive(one) { other } else { one });
    }
    let is_enough = is_complete || !loses_one || voters.len() >= 3;
    let has_majority = 2 * voters.iter().filter(|node| is_alive(**node)).count() > voters.len();
    (is_enough && has_majority && voters != current).then_some(voters)
}
