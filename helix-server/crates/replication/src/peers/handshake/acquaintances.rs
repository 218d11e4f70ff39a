//! What the members of clusters have told a blank node of their other nodes. Pure.

use std::collections::{BTreeMap, HashMap};

use helix_platform::ids::{ClusterId, NodeId};

/// Any node can connect, so only this many clusters are remembered.
const MAX_CLUSTERS: usize = 8;

/// For each cluster, whether it has all other nodes of `--peers`, at their listed addresses.
#[derive(Default)]
pub(crate) struct Acquaintances(HashMap<ClusterId, bool>);

impl Acquaintances {
    /// A `member` of `cluster` has named these nodes, perhaps with several addresses each. A member that leaves
    /// itself out has no metadata yet, so its cluster may have further nodes.
    pub(crate) fn learn(
        &mut self,
        cluster: ClusterId,
        member: NodeId,
        nodes: &[(NodeId, String)],
        listed: &BTreeMap<NodeId, String>,
    ) {
        let has = |(node, address): (&NodeId, &String)| {
            nodes.iter().any(|(other, at)| other == node && at.eq_ignore_ascii_case(address))
        };
        let knows_listed = listed.iter().all(has);
        let is_complete = nodes.iter().any(|(node, _)| *node == member);
        let has_room = self.0.len() < MAX_CLUSTERS || self.0.contains_key(&cluster);
        if (knows_listed || is_complete) && has_room {
            // One member is enough, because another one may have old metadata.
            *self.0.entry(cluster).or_default() |= knows_listed;
        }
    }

    /// `None` if no member could tell.
    pub(crate) fn knows_listed(&self, cluster: ClusterId) -> Option<bool> {
        self.0.get(&cluster).copied()
    }
}

#[test]
fn a_cluster_knows_a_peer_only_by_its_id_and_its_address() {
    let named =
        |nodes: &[(i32, &str)]| Vec::from_iter(nodes.iter().map(|(id, at)| (NodeId(*id), (*at).to_owned())));
    let listed = BTreeMap::from_iter(named(&[(1, "a:1"), (2, "b:1")]));
    let (cluster, member) = (ClusterId::from_bytes([1; 16]), NodeId(4));
    for (nodes, knows) in [
        (&[(1, "a:1"), (2, "proxy:1"), (2, "B:1")][..], Some(true)),
        (&[(1, "a:1"), (2, "other:1"), (4, "d:1")], Some(false)),
        (&[(1, "b:1"), (2, "a:1"), (4, "d:1")], Some(false)),
        (&[(1, "a:1"), (4, "d:1")], Some(false)),
        (&[(1, "a:1")], None),
    ] {
        let mut acquaintances = Acquaintances::default();
        acquaintances.learn(cluster, member, &named(nodes), &listed);
        assert_eq!(acquaintances.knows_listed(cluster), knows, "{nodes:?}");
        acquaintances.learn(cluster, member, &named(&[(4, "d:1")]), &listed);
        assert_eq!(acquaintances.knows_listed(cluster), Some(knows == Some(true)), "{nodes:?}");
    }
}
