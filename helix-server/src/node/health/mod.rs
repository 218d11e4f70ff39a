//! Finds the conditions of this node, learns those of the others, and publishes both as a [`HealthView`].
//! Nothing here waits for the disk or a shard.

mod bypass;
mod dirs;
mod findings;
mod link_probe;
mod reports;
mod store;
mod symptoms;

use std::sync::Arc;
use std::time::Duration;

use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_platform::env::{Job, Task};
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::{Condition, Finding, Fitness, fitness_of};
use helix_platform::watch;
use helix_raft::{ReplicaId, planted};
use helix_replication::cluster::health::{HealthReport, HealthView, NodeHealth, Stalls};
use parking_lot::Mutex;
use tracing::{info, warn};

use self::bypass::BypassCheck;
use self::reports::Received;
use self::store::StoreCheck;
use self::symptoms::{INTERVAL, Probation, Symptoms};
use super::disk::DiskReport;
use super::supervisor::NodeSupervisor;

/// No leadership goes to a node whose report is older.
const FRESH_FOR: Duration = Duration::from_millis(2500);
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);
/// After this many checks without the metadata that others have, the node sends clients away.
const BEHIND_AFTER: u32 = 10;
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks twice a second until this is dropped.
pub(super) struct HealthWatch {
    task: Task<()>,
    knows_time: watch::Receiver<bool>,
}

impl HealthWatch {
    pub(super) fn start(
        services: &Arc<Services>,
        supervisor: Arc<NodeSupervisor>,
        disk: impl Fn() -> DiskReport + Send + Sync + 'static,
        is_serving: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        let (known, knows_time) = watch::channel(false);
        let env = services.broker.env().clone();
        let sources = Sources {
            broker: Arc::clone(&services.broker),
            services: Arc::clone(services),
            supervisor,
            disk: Box::new(disk),
            is_serving: Box::new(is_serving),
        };
        let state = (Arc::new(sources), known);
        let task = env.start_restarting_job(Job::HealthCheck, state, |(sources, known)| run(sources, known));
        Self { task, knows_time }
    }

    /// Gives the nodes a moment to compare their clocks, so that the first clients get the right time.
    pub(super) async fn compare_clocks(&self) {
        let _or_later =
            tokio::time::timeout(CLOCKS_TIMEOUT, self.knows_time.clone().wait_for(|known| *known)).await;
    }
}

impl Drop for HealthWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What the checks read.
struct Sources {
    broker: Arc<Broker>,
    services: Arc<Services>,
    supervisor: Arc<NodeSupervisor>,
    disk: Box<dyn Fn() -> DiskReport + Send + Sync>,
    is_serving: Box<dyn Fn() -> bool + Send + Sync>,
}

async fn run(sources: Arc<Sources>, knows_time: watch::Sender<bool>) {
    show_panics(&sources);
    let (received, mut checker) = (Mutex::<Received>::default(), Checker::default());
    let checking = async {
        loop {
            let received = Received::clone(&received.lock());
            checker.check(&sources, &received);
            tokio::time::sleep(INTERVAL).await;
        }
    };
    let gathering = reports::gather(&sources.broker, &received, &knows_time);
    futures_util::future::join3(gathering, link_probe::run(&sources.broker), checking).await;
}

/// Adds the jobs that have panicked to the last view. If the check itself panics each time, nothing else
/// would name it, and the other nodes would go on handing leaderships to a node of unknown health.
fn show_panics(sources: &Sources) {
    let (node, health) = (sources.broker.node(), sources.broker.health());
    let Some(finding) = sources.supervisor.finding(node) else { return };
    let mut view = HealthView::clone(&health.view());
    view.own.can_take_over = false;
    for findings in [&mut view.own.findings, &mut view.findings] {
        findings.retain(|it| it.node != node || !it.is(Condition::JobPanicked));
        findings.push(finding.clone());
    }
    health.publish(view, health.stalls());
}

#[derive(Default)]
struct Checker {
    symptoms: Symptoms,
    probation: Probation,
    store: StoreCheck,
    bypass: BypassCheck,
    dirs: dirs::DirCheck,
    /// The last condition that has cost the node its leaderships.
    cause: String,
    sent_bytes: u64,
    behind_checks: u32,
}

