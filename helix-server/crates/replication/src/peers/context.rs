//! What all tasks of the connections share: the identity of this node, the roster of the others, the limits,
//! and the accepted connections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::env::Env;
use helix_platform::ids::{NodeId, ReplicaId};
use helix_platform::levels::Level;
use helix_platform::security::tls::peer_tls::PeerTls;
use helix_platform::watch;
use helix_raft::planted;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::codec::control::{self, ControlMessage};
use super::events::PeerEvents;
use super::handshake::acquaintances::Acquaintances;
use super::handshake::hello::{Hello, Identity, Introduction, Known, Lane, Refusal, admit, admit_stranger};
use super::handshake::other_clusters::{Encounter, OtherClusters};
use super::heartbeats::HeartbeatService;
use super::heartbeats::clocks::Moment;
use super::inbound::downloads::Downloads;
use super::log_limits::PeerLogLimits;
use super::options::{PeerLimits, RegisteredNode};
use super::outbound::addresses::Source;
use super::outbound::link::{Flow, Link};
use super::outbound::queue::Outgoing;
use super::roster::Roster;

/// How long a link lasts whose node neither registers nor runs.
const STRAY_AFTER: Duration = Duration::from_secs(60);
/// Until then, a starting node trusts its own list and metadata more than what others say of the same nodes.
const USUAL_REGISTRATION: Duration = Duration::from_secs(5);

/// A connection that another node has opened.
struct Accepted {
    id: u64,
    identity: Identity,
    /// The highest feature level that its release supports.
    newest_level: Level,
    cancel: watch::Sender<bool>,
}

pub(crate) struct PeerContext {
    pub(super) env: Env,
    pub(super) limits: PeerLimits,
    pub(super) events: Arc<dyn PeerEvents>,
    pub(super) heartbeats: HeartbeatService,
    pub(super) roster: Roster,
    pub(super) receive_budget: Arc<Semaphore>,
    /// Separate from `receive_budget`: messages that wait for their payloads hold a share of that one, and
    /// must not keep the payloads from being read.
    pub(super) bulk_budget: Arc<Semaphore>,
    /// `true` tells all tasks to stop. Each holds a receiver until it ends.
    pub(super) stop: watch::Sender<bool>,
    /// Ignored messages of a kind that this release doesn't know.
    pub(super) unknown: AtomicU64,
    /// What this node says of itself.
    pub(super) about: Introduction,
    /// The level of `helix.version` in force.
    level: AtomicU16,
    pub(super) log_limits: PeerLogLimits,
    /// How connections are encrypted, if they are.
    pub(super) tls: Option<Arc<PeerTls>>,
    /// Where other nodes reach this one.
    pub(super) address: Option<String>,
    pub(super) refuses_new_nodes: bool,
    pub(super) acquaintances: Mutex<Acquaintances>,
    other_clusters: Mutex<OtherClusters>,
    pub(super) split: super::handshake::split::Split,
    pub(super) downloads: Arc<Mutex<Downloads>>,
    /// Whether the roster has the nodes of the metadata, and not only those of `--peers`.
    has_metadata: AtomicBool,
    me: ArcSwap<Identity>,
    accepted: Mutex<BTreeMap<(NodeId, Flow), Accepted>>,
    accepted_count: AtomicU64,
    started: Instant,
}

impl PeerContext {
    pub(super) fn new(
        env: Env,
        me: Identity,
        about: Introduction,
        roster: Roster,
        limits: PeerLimits,
        heartbeats: HeartbeatService,
        events: Arc<dyn PeerEvents>,
    ) -> Self {
        let budget = || Arc::new(Semaphore::new(limits.receive_budget_bytes.min(Semaphore::MAX_PERMITS)));
        Self {
            env,
            limits,
            events,
            heartbeats,
            roster,
            receive_budget: budget(),
            bulk_budget: budget(),
            stop: watch::Sender::new(false),
            unknown: AtomicU64::new(0),
            about,
            level: AtomicU16::new(Level::FIRST.0),
            log_limits: PeerLogLimits::default(),
            acquaintances: Mutex::default(),
            other_clusters: Mutex::default(),
            downloads: Arc::default(),
            split: super::handshake::split::Split::default(),
            has_metadata: AtomicBool::new(false),
            tls: None,
            address: None,
            refuses_new_nodes: false,
            me: ArcSwap::from_pointee(me),
            accepted: Mutex::default(),
            accepted_count: AtomicU64::new(0),
            started: Instant::now(),
        }
    }

    pub(super) fn me(&self) -> Identity {
        **self.me.load()
    }

