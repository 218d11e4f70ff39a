//! Runs a cluster of real processes under load, injects one fault after the other, and verifies the result.
//!
//! [`schedule`] determines from a seed which [`fault`] happens when. [`cluster`] runs the nodes and injects
//! the faults into them, their disks and the [`network`] between them. Meanwhile [`TwoLoads`] produce,
//! [`tail`] reads, members of consumer [`groups`] join and leave, a new producer begins in each fault, a
//! compacted table is updated, and [`timeline`] records everything. On request, workers also copy inputs in
//! [`transactions`]. These are the [`clients`]. Also on request, nodes join and leave and partitions change
//! their nodes ([`moves`]). If the brokers have share groups, one of them reads too (`shares`).
//!
//! At the end all records are read back and checked
//! ([`check`](crate::check)), the logs of the replicas are compared ([`replicas`]), and [`report`] and [`page`]
//! present the results.
//!
//! `fault`, `schedule`, `report`, the checks in `tail` and `groups`, and the comparison in `replicas` are
//! pure.

pub mod clients;
pub mod cluster;
mod compacted;
mod error;
pub mod fault;
pub mod groups;
pub mod moves;
pub mod network;
mod newcomers;
mod options;
pub mod page;
pub mod replicas;
pub mod report;
pub mod schedule;
mod shares;
pub mod small_disk;
mod subscriber;
pub mod tail;
pub mod timeline;
pub mod transactions;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;

pub use error::{ChaosError, Unavailable};
pub use options::{ChaosOptions, Mode};

use crate::client::ClusterView;
use crate::progress::{Progress, TimedStage};
use crate::two_loads::TwoLoads;
use clients::{ClientOptions, Clients};
use cluster::ChaosCluster;
use compacted::Compacted;
use fault::{Fault, Victims};
use moves::Mover;
use newcomers::Newcomers;
use report::Report;
use schedule::{Plan, PlannedFault, Schedule};
use shares::ShareGroup;
use tail::Tail;
use timeline::{Episode, Timeline, Totals};

const SECOND: Duration = Duration::from_secs(1);

impl ChaosOptions {
    fn plan(&self, cluster: &ChaosCluster) -> Plan {
        let skipped: Vec<Fault> = cluster.skipped().iter().map(|(fault, _)| *fault).collect();
        let possible = self.faults.iter().copied().filter(|fault| !skipped.contains(fault));
        Plan {
            seed: self.seed,
            nodes: self.nodes,
            spares: self.spares(),
            faults: possible.collect(),
            fault: self.fault,
        }
    }

    fn clients(&self) -> ClientOptions {
        let Self { mode, nodes, messages_per_second, message_size, seed, .. } = *self;
        ClientOptions { mode, replicas: nodes, messages_per_second, message_size, seed }
    }
}

/// Runs a cluster, injects faults and verifies the result.
pub fn run(options: &ChaosOptions, progress: Progress) -> Result<Report, ChaosError> {
    let mut cluster = ChaosCluster::start(options)?;
    let timeline = Timeline::begin(options.history.as_deref())?;
    for (fault, reason) in cluster.skipped() {
        let text = format!("SKIPPED: {fault}: {reason}");
        progress.note(&text);
        timeline.note(&text);
    }
    let bootstrap = cluster.nodes().bootstrap();
    let newcomers = Newcomers::create_topics(&bootstrap)?;
    let clients = Clients::start(&bootstrap, &options.clients())?;
    let shares = ShareGroup::start(&bootstrap, options.seed)?;
    let Clients { loads, tails, compacted, .. } = &clients;
    let mut mover = options.moves.then(|| Mover::new(options));
    let stage = progress.timed_stage("chaos", options.duration);
    let status = Mutex::new(String::from("calm"));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| sample(loads, tails, &timeline, &stage, &status, &done));
        let mut run = Run {
            options,
            cluster: &mut cluster,
            loads,
            newcomers,
            compacted,
            mover: mover.as_mut(),
            timeline: &timeline,
            stage: &stage,
            status: &status,
        };
        run.inject_faults();
        done.store(true, Ordering::Relaxed);
    });
    stage.finish();
    let report = conclude(options, &mut cluster, (clients, shares, mover), timeline, progress)?;
    if report.violations.is_empty() {
        return Ok(report);
    }
    cluster.keep();
    progress.note(&format!("keeping logs and data in {}", options.directory.display()));
    Ok(report)
}

