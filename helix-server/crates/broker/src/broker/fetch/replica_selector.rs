//! Selects the replica from which a consumer should read: the leader, or a follower in its own rack
//! (KIP-392).

use helix_platform::config::ReplicaSelector;
use helix_platform::ids::NodeId;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::controller::commands::BrokerRegistration;

use crate::broker::Broker;

/// A replica that could serve reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Candidate<'a> {
    node: NodeId,
    rack: Option<&'a str>,
}

/// The follower from which a client in `rack` should read; `None` to stay with the leader. Like Kafka's
/// `RackAwareReplicaSelector`, this prefers a leader in the rack. Among several followers it takes the one
/// with the lowest id, because all of them are in sync.
fn select(rack: &str, leader: NodeId, in_sync: &[Candidate<'_>]) -> Option<NodeId> {
    let near = || in_sync.iter().filter(|candidate| candidate.rack == Some(rack)).map(|near| near.node);
    if near().any(|node| node == leader) { None } else { near().min() }
}

impl Broker {
    /// The follower from which a client in `rack` should read a group that this node leads; `None` if this
    /// node is the best choice. With `is_remote`, the follower needs this node's store, and that must work.
    pub fn preferred_follower(&self, group: GroupId, rack: &str, is_remote: bool) -> Option<NodeId> {
        if self.config().replica_selector_class != ReplicaSelector::RackAware {
            return None;
        }
        let has_store = |disk| {
            let stores = &self.health().view().stores;
            stores.is_same(disk) && stores.report_of(disk).is_some_and(|it| it.is_sound)
        };
        self.follower_in_rack(group, self.parts.node, rack, |it| !is_remote || has_store(it.replica))
    }

    /// A healthy in-sync follower of a group in `rack` that suits, unless the leader is there.
    pub(crate) fn follower_in_rack(
        &self,
        group: GroupId,
        leader: NodeId,
        rack: &str,
        suits: impl Fn(&BrokerRegistration) -> bool,
    ) -> Option<NodeId> {
        let known = self.leaders().get(group)?;
        let image = self.image();
        let brokers =
            known.in_sync.iter().filter_map(|replica: &ReplicaId| image.broker_of_replica(*replica));
        let candidates: Vec<Candidate<'_>> = brokers
            .filter(|broker| broker.rack.as_deref() == Some(rack) && (broker.node == leader || suits(broker)))
            .filter(|broker| self.is_alive(broker.node) && !self.health().fitness(broker.replica).is_sick())
            .map(|broker| Candidate { node: broker.node, rack: broker.rack.as_deref() })
            .collect();
        select(rack, leader, &candidates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_in_sync_replica_in_the_rack_is_selected() {
        let at = |node, rack| Candidate { node: NodeId(node), rack };
        let all = [at(1, Some("a")), at(3, Some("b")), at(2, Some("b")), at(4, None)];
        let chosen =
            |rack, leader, in_sync: &[Candidate<'_>]| select(rack, NodeId(leader), in_sync).map(|n| n.0);
        assert_eq!(chosen("b", 1, &all), Some(2));
        assert_eq!(chosen("b", 1, &all[..2]), Some(3), "node 2 is not in sync");
        assert_eq!(chosen("b", 3, &all), None, "the leader is in the rack");
        assert_eq!(chosen("a", 1, &all), None);
        assert_eq!(chosen("c", 1, &all), None, "no replica is in the rack");
    }
}
