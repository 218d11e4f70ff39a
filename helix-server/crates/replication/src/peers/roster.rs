//! The other nodes of the cluster: the links to them, their disks, and the newest process seen on each disk.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use arc_swap::ArcSwap;
use helix_platform::ids::{Incarnation, NodeId, ReplicaId};
use helix_platform::ordered::CollectOrdered;
use helix_raft::planted;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::handshake::hello::{EarlierRun, Identity, Introduction, Refusal};
use super::options::PeerLimits;
use super::outbound::addresses::Source;
use super::outbound::link::Link;

pub(super) struct Roster {
    /// The other nodes of `--peers`.
    listed: BTreeMap<NodeId, String>,
    limits: PeerLimits,
    streams: usize,
    links: ArcSwap<BTreeMap<NodeId, Arc<Link>>>,
    /// Takes new links to their tasks. Locked while `links` changes.
    added: Mutex<mpsc::UnboundedSender<Arc<Link>>>,
    /// The disks of nodes that have left.
    removed: Mutex<BTreeMap<ReplicaId, NodeId>>,
    /// The nodes whose disks a connection has shown. Locked while `routes` changes.
    met: Mutex<BTreeSet<NodeId>>,
    /// The link to the node that has each disk.
    routes: ArcSwap<BTreeMap<ReplicaId, Arc<Link>>>,
    /// The newest incarnation seen of each disk.
    incarnations: Mutex<HashMap<ReplicaId, Incarnation>>,
    /// The last process that was seen on each disk.
    runs: Mutex<BTreeMap<ReplicaId, EarlierRun>>,
}

impl Roster {
    /// `peers` are the nodes of `--peers` with their addresses; `me` may be among them. Also returns where
    /// each link arrives once.
    pub(super) fn new(
        me: NodeId,
        peers: &[(NodeId, String)],
        limits: PeerLimits,
        streams: usize,
    ) -> (Self, mpsc::UnboundedReceiver<Arc<Link>>) {
        let (added, links) = mpsc::unbounded_channel();
        let roster = Self {
            listed: peers.iter().filter(|(node, _)| *node != me).cloned().collect_map(),
            limits,
            streams,
            links: ArcSwap::default(),
            added: Mutex::new(added),
            removed: Mutex::default(),
            met: Mutex::default(),
            routes: ArcSwap::default(),
            incarnations: Mutex::default(),
            runs: Mutex::default(),
        };
        for (node, address) in &roster.listed {
            roster.add(*node, Source::Listed, address).confirm();
        }
        (roster, links)
    }

    /// Sorted by node.
    pub(super) fn links(&self) -> Vec<Arc<Link>> {
        self.links.load().values().cloned().collect()
    }

    pub(super) fn link_to(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.load().get(&node).cloned()
    }

    /// Notes an address of a node, and returns the link to it: a new one if there is none.
    pub(super) fn add(&self, node: NodeId, source: Source, address: &str) -> Arc<Link> {
        let added = self.added.lock();
        self.link_to(node).inspect(|link| link.learn_address(source, address)).unwrap_or_else(|| {
            let link = Arc::new(Link::new(node, &self.limits, self.streams));
            self.listed.get(&node).inspect(|listed| link.learn_address(Source::Listed, listed));
            link.learn_address(source, address);
            let mut links = BTreeMap::clone(&self.links.load());
            links.insert(node, Arc::clone(&link));
            self.links.store(Arc::new(links));
            // The receiver is gone once the node stops.
            let _sent = added.send(Arc::clone(&link));
            link
        })
    }

    /// The other nodes of `--peers`, with their addresses.
    pub(super) const fn listed(&self) -> &BTreeMap<NodeId, String> {
        &self.listed
    }

    pub(super) fn is_listed(&self, node: NodeId) -> bool {
        self.listed.contains_key(&node)
    }

    /// Ends the link to a node.
    pub(super) fn remove(&self, node: NodeId) {
        let (_changing, mut met) = (self.added.lock(), self.met.lock());
        let mut links = BTreeMap::clone(&self.links.load());
        links.remove(&node).inspect(|link| link.end());
        self.links.store(Arc::new(links));
        met.remove(&node);
        self.change_route(node, None);
    }

    /// Whether neither `--peers` nor the cluster has another node.
    pub(super) fn is_alone(&self) -> bool {
        self.listed.is_empty() && self.links.load().is_empty()
    }