/// Records a sample every second until `done` is set.
fn sample(
    loads: &TwoLoads,
    tails: &[Tail; 2],
    timeline: &Timeline,
    stage: &TimedStage,
    status: &Mutex<String>,
    done: &AtomicBool,
) {
    let mut latency_us = Histogram::new(3).expect("three digits are allowed");
    let mut earlier = (Instant::now(), Totals::default());
    while !done.load(Ordering::Relaxed) {
        std::thread::sleep((earlier.0 + SECOND).saturating_duration_since(Instant::now()).min(SECOND));
        latency_us.reset();
        loads.take_latencies(&mut latency_us);
        let [plain, idempotent] = loads.progress();
        let now = Totals {
            acknowledged: [plain.acknowledged, idempotent.acknowledged],
            read: tails.iter().map(Tail::records).sum(),
            failed: plain.failed + idempotent.failed,
        };
        let second = now.second_since(&earlier.1, earlier.0.elapsed(), timeline.now_s(), &latency_us);
        earlier = (Instant::now(), now);
        stage.show(&format!(
            "{:.0} messages/s, slowest {:.0} ms, {} failed; {}",
            second.plain_per_s + second.idempotent_per_s,
            second.max_ms.unwrap_or(f64::NAN),
            second.failed,
            status.lock(),
        ));
        timeline.second(second);
    }
}

/// The fault injection of a run.
struct Run<'a> {
    options: &'a ChaosOptions,
    cluster: &'a mut ChaosCluster,
    loads: &'a TwoLoads,
    newcomers: Newcomers,
    compacted: &'a Compacted,
    mover: Option<&'a mut Mover>,
    timeline: &'a Timeline,
    stage: &'a TimedStage,
    status: &'a Mutex<String>,
}

