//! The conditions of all nodes, as this one knows them. `node/health` publishes them. Handovers, placement,
//! healing and everything that operators see read them here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::env::clock::Reading;
use helix_platform::ops::conditions::{Finding, Fitness};
use helix_platform::ops::reports::tier::StoreReport;
use helix_platform::{versioned, watch};
use helix_raft::{GroupId, ReplicaId, planted};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::stores::Stores;

/// What a node tells the others about itself, every second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub findings: Vec<Finding>,
    /// The node serves clients, and its disk has been prompt just now.
    pub can_take_over: bool,
    /// The usual waits for its disk, and for its quickest followers.
    pub disk_latency_ms: u32,
    pub link_latency_ms: u32,
    pub traffic: Traffic,
    pub stalled_for_ms: u64,
    pub metadata_index: u64,
    /// The store's report travels beside the rest.
    #[serde(skip)]
    pub store: Option<StoreReport>,
    /// Other nodes request this list only if a finding concerns a log directory.
    #[serde(skip)]
    pub impaired: Arc<Impaired>,
}

/// The replicas of a node whose own log directory is in trouble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Impaired {
    pub offline: BTreeSet<GroupId>,
    pub full: BTreeSet<GroupId>,
}

/// What a node has sent to the others in the last 20 s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub bytes: u64,
    /// The node's followers have lagged all that time.
    pub is_at_limit: bool,
}

/// Decodes a report of another node, for the fuzzer. Returns its lines for operators.
#[must_use]
pub fn read_health_report(bytes: &[u8]) -> Vec<String> {
    drop(versioned::decode::<(HealthReport, Reading, Option<StoreReport>)>(bytes));
    drop(versioned::decode::<Impaired>(bytes));
    let (report, _): (HealthReport, Reading) = versioned::decode(bytes).unwrap_or_default();
    report.findings.iter().map(ToString::to_string).collect()
}

/// The conclusion about one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeHealth {
    pub fitness: Fitness,
    pub can_take_over: bool,
    pub stalled_for: Option<Duration>,
}

/// The conclusions at one moment.
#[derive(Clone, Debug, Default)]
pub struct HealthView {
    pub own: HealthReport,
    pub stores: Stores,
    /// The health of the nodes that this one reaches, itself included.
    pub nodes: BTreeMap<ReplicaId, NodeHealth>,
    /// The impaired replicas of each reachable node that has any.
    pub impaired: BTreeMap<ReplicaId, Arc<Impaired>>,
    /// The numbers of this node's log directories whose reads have failed, while it has `disk_unreadable`.
    pub unreadable_dirs: BTreeSet<usize>,
    pub findings: Vec<Finding>,
}

impl HealthView {
    /// A replica has the health of its node, or a worse one because of its log directory.
    pub fn of_replica(&self, disk: ReplicaId, group: GroupId) -> NodeHealth {
        let node = self.of(disk);
        match self.impaired.get(&disk) {
            Some(it) if it.offline.contains(&group) => {
                NodeHealth { fitness: Fitness::Stalled, can_take_over: false, ..node }
            }
            Some(it) if it.full.contains(&group) => {
                NodeHealth { fitness: node.fitness.max(Fitness::Full), ..node }
            }
            _ => node,
        }
    }

    pub(crate) fn stores_records(&self, disk: ReplicaId, group: GroupId) -> bool {
        self.nodes.contains_key(&disk) && self.of_replica(disk, group).fitness.stores_records()
    }

    pub fn has_full_replicas(&self, disk: ReplicaId) -> bool {
        self.of(disk).fitness == Fitness::Full
            || self.impaired.get(&disk).is_some_and(|it| !it.full.is_empty())
    }

    pub fn of(&self, disk: ReplicaId) -> NodeHealth {
        self.nodes.get(&disk).copied().unwrap_or_default()
    }

    /// Whether a replica's log directory is offline.
    pub(crate) fn is_offline(&self, disk: ReplicaId, group: GroupId) -> bool {
        self.impaired.get(&disk).is_some_and(|it| it.offline.contains(&group))
    }