    pub(super) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// `None` for a moment of another process.
    pub(super) fn instant_of(&self, moment: Moment) -> Option<Instant> {
        let is_own = moment.process == self.me().incarnation;
        self.started.checked_add(Duration::from_millis(moment.ms)).filter(|_| is_own)
    }

    /// Sets the cluster of this node and the disks of its members. If this node belonged to no cluster
    /// before, all connections are renewed, so that the other nodes learn of its cluster.
    pub(super) fn join(&self, founded: &FoundedCluster) {
        let mut me = self.me();
        let is_new = me.cluster != Some(founded.cluster);
        me.cluster = Some(founded.cluster);
        self.me.store(Arc::new(me));
        for member in founded.members.iter().filter(|member| member.replica != me.replica) {
            self.learn_route(member.node, member.replica, false);
        }
        if is_new {
            for accepted in self.accepted.lock().values() {
                accepted.cancel.send_replace(true);
            }
            for link in self.roster.links() {
                link.renew();
            }
        }
    }

    fn learn_route(&self, node: NodeId, replica: ReplicaId, is_met: bool) {
        if self.roster.link_to(node).is_some() {
            self.roster.set_route(node, replica, is_met);
            self.heartbeats.add_peer(self.now_ms(), replica);
        }
    }

    /// Links to the nodes of the metadata, and no longer to those that have left.
    pub(super) fn follow(&self, nodes: &[RegisteredNode], removed: &BTreeMap<ReplicaId, NodeId>) {
        for RegisteredNode { node, disk, address } in nodes.iter().filter(|one| one.node != self.me().node) {
            address.iter().for_each(|address| self.roster.add(*node, Source::Registered, address).confirm());
            self.learn_route(*node, *disk, false);
        }
        self.roster.set_removed(removed);
        for node in removed.values().filter(|node| nodes.iter().all(|one| one.node != **node)) {
            // An unconfirmed link is to a blank disk that is about to take the id.
            let has_old_disk = self.roster.replica_on(*node).is_some_and(|disk| removed.contains_key(&disk));
            if self.roster.link_to(*node).is_some_and(|link| has_old_disk || link.unconfirmed_for().is_none())
            {
                self.unlink(*node);
            }
        }
        if nodes.iter().any(|one| one.node == self.me().node)
            && !self.has_metadata.swap(true, Ordering::Relaxed)
        {
            self.introduce_again_to_blank_nodes();
        }
    }

    fn introduce_again_to_blank_nodes(&self) {
        for link in self.roster.links() {
            if let Some(connected) = link.control_connection().filter(|it| it.identity.cluster.is_none()) {
                self.introduce_others(&link, &connected.identity);
            }
        }
    }

    fn unlink(&self, node: NodeId) {
        self.roster.remove(node);
        for accepted in self.accepted.lock().values().filter(|accepted| accepted.identity.node == node) {
            accepted.cancel.send_replace(true);
        }
    }

    /// Gives up a node that has never registered, and is gone.
    pub(super) fn forget_if_stray(&self, link: &Link) {
        let is_heard = self.accepted.lock().contains_key(&(link.node, (Lane::Control, 0)));
        if !is_heard && link.unconfirmed_for().is_some_and(|time| time > STRAY_AFTER) {
            self.unlink(link.node);
        }
    }

    /// Tells a node of the others. It may need them to get the metadata. A blank node gets all their
    /// addresses, and compares them with its `--peers`. This node is in that list once the list is complete.
    pub(super) fn introduce_others(&self, to: &Link, identity: &Identity) {
        let is_to_blank = identity.cluster.is_none() && self.me().cluster.is_some();
        let mut nodes = Vec::new();
        for link in self.roster.links().into_iter().filter(|link| link.unconfirmed_for().is_none()) {
            let addresses = if is_to_blank { link.all_addresses() } else { vec![link.address()] };
            nodes.extend(addresses.into_iter().map(|address| (link.node, address)));
        }
        if is_to_blank && self.has_metadata.load(Ordering::Relaxed) {
            nodes.extend(self.address.clone().map(|address| (self.me().node, address)));
        }
        if let Ok(bytes) = control::encode(&ControlMessage::Nodes(nodes)) {
            // The next connection repeats it.
            let _ = to.push(Lane::Control, Outgoing::Frame { bytes, founding: is_to_blank });
        }
    }

    pub(super) fn meet(&self, nodes: &[(NodeId, String)]) {
        // A node that can't register may lack the controller: at a new address, or with a reused id.
        let takes_all = self.is_registration_overdue() && !self.refuses_new_nodes;
        for (node, address) in nodes.iter().filter(|(node, _)| *node != self.me().node) {
            if takes_all || !(self.roster.has_left(*node) || self.roster.is_listed(*node)) {
                self.roster.add(*node, Source::Introduced, address);
            }
        }
    }