impl Checker {
    fn check(&mut self, sources: &Sources, received: &Received) {
        let broker = &*sources.broker;
        let disk = (sources.disk)();
        let is_serving = (sources.is_serving)();
        let (before, me) = (broker.health().view(), broker.parts.cluster.own_disk());
        let fresh: Vec<&HealthReport> =
            received.values().filter(|(at, _)| at.elapsed() < FRESH_FOR).map(|(_, it)| &**it).collect();
        self.sample(broker, &fresh);
        if broker.live_leader(helix_platform::ids::METADATA_GROUP).is_some() {
            broker.health().service.note(tokio::time::Instant::now());
        }
        let (stores, mut findings) =
            (self.store.compare(broker, received), self.findings(broker, &disk, &fresh));
        findings.extend(self.store.finding(broker, &stores));
        findings.extend(self.bypass.finding(broker));
        findings.extend(findings::of_reached_limits(&sources.services));
        findings.extend(sources.supervisor.finding(broker.node()));
        let own = HealthReport {
            impaired: Arc::new(dirs::impaired(broker, &findings)),
            findings,
            store: Some(stores.own.clone()),
            can_take_over: is_serving && self.symptoms.is_prompt(),
            disk_latency_ms: self.symptoms.disk.usual_ms(),
            link_latency_ms: self.symptoms.link.usual_ms(),
            traffic: self.symptoms.traffic(),
            stalled_for_ms: self.symptoms.stalled_for().unwrap_or_default().as_millis() as u64,
            metadata_index: broker.metadata_index(),
        };
        log_changes(&before.own.findings, &own.findings);
        let is_behind = fresh.iter().any(|other| other.metadata_index > own.metadata_index);
        let is_stuck = is_behind && own.metadata_index == before.own.metadata_index;
        self.behind_checks = if is_stuck { self.behind_checks.saturating_add(1) } else { 0 };
        let (is_stalled, reads) = (own.stalled_for_ms > 0, self.symptoms.are_reads_stalled);
        let metadata =
            self.behind_checks >= BEHIND_AFTER || (is_stalled && fresh.iter().any(|it| it.can_take_over));

        let mut view = HealthView { unreadable_dirs: self.dirs.unreadable.clone(), ..HealthView::default() };
        add_node(&mut view, broker, (broker.node(), me), &own);
        add_others(&mut view, broker, received);
        let stalls = Stalls { disk: is_stalled || reads, reads, metadata };
        broker.health().publish(HealthView { own, stores, ..view }, stalls);
    }

    fn sample(&mut self, broker: &Broker, others: &[&HealthReport]) {
        broker.count_sent_to_peers();
        let before = std::mem::replace(&mut self.sent_bytes, broker.parts.cluster.sent_bytes());
        self.symptoms
            .add_link(broker.health().take_replication_wait_ms(), self.sent_bytes.saturating_sub(before));
        self.symptoms.add_disk(self.dirs.sample(broker));
        if !self.symptoms.is_unreadable() {
            self.dirs.unreadable.clear();
        }
        let healthy = others.iter().filter(|it| it.can_take_over && fitness_of(&it.findings) == Fitness::Fit);
        let healthy = Vec::from_iter(healthy.map(|it| (it.disk_latency_ms, it.link_latency_ms)));
        self.symptoms.compare_traffic(&Vec::from_iter(others.iter().map(|it| it.traffic)));
        self.symptoms.compare(broker.cluster_size(), &healthy);
    }

    fn findings(&mut self, broker: &Broker, disk: &DiskReport, others: &[&HealthReport]) -> Vec<Finding> {
        let node = broker.node();
        let mut found = findings::of_symptoms(node, &self.symptoms);
        found.extend(findings::of_disk(node, disk));
        found.extend(dirs::findings(broker, disk));
        found.extend(broker.env().clock().fault().map(|fault| findings::of_clock(node, fault)));
        found.extend(findings::of_lost_ends(broker).or_else(|| findings::of_damage(broker)));
        found.extend(findings::of_lone_replicas(broker));
        found.extend(findings::of_other_clusters(broker));
        found.extend(findings::of_outdated_nodes(broker));
        found.extend(findings::of_split(broker));
        let fitness = fitness_of(&found);
        let is_worse = fitness.is_sick()
            && others.iter().any(|it| it.can_take_over && fitness_of(&it.findings) < fitness);
        if let Some(worst) = found.iter().find(|it| is_worse && it.fitness == fitness) {
            self.cause.clone_from(&worst.condition);
        }
        let left = self.probation.advance(is_worse);
        if !fitness.is_sick() && !left.is_zero() {
            found.push(findings::of_probation(node, &self.cause, left));
        }
        found
    }
}

fn add_others(view: &mut HealthView, broker: &Broker, received: &Received) {
    for other in broker.image().brokers().filter(|it| it.node != broker.node() && broker.is_alive(it.node)) {
        let mut report = HealthReport::default();
        match received.get(&other.replica) {
            Some((at, last)) if at.elapsed() < UNKNOWN_AFTER => {
                report.clone_from(last);
                report.can_take_over &= at.elapsed() < FRESH_FOR;
            }
            _ => report.findings.push(
                Condition::Unknown.found(other.node, "It has sent no report. If that lasts, check its log."),
            ),
        }
        add_node(view, broker, (other.node, other.replica), &report);
    }
}

fn add_node(
    view: &mut HealthView,
    broker: &Broker,
    (node, disk): (NodeId, ReplicaId),
    report: &HealthReport,
) {
    let first = view.findings.len();
    view.findings.extend_from_slice(&report.findings);
    view.findings.extend(broker.image().is_demoted(node).then(|| findings::of_demotion(node)));
    let health = NodeHealth {
        fitness: if planted("sick-node-leads") { Fitness::Fit } else { fitness_of(&view.findings[first..]) },
        can_take_over: report.can_take_over || planted("any-node-takes-over"),
        stalled_for: (report.stalled_for_ms > 0).then(|| Duration::from_millis(report.stalled_for_ms)),
    };
    view.nodes.insert(disk, health);
    view.impaired
        .extend((*report.impaired != Default::default()).then(|| (disk, Arc::clone(&report.impaired))));
}

fn log_changes(before: &[Finding], now: &[Finding]) {
    let lacks = |all: &[Finding], one: &Finding| all.iter().all(|it| it.condition != one.condition);
    // The watch of the disk logs its own.
    for finding in now.iter().filter(|it| lacks(before, it) && !it.is(Condition::DiskFull)) {
        warn!(condition = finding.condition, "{finding}");
    }
    for finding in before.iter().filter(|it| lacks(now, it)) {
        info!(condition = finding.condition, "a condition of this node has ended");
    }
}