impl Run<'_> {
    /// Injects one fault after the other until the time is up or the cluster does not recover.
    fn inject_faults(&mut self) {
        let until = Instant::now() + self.options.duration;
        let plan = self.options.plan(self.cluster);
        let limit = self.options.rounds.map_or(usize::MAX, |rounds| rounds * plan.faults.len());
        let mut views = self.cluster.await_recovered(self.loads).and_then(|views| self.hang_disk(views));
        for planned in Schedule::new(plan).take(limit) {
            let Ok(whole) = &views else { break };
            if Instant::now() >= until {
                break;
            }
            let outcome = self.episode(&planned, whole);
            views = self.restart_dead_nodes(&planned, outcome);
        }
        if let Err(error) = views {
            self.violation(format!("the cluster has not fully recovered: {error}"));
        }
        // After an error, partitions are still being reassigned.
        self.mover.iter_mut().for_each(|mover| mover.stop_shuffler());
        *self.status.lock() = "calm".into();
    }

    /// Freezes the small disk while its node still leads. Every partition must take writes before it thaws.
    fn hang_disk(&mut self, views: [ClusterView; 2]) -> Result<[ClusterView; 2], ChaosError> {
        let Some((id, disk)) = self.cluster.small_disk() else { return Ok(views) };
        *self.status.lock() = format!("the disk of {id} hangs");
        let frozen = disk.freeze()?;
        self.loads.mark_fault();
        match self.loads.await_recovery(|_, _| true) {
            Ok(pause) => {
                let text = format!("the disk of {id} hangs: all partitions take writes after {pause:.1?}");
                self.stage.note(&format!("{:>7.1} s  {text}", self.timeline.now_s()));
                self.timeline.note(&text);
            }
            Err(error) => self.violation(format!("while the disk of {id} hangs: {error}")),
        }
        drop(frozen);
        self.cluster.await_recovered(self.loads)
    }

    /// Restarts a node that ended unexpectedly, so that one bug does not prevent the discovery of others.
    fn restart_dead_nodes(
        &mut self,
        planned: &PlannedFault,
        outcome: Result<[ClusterView; 2], ChaosError>,
    ) -> Result<[ClusterView; 2], ChaosError> {
        match outcome {
            Err(error) if cluster::is_node_death(&error) || matches!(error, ChaosError::SilentEnd { .. }) => {
                self.violation(format!("during or before {}: {error}", planned.fault));
                self.cluster.heal(&planned.order)?;
                self.await_recovered(&[])
            }
            other => other,
        }
    }

    /// Waits until the cluster is whole and nothing moves. The nodes of `wiped` have lost their disks.
    fn await_recovered(&mut self, wiped: &[u32]) -> Result<[ClusterView; 2], ChaosError> {
        let Some(mover) = &mut self.mover else {
            let views = self.cluster.await_recovered(self.loads)?;
            newcomers::force_lost(self.cluster.nodes(), wiped)?;
            return Ok(views);
        };
        let nodes = self.cluster.nodes_mut();
        nodes.await_ready()?;
        mover.release(nodes)?;
        // A move of a partition that has lost its only disk waits for this.
        newcomers::force_lost(nodes, wiped)?;
        mover.await_rest(nodes)?;
        self.cluster.await_recovered(self.loads)
    }

    /// Selects the nodes for a fault. In a run with moves, a node first joins or begins to drain.
    fn victims(&mut self, planned: &PlannedFault, views: &[ClusterView; 2]) -> Result<Vec<u32>, ChaosError> {
        if let Some(mover) = &mut self.mover {
            let (change, head_start) = mover.change_nodes(self.cluster.nodes_mut())?;
            self.stage.note(&format!("{:>7.1} s  {change}", self.timeline.now_s()));
            self.timeline.note(&change);
            self.cluster.wait(Instant::now() + head_start)?;
            if let Victims::Moving(role) = planned.fault.victims() {
                return Ok(vec![mover.aim(self.cluster.nodes(), role, &planned.order)?]);
            }
        }
        Ok(self.cluster.victims(planned, views))
    }

    fn violation(&self, text: String) {
        self.stage.note(&format!("VIOLATION at {:.1} s: {text}", self.timeline.now_s()));
        self.timeline.violation(text);
    }

    /// Waits for the calm phase, injects a fault, and waits for the recovery.
    fn episode(
        &mut self,
        planned: &PlannedFault,
        views: &[ClusterView; 2],
    ) -> Result<[ClusterView; 2], ChaosError> {
        *self.status.lock() = "calm".into();
        self.mover.iter_mut().try_for_each(|mover| mover.shuffle(self.cluster.nodes()))?;
        let (before_per_s, gap_before) = self.calm()?;
        let victims = self.victims(planned, views)?;
        let wiped = if planned.fault == Fault::DiskWiped { victims.clone() } else { Vec::new() };
        let particulars = particulars(planned);
        *self.status.lock() = format!("{} of {victims:?}", planned.fault);
        self.stage.note(&format!(
            "{:>7.1} s  {} of {victims:?} {particulars}",
            self.timeline.now_s(),
            planned.fault
        ));
        self.timeline.fault_begins(planned.fault, &victims, &particulars);
        self.loads.reset_ack_gaps();
        let begun_s = self.timeline.now_s();
        let (started, acknowledged) = (Instant::now(), self.loads.acknowledged());
        self.cluster.begin(planned, &victims)?;
        self.mover.iter_mut().try_for_each(|mover| mover.count_hit(self.cluster.nodes()))?;
        let newcomer = self.newcomers.begin();
        self.cluster.sustain(planned, &victims, self.loads)?;
        let during_per_s =
            (self.loads.acknowledged() - acknowledged) as f64 / started.elapsed().as_secs_f64();
        let (healed, healed_s) = (Instant::now(), self.timeline.now_s());
        self.timeline.fault_ends(planned.fault);
        *self.status.lock() = format!("recovering from {}", planned.fault);
        self.loads.mark_fault();
        self.cluster.heal(&planned.order)?;
        let serving = self.loads.await_recovery(|_, _| true);
        let led = |load: usize, partition: i32| is_led_by(&views[load], partition, &victims);
        let longest = |of_victims: bool| {
            let gap = self.loads.longest_ack_gap(|load, partition| led(load, partition) == of_victims);
            gap.map(milliseconds)
        };
        let mut episode = Episode {
            fault: planned.fault,
            particulars,
            begun_s,
            healed_s,
            serving_after_ms: serving.as_ref().ok().copied().map(milliseconds),
            whole_after_ms: None,
            before_per_s,
            during_per_s,
            silence_before_ms: milliseconds(gap_before),
            interruption_led_ms: longest(true),
            interruption_others_ms: longest(false),
            nodes: victims,
        };
        let whole = match serving {
            Ok(_) => self.await_recovered(&wiped),
            Err(error) => Err(error.into()),
        };
        episode.whole_after_ms = whole.is_ok().then(|| milliseconds(healed.elapsed()));
        self.stage.note(&report::episode_line(&episode));
        if whole.is_ok() {
            if let Err(error) = newcomer.and_then(|it| self.newcomers.finish(&it, &wiped)) {
                self.violation(format!("a producer that began during {}: {error}", planned.fault));
            }
            if let Err(error) = self.compacted.check() {
                self.violation(format!("the compacted topic after {}: {error}", planned.fault));
            }
        }
        self.timeline.episode(episode);
        whole
    }

    /// Measures the cluster without faults: messages acknowledged per second, and the longest time that a
    /// partition went without acknowledgements.
    fn calm(&mut self) -> Result<(f64, Duration), ChaosError> {
        self.loads.reset_ack_gaps();
        let (started, acknowledged) = (Instant::now(), self.loads.acknowledged());
        self.cluster.wait(started + self.options.calm)?;
        let gap = self.loads.longest_ack_gap(|_, _| true).unwrap_or_default();
        let rate = (self.loads.acknowledged() - acknowledged) as f64 / started.elapsed().as_secs_f64();
        Ok((rate, gap))
    }
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

