//! Remembers the clusters that have recently called this node, or responded in place of its peers. Pure.

use std::collections::HashMap;

use helix_platform::ids::{ClusterId, NodeId};

/// Any node can connect, so only this many clusters are remembered.
const MAX_CLUSTERS: usize = 8;
/// A node tries to reach a missing one at least every two seconds.
const REMEMBERED_MS: u64 = 10_000;

/// A node of another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encounter {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    /// Its peer address, if it has named one.
    pub(crate) address: Option<String>,
}

impl std::fmt::Display for Encounter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The other node chooses its address, which must not control a terminal.
        let address = self.address.as_ref().map(|it| format!(" ({})", it.escape_debug()));
        write!(f, "node {}{} of cluster {}", self.node, address.unwrap_or_default(), self.cluster)
    }
}

/// The last encounter with each cluster, and its time.
#[derive(Default)]
pub(crate) struct OtherClusters(HashMap<ClusterId, (Encounter, u64)>);

impl OtherClusters {
    pub(crate) fn note(&mut self, encounter: Encounter, now_ms: u64) {
        self.0.retain(|_, (_, at_ms)| now_ms < *at_ms + REMEMBERED_MS);
        if self.0.len() < MAX_CLUSTERS || self.0.contains_key(&encounter.cluster) {
            self.0.insert(encounter.cluster, (encounter, now_ms));
        }
    }

    /// Leaves out `own`, which the node may have joined since.
    pub(crate) fn recent(&self, own: Option<ClusterId>, now_ms: u64) -> Vec<Encounter> {
        let recent =
            self.0.values().filter(|(it, at_ms)| Some(it.cluster) != own && now_ms < at_ms + REMEMBERED_MS);
        let mut found = Vec::from_iter(recent.map(|(it, _)| it.clone()));
        found.sort_by_cached_key(|it| it.cluster.to_string());
        found
    }
}

#[test]
fn a_few_clusters_are_remembered_for_a_while() {
    let of = |byte| Encounter { cluster: ClusterId::from_bytes([byte; 16]), node: NodeId(4), address: None };
    let mut clusters = OtherClusters::default();
    (0..20).for_each(|byte| clusters.note(of(byte), 0));
    assert_eq!(clusters.recent(None, 1).len(), MAX_CLUSTERS);
    clusters.note(of(1), 1);
    assert_eq!(clusters.recent(None, REMEMBERED_MS), [of(1)]);
    assert_eq!(clusters.recent(Some(of(1).cluster), REMEMBERED_MS), []);
    clusters.note(of(19), REMEMBERED_MS + 1);
    assert_eq!(clusters.recent(None, REMEMBERED_MS + 1), [of(19)]);
}
