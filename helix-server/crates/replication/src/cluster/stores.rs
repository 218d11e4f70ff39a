//! Which nodes share the store of tiered topics. Pure.
//!
//! Each process puts a random token into its store. Two nodes share one if each finds the token of the other,
//! which not even a copy of the bucket allows.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ids::NodeId;
use helix_platform::ops::reports::tier::StoreReport;
use helix_raft::{ReplicaId, planted};

/// The tokens that a node has listed in its store.
pub type Tokens = BTreeSet<(NodeId, u64)>;

#[derive(Debug, Clone)]
pub struct Peer {
    pub node: NodeId,
    pub is_alive: bool,
    /// The peer's last report, if there was any.
    pub report: Option<StoreReport>,
}

/// The conclusions of this node. An outage takes no proof back.
#[derive(Clone, Debug, Default)]
pub struct Stores {
    pub own: StoreReport,
    pub peers: BTreeMap<ReplicaId, Peer>,
    /// The peers with this node's store.
    same: BTreeSet<ReplicaId>,
    /// Most nodes with a store have that of this one.
    pub is_shared: bool,
    /// Why the store has been unusable for a while, and what to do.
    pub fault: Option<String>,
    /// The store of another node has worked meanwhile, so this node should lead no tiered partition.
    pub hands_over: bool,
}

impl Peer {
    pub fn token(&self) -> Option<u64> {
        self.report.as_ref()?.token
    }

    fn shares(&self, own: u64, listed: &Tokens) -> bool {
        let sees_own = self.report.as_ref().is_some_and(|it| it.seen.contains(&own));
        match self.token() {
            Some(token) => listed.contains(&(self.node, token)) && (sees_own || !self.is_alive),
            // The peer has had this store at some time.
            None => !self.is_alive && listed.iter().any(|(node, _)| *node == self.node),
        }
    }
}

impl Stores {
    /// `own.is_sound` says only whether the store works.
    pub fn compare(mut own: StoreReport, listed: &Tokens, peers: BTreeMap<ReplicaId, Peer>) -> Self {
        own.seen = peers
            .values()
            .filter_map(|it| it.token().filter(|token| listed.contains(&(it.node, *token))))
            .collect();
        let counted = || peers.iter().filter(|(_, it)| it.report.as_ref().is_none_or(|it| it.has_store));
        let is_same = |peer: &Peer| {
            own.token.is_some_and(|own| peer.shares(own, listed) || planted("any-store-counts"))
        };
        let same = BTreeSet::from_iter(counted().filter(|(_, it)| is_same(it)).map(|(disk, _)| *disk));
        let is_shared = own.token.is_some() && 2 * same.len() >= counted().count();
        own.is_sound &= is_shared;
        Self { own, peers, same, is_shared, fault: None, hands_over: false }
    }

    /// The reports of all nodes, this one included.
    pub fn reports(&self) -> impl Iterator<Item = &StoreReport> {
        self.peers.values().filter_map(|it| it.report.as_ref()).chain([&self.own])
    }

    pub fn report_of(&self, disk: ReplicaId) -> Option<&StoreReport> {
        self.peers.get(&disk).filter(|it| it.is_alive)?.report.as_ref()
    }

    /// Whether a peer would serve tiered partitions worse than this node.
    pub fn is_worse(&self, disk: ReplicaId) -> bool {
        self.own.is_sound && self.report_of(disk).is_some_and(|it| !it.is_sound)
    }

    /// Whether a peer finds all objects that this node finds.
    pub fn is_same(&self, disk: ReplicaId) -> bool {
        let nobody_has_one = || self.report_of(disk).is_some() && self.reports().all(|it| !it.has_store);
        self.same.contains(&disk) || nobody_has_one()
    }
}

#[test]
fn a_store_is_shared_if_most_nodes_find_each_other_there() {
    let report = |token, seen: &[u64]| StoreReport {
        has_store: true,
        token: Some(token),
        seen: seen.into(),
        ..StoreReport::default()
    };
    let peer = |report| Peer { node: NodeId(2), is_alive: true, report };
    let (same, original, other) =
        (peer(Some(report(20, &[10]))), peer(Some(report(20, &[]))), peer(Some(report(21, &[10]))));
    for (peers, expected) in [
        (vec![], true),
        (vec![same.clone(), other.clone()], true),
        (vec![same, other.clone(), other], false),
        // This node has a copy of the bucket.
        (vec![original], false),
        (vec![peer(None)], false),
        (vec![Peer { is_alive: false, ..peer(None) }], true),
        (vec![Peer { is_alive: false, node: NodeId(3), ..peer(None) }], false),
        (vec![peer(Some(StoreReport::default()))], true),
    ] {
        let stores = Stores::compare(
            report(10, &[]),
            &[(NodeId(2), 20)].into(),
            (0..).map(ReplicaId).zip(peers).collect(),
        );
        assert_eq!(stores.is_shared, expected, "{stores:?}");
    }
}
