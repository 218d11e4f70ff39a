//! Decides whether a blank node may join a cluster that it has heard of. Pure.
//!
//! Any node can connect and invite it, also one of another cluster that has had this address. So only the nodes
//! count that respond at the addresses of its own `--peers`.

use helix_platform::durable::founded::{FoundedCluster, FoundingMember};
use helix_platform::ids::{ClusterId, NodeId};
use helix_raft::planted;

/// What is at a listed address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listed {
    /// The first attempt to connect has not ended.
    Untried,
    Silent,
    /// A release before 0.4.0, which may have the data of any cluster.
    Outdated,
    Blank,
    Member(ClusterId),
}

/// What a blank node knows.
pub(super) struct Evidence {
    pub(super) me: FoundingMember,
    /// `--cluster-id`.
    pub(super) wanted: Option<ClusterId>,
    /// `--join`.
    pub(super) only_joins: bool,
    /// The other nodes of `--peers`.
    pub(super) listed: Vec<(NodeId, Listed)>,
}

impl Evidence {
    /// `knows_listed` says whether the cluster has all nodes of `--peers` at their addresses, if that is known.
    /// The error says what the node waits for.
    pub(super) fn confirm(&self, record: &FoundedCluster, knows_listed: Option<bool>) -> Result<(), String> {
        let cluster = record.cluster;
        match self.wanted {
            Some(wanted) if wanted != cluster => {
                return Err(format!(
                    "--cluster-id is {wanted}, but the nodes that respond belong to cluster {cluster}: check it, and --peers"
                ));
            }
            None if !record.has_replica(self.me.replica) && !planted("any-invitation-counts") => {}
            _ => return Ok(()),
        }
        let mut members = self.listed.iter().filter_map(|(node, listed)| match listed {
            Listed::Member(cluster) => Some((node, *cluster)),
            _ => None,
        });
        let is_confirmed = match members.next() {
            Some((one, first)) => {
                if let Some((other, second)) = members.find(|(_, second)| *second != first) {
                    return Err(format!(
                        "the nodes of --peers disagree: node {one} belongs to cluster {first}, and node {other} to \
                         {second}. Stop the wrong one, or name the right cluster with --cluster-id"
                    ));
                }
                let is_unknown =
                    |(_, listed): &(NodeId, Listed)| matches!(listed, Listed::Untried | Listed::Outdated);
                first == cluster && !self.listed.iter().any(is_unknown)
            }
            // All founders have lost their disks, and nodes that joined later have the data. Or this machine
            // has gone to a new cluster, and the old one is still looking for it.
            None => {
                record.replica_of(self.me.node).is_some()
                    && (self.only_joins || knows_listed == Some(true))
                    && self.listed.iter().all(|(_, listed)| *listed == Listed::Blank)
            }
        };
        is_confirmed.then_some(()).ok_or_else(|| {
            format!(
                "cluster {cluster} invites this node, but no node of --peers has confirmed it yet: start them, or \
                 name the right cluster with --cluster-id. If this machine has left that cluster, decommission node {} there",
                self.me.node
            )
        })
    }
}

#[test]
fn a_blank_node_joins_only_the_cluster_of_its_peers() {
    use Listed::{Blank, Member, Outdated, Silent, Untried};
    let member =
        |node, disk| FoundingMember { node: NodeId(node), replica: helix_platform::ids::ReplicaId(disk) };
    let [ours, other] = [1, 2].map(|byte| ClusterId::from_bytes([byte; 16]));
    for (founder, wanted, listed, joins) in [
        (3, None, [Member(ours), Silent], true),
        (1, None, [Blank, Member(ours)], true),
        (3, None, [Blank, Blank], true),
        (4, None, [Blank, Blank], false),
        (3, None, [Blank, Silent], false),
        (3, None, [Blank, Outdated], false),
        (3, None, [Member(ours), Untried], false),
        (3, None, [Member(ours), Outdated], false),
        (3, None, [Member(other), Silent], false),
        (3, None, [Member(ours), Member(other)], false),
        (3, Some(ours), [Silent, Member(other)], true),
        (3, Some(other), [Member(ours), Member(ours)], false),
    ] {
        let evidence = Evidence {
            me: member(3, 9),
            wanted,
            only_joins: false,
            listed: (1..).map(NodeId).zip(listed).collect(),
        };
        let verdict = evidence
            .confirm(&FoundedCluster { cluster: ours, members: vec![member(founder, 1)] }, Some(true));
        assert_eq!(verdict.is_ok(), joins, "{founder}, {wanted:?}, {listed:?}: {verdict:?}");
    }
}

#[test]
fn blank_peers_confirm_only_a_cluster_that_knows_them() {
    let member = |disk| FoundingMember { node: NodeId(3), replica: helix_platform::ids::ReplicaId(disk) };
    let record = FoundedCluster { cluster: ClusterId::from_bytes([1; 16]), members: vec![member(1)] };
    for (only_joins, knows_listed, joins) in [
        (false, Some(true), true),
        (false, Some(false), false),
        (false, None, false),
        (true, Some(false), true),
        (true, None, true),
    ] {
        let evidence =
            Evidence { me: member(9), wanted: None, only_joins, listed: vec![(NodeId(1), Listed::Blank)] };
        assert_eq!(evidence.confirm(&record, knows_listed).is_ok(), joins, "{only_joins}, {knows_listed:?}");
    }
}