    pub(super) fn set_removed(&self, disks: &BTreeMap<ReplicaId, NodeId>) {
        self.removed.lock().extend(disks);
    }

    pub(super) fn is_removed(&self, disk: ReplicaId) -> bool {
        self.removed.lock().contains_key(&disk)
    }

    /// Whether a node of this id has left.
    pub(super) fn has_left(&self, node: NodeId) -> bool {
        self.removed.lock().values().any(|removed| *removed == node)
    }

    pub(super) fn route_to(&self, replica: ReplicaId) -> Option<Arc<Link>> {
        self.routes.load().get(&replica).cloned()
    }

    /// Records that a node has this disk. Only a connection, which `is_met` stands for, overrides what one
    /// has shown.
    pub(super) fn set_route(&self, node: NodeId, replica: ReplicaId, is_met: bool) {
        let mut met = self.met.lock();
        met.extend(is_met.then_some(node));
        let is_known = self.route_to(replica).is_some_and(|link| link.node == node);
        if !is_known && (is_met || !met.contains(&node)) {
            self.change_route(node, self.link_to(node).map(|link| (replica, link)));
        }
    }

    /// A node has one disk, so this one replaces the disk known before.
    fn change_route(&self, node: NodeId, route: Option<(ReplicaId, Arc<Link>)>) {
        let mut routes = BTreeMap::clone(&self.routes.load());
        routes.retain(|_, known| known.node != node);
        routes.extend(route);
        self.routes.store(Arc::new(routes));
    }

    /// The known disks of the other nodes, sorted.
    pub(super) fn replicas(&self) -> Vec<ReplicaId> {
        self.routes.load().keys().copied().collect()
    }

    /// The disk of a node, if it is known.
    pub(super) fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.routes.load().iter().find(|(_, link)| link.node == node).map(|(replica, _)| *replica)
    }

    pub(super) fn incarnation_of(&self, replica: ReplicaId) -> Option<Incarnation> {
        self.incarnations.lock().get(&replica).copied()
    }

    pub(super) fn note_incarnation(&self, replica: ReplicaId, incarnation: Incarnation) {
        let mut incarnations = self.incarnations.lock();
        let known = incarnations.entry(replica).or_insert(incarnation);
        *known = (*known).max(incarnation);
    }

    /// Records the incarnation of a running process, unless a newer one of the same disk is known.
    pub(super) fn observe(&self, identity: &Identity) -> Result<(), Refusal> {
        let mut incarnations = self.incarnations.lock();
        let known = incarnations.entry(identity.replica).or_insert(identity.incarnation);
        if *known > identity.incarnation {
            let (asked, known) = (identity.incarnation.get(), known.get());
            return Err(Refusal::OldIncarnation { asked, known });
        }
        *known = identity.incarnation;
        Ok(())
    }

    /// The last process that was seen on a disk.
    pub(super) fn last_run(&self, replica: ReplicaId) -> Option<EarlierRun> {
        self.runs.lock().get(&replica).copied()
    }

    pub(super) fn runs(&self) -> BTreeMap<ReplicaId, EarlierRun> {
        self.runs.lock().clone()
    }

    /// Takes what an earlier process of this node has seen.
    pub(super) fn remember(&self, runs: BTreeMap<ReplicaId, EarlierRun>) {
        runs.iter().for_each(|(replica, run)| self.note_incarnation(*replica, run.incarnation));
        *self.runs.lock() = runs;
    }

    /// Records a process that was accepted.
    pub(super) fn note_run(&self, identity: &Identity, about: &Introduction) {
        let run = EarlierRun { incarnation: identity.incarnation, process: about.process, mark: about.mark };
        let mut runs = self.runs.lock();
        let known = runs.entry(identity.replica).or_insert(run);
        if known.incarnation < run.incarnation {
            *known = run;
        }
    }

    /// Records that a process has marked its disk.
    pub(super) fn note_mark(&self, identity: &Identity, mark: u64) {
        if let Some(known) = self.runs.lock().get_mut(&identity.replica)
            && known.incarnation == identity.incarnation
        {
            known.mark = mark;
        }
    }

    /// Whether this process is the newest one known of its disk. Messages of older ones are not accepted.
    pub(super) fn is_current(&self, identity: &Identity) -> bool {
        let known = self.incarnation_of(identity.replica);
        planted("old-incarnation") || known.is_none_or(|known| known == identity.incarnation)
    }
}