    fn is_registration_overdue(&self) -> bool {
        let me = self.me();
        self.roster.incarnation_of(me.replica) != Some(me.incarnation)
            && self.started.elapsed() > USUAL_REGISTRATION
    }

    pub(super) fn note_encounter(&self, encounter: Encounter) {
        self.other_clusters.lock().note(encounter, self.now_ms());
    }

    pub(super) fn other_clusters(&self) -> Vec<Encounter> {
        self.other_clusters.lock().recent(self.me().cluster, self.now_ms())
    }

    pub(super) fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        let (me, from) = (self.me(), &hello.from);
        if let Some(cluster) = from.cluster.filter(|_| hello.to == me.node && from.cluster != me.cluster) {
            self.note_encounter(Encounter { cluster, node: from.node, address: hello.address.clone() });
        }
        let welcome = match self.roster.link_to(from.node) {
            _ if self.roster.is_removed(from.replica) && !planted("removed-node-returns") => {
                Err(Refusal::Removed { node: from.node })
            }
            Some(_) => Ok(()),
            None => {
                admit_stranger(&me, hello, (self.level(), self.roster.is_alone(), self.refuses_new_nodes))
            }
        };
        let known = Known {
            is_listed: !matches!(welcome, Err(Refusal::UnknownNode { .. })),
            incarnation: self.roster.incarnation_of(from.replica),
            other_disk_runs: self.other_disk_runs(from),
            earlier: self.roster.last_run(from.replica),
            level: self.level(),
        };
        admit(&me, hello, &known).and(welcome)?;
        // A blank node trusts only its list. So does one that would hand credentials to whoever claims an id.
        let keeps_listed =
            self.roster.is_listed(from.node) && (me.cluster.is_none() || self.refuses_new_nodes);
        if let Some(address) = hello.address.as_ref().filter(|_| !keeps_listed) {
            self.roster.add(from.node, Source::Hello, address);
        }
        self.observe(from, &hello.about)
    }

    /// Nodes that do not support this level of `helix.version` are refused from now on, and their connections
    /// are closed.
    pub(super) fn set_level(&self, level: Level) {
        if self.level.fetch_max(level.0, Ordering::Relaxed) >= level.0 {
            return;
        }
        for accepted in self.accepted.lock().values().filter(|accepted| accepted.newest_level < level) {
            accepted.cancel.send_replace(true);
        }
        for link in self.roster.links().iter().filter(|link| !link.supports(level)) {
            link.renew();
        }
    }

    pub(super) fn level(&self) -> Level {
        Level(self.level.load(Ordering::Relaxed))
    }

    /// Whether a process with the same node id, but with another disk, is running. Someone may have copied a
    /// configuration, and the second process must not take the place of the first.
    pub(super) fn other_disk_runs(&self, identity: &Identity) -> bool {
        let known = self.roster.replica_on(identity.node);
        known.is_some_and(|known| known != identity.replica && self.heartbeats.is_running(known))
            && !planted("identity-taken-over")
    }

    /// Records that this process is running, and closes the connections of older processes of the same disk.
    pub(super) fn observe(&self, identity: &Identity, about: &Introduction) -> Result<(), Refusal> {
        self.roster.observe(identity)?;
        self.roster.note_run(identity, about);
        for accepted in self.accepted.lock().values() {
            let other = &accepted.identity;
            let old = other.replica == identity.replica && other.incarnation < identity.incarnation;
            if old && !planted("old-incarnation") {
                accepted.cancel.send_replace(true);
            }
        }
        if self.me().shares_cluster_with(identity) {
            self.learn_route(identity.node, identity.replica, true);
        }
        Ok(())
    }

    /// Registers an accepted connection and closes the previous one of the same node and flow. The receiver
    /// turns true when this one has to close.
    pub(super) fn register(&self, hello: &Hello, flow: Flow) -> (u64, watch::Receiver<bool>) {
        let identity = hello.from;
        let newest_level = hello.about.abilities.levels.newest();
        let id = self.accepted_count.fetch_add(1, Ordering::Relaxed);
        let (cancel, cancelled) = watch::channel(false);
        let accepted = Accepted { id, identity, newest_level, cancel };
        if let Some(earlier) = self.accepted.lock().insert((identity.node, flow), accepted) {
            earlier.cancel.send_replace(true);
        }
        (id, cancelled)
    }

    pub(super) fn unregister(&self, node: NodeId, flow: Flow, id: u64) {
        let mut accepted = self.accepted.lock();
        if accepted.get(&(node, flow)).is_some_and(|accepted| accepted.id == id) {
            accepted.remove(&(node, flow));
        }
    }
}
