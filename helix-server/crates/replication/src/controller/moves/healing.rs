//! Decides whether the replicas of a node that is down move to others. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::ids::NodeId;
use thiserror::Error;

use crate::controller::image::ClusterImage;

/// The nodes that are down, and for how long.
pub type Outages = BTreeMap<NodeId, Duration>;

/// Why healing does not begin. A large outage is likely to end, and the rest may not hold its data.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum Restraint {
    #[error("healing is off")]
    Off,
    #[error("no healing while more than a third of the nodes are down")]
    ManyNodes,
    #[error("no healing while a whole rack is down")]
    Rack,
    #[error("healing is due in {} s", .0.as_secs() + 1)]
    Early(Duration),
}

/// `after` is `None` if healing is off.
pub fn check(
    image: &ClusterImage,
    down: &Outages,
    after: Option<Duration>,
    node: NodeId,
) -> Result<(), Restraint> {
    let after = after.ok_or(Restraint::Off)?;
    let (all, lost) =
        (Vec::from_iter(image.brokers().map(|it| it.node)), Vec::from_iter(down.keys().copied()));
    let takes_rack = |node: &NodeId| {
        image.rack_of(*node).is_some()
            && image.in_rack_of(*node, &lost) == image.in_rack_of(*node, &all).max(2)
    };
    match after.saturating_sub(down.get(&node).copied().unwrap_or_default()) {
        _ if 3 * lost.len() > all.len() => Err(Restraint::ManyNodes),
        _ if lost.iter().any(takes_rack) => Err(Restraint::Rack),
        left if left.is_zero() || image.is_dead(node) => Ok(()),
        left => Err(Restraint::Early(left)),
    }
}