    /// The nodes that should lead nothing, because another one is fitter.
    pub(crate) fn demoted(&self) -> Vec<ReplicaId> {
        let worst = self.worst_to_lead();
        self.nodes.iter().filter(|(_, it)| it.fitness > worst).map(|(disk, _)| *disk).collect()
    }

    pub(crate) fn is_demoted(&self, disk: ReplicaId) -> bool {
        self.of(disk).fitness > self.worst_to_lead()
    }

    /// The worst fitness with which a node keeps its leaderships.
    fn worst_to_lead(&self) -> Fitness {
        self.nodes.values().map(|it| it.fitness).min().unwrap_or_default().max(Fitness::Recovered)
    }
}

/// What requests must not wait for on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stalls {
    pub disk: bool,
    pub reads: bool,
    /// Other nodes apply metadata, and this one doesn't.
    pub metadata: bool,
}

pub struct Health {
    pub service: super::unbroken_service::Service,
    view: ArcSwap<HealthView>,
    stalls: watch::Sender<Stalls>,
    /// The longest wait for followers that the shards have noted since the last check.
    replication_wait_ms: AtomicU32,
    /// The followers of pairs that have lagged far since the last probe of this node's link.
    lagging_partners: Mutex<BTreeSet<ReplicaId>>,
    /// Whether that probe was slow too.
    is_own_link_slow: AtomicBool,
    is_stray: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
}

impl Default for Health {
    fn default() -> Self {
        let (view, replication_wait_ms, lagging_partners, is_own_link_slow, is_stray) = Default::default();
        let stalls = watch::Sender::new(Stalls::default());
        Self {
            service: super::unbroken_service::Service::default(),
            view,
            stalls,
            replication_wait_ms,
            lagging_partners,
            is_own_link_slow,
            is_stray,
        }
    }
}

impl Health {
    pub fn view(&self) -> Arc<HealthView> {
        self.view.load_full()
    }

    pub fn fitness(&self, disk: ReplicaId) -> Fitness {
        self.view.load().of(disk).fitness
    }

    pub fn replica_fitness(&self, disk: ReplicaId, group: GroupId) -> Fitness {
        self.view.load().of_replica(disk, group).fitness
    }

    pub fn is_offline(&self, disk: ReplicaId, group: GroupId) -> bool {
        self.view.load().is_offline(disk, group)
    }

    pub fn publish(&self, view: HealthView, stalls: Stalls) {
        self.view.store(Arc::new(view));
        self.stalls.send_if_modified(|known| std::mem::replace(known, stalls) != stalls);
    }

    pub fn stalls(&self) -> Stalls {
        self.stalls.get()
    }

    /// Waits for a stall that `is_meant` selects.
    pub async fn stalled(&self, is_meant: fn(&Stalls) -> bool) {
        let _sender_is_here = self.stalls.subscribe().wait_for(is_meant).await;
    }

    /// Even the quickest follower of a group is this far behind.
    pub(crate) fn note_replication_wait(&self, wait_ms: u32) {
        self.replication_wait_ms.fetch_max(wait_ms, Ordering::Relaxed);
    }

    pub fn take_replication_wait_ms(&self) -> u32 {
        self.replication_wait_ms.swap(0, Ordering::Relaxed)
    }

    /// The only follower of a group is this far behind. That counts against this node only if a probe agrees.
    pub(crate) fn note_partner_wait(&self, partner: ReplicaId, wait_ms: u32) {
        self.lagging_partners.lock().insert(partner);
        if self.is_own_link_slow.load(Ordering::Relaxed) {
            self.note_replication_wait(wait_ms);
        }
    }

    pub fn take_lagging_partners(&self) -> BTreeSet<ReplicaId> {
        std::mem::take(&mut self.lagging_partners.lock())
    }

    pub fn set_own_link_slow(&self, is_slow: bool) {
        self.is_own_link_slow.store(is_slow || planted("leader-is-blamed"), Ordering::Relaxed);
    }

    /// Whether this node has founded a cluster of its own by mistake.
    pub fn is_stray(&self) -> bool {
        self.is_stray.get().is_some_and(|check| check())
    }

    pub fn watch_stray(&self, check: impl Fn() -> bool + Send + Sync + 'static) {
        self.is_stray.get_or_init(|| Box::new(check));
    }
}