fn is_led_by(view: &ClusterView, partition: i32, victims: &[u32]) -> bool {
    let leader = view.partitions.iter().find(|one| one.partition == partition).map(|one| one.leader);
    leader.and_then(|leader| u32::try_from(leader).ok()).is_some_and(|leader| victims.contains(&leader))
}

fn particulars(planned: &PlannedFault) -> String {
    match planned.fault {
        Fault::OneWayCut if planned.outward => "outgoing data is lost".into(),
        Fault::OneWayCut => "incoming data is lost".into(),
        Fault::SlowLinks => {
            let kb_per_s = planned.slowness.bytes_per_second.unwrap_or(0) / 1000;
            format!("{} ms delay, {kb_per_s} kB/s", planned.slowness.delay.as_millis())
        }
        Fault::AllKilled | Fault::AllMachinesRestarted => {
            format!("restarted in the order {:?}", planned.order)
        }
        _ => String::new(),
    }
}

/// Stops all clients and verifies everything.
fn conclude(
    options: &ChaosOptions,
    cluster: &mut ChaosCluster,
    (clients, shares, mover): (Clients, ShareGroup, Option<Mover>),
    timeline: Timeline,
    progress: Progress,
) -> Result<Report, ChaosError> {
    let seconds = timeline.now_s();
    let results = clients.finish(cluster.nodes(), progress);
    let (summary, found) = shares.finish();
    progress.note(&summary);
    timeline.note(&summary);
    found.into_iter().for_each(|text| timeline.violation(text));
    let (moves, still_moving) = mover.map(|mover| mover.finish(cluster.nodes())).unzip();
    results.violations.into_iter().chain(still_moving.flatten()).for_each(|text| timeline.violation(text));
    if let Err(died) = cluster.check_alive() {
        timeline.violation(format!("after the last fault: {died}"));
    }
    let comparison = cluster.compare_replicas(&options.binary)?;
    if !comparison.is_clean() {
        timeline.violation(format!("replicas differ: {comparison:#?}"));
    }
    let (samples, episodes, violations) = timeline.finish()?;
    Ok(Report {
        nodes: options.nodes,
        write_durability: options.write_durability.clone(),
        seed: options.seed,
        seconds,
        messages_per_second: options.messages_per_second,
        message_size: options.message_size,
        acknowledged: results.acknowledged,
        failed: results.failed,
        repeated: results.repeated,
        read: results.read,
        groups: results.groups,
        transactions: results.transactions,
        moves,
        findings: results.findings,
        replicas: comparison,
        skipped: cluster.skipped().iter().map(|(fault, reason)| (*fault, reason.0.clone())).collect(),
        violations,
        episodes,
        samples,
    })
}
