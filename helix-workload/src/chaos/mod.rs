//! Runs a cluster of real processes under load, injects one fault after the other, and verifies the result.
//!
//! [`schedule`] determines from a seed which [`fault`] happens when. [`cluster`] runs the nodes and injects
//! the faults into them, their disks and the [`network`] between them. Meanwhile [`two_loads`] produce,
//! [`tail`] reads, members of consumer [`groups`] join and leave, a new producer begins in each fault, a
//! compacted table is updated, and [`timeline`] records everything. On request, workers also copy inputs in
//! [`transactions`].
//!
//! At the end all records are read back and checked
//! ([`check`](crate::check)), the logs of the replicas are compared ([`replicas`]), and [`report`] and [`page`]
//! present the results.
//!
//! `fault`, `schedule`, `report`, the checks in `tail` and `groups`, and the comparison in `replicas` are
//! pure.

pub mod cluster;
mod compacted;
mod error;
pub mod fault;
pub mod groups;
pub mod network;
mod newcomers;
mod options;
pub mod page;
pub mod replicas;
pub mod report;
pub mod schedule;
pub mod small_disk;
pub mod tail;
pub mod timeline;
pub mod transactions;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;

pub use error::{ChaosError, Unavailable};
pub use options::{ChaosOptions, Mode};

use crate::client::{ClusterClient, ClusterView};
use crate::cluster::DEADLINE;
use crate::engine::LoadOutcome;
use crate::history::ReadLog;
use crate::profile::ProducerShape;
use crate::progress::{Progress, TimedStage};
use crate::two_loads::{self, TOPICS, TwoLoads, TwoLoadsOptions};
use crate::wait::{self, TimedOut};
use cluster::ChaosCluster;
use compacted::Compacted;
use fault::Fault;
use groups::{Groups, GroupsReport};
use newcomers::Newcomers;
use report::Report;
use schedule::{Plan, PlannedFault, Schedule};
use tail::Tail;
use timeline::{Episode, Timeline, Totals};
use transactions::{Transactions, TransactionsReport};

/// The number of producers of each of the two loads.
const PRODUCERS: u32 = 2;
/// The number of partitions of each topic. There are few, so that each one receives messages often at a
/// moderate rate.
const PARTITIONS: u32 = 6;
/// Each producer's window, in seconds at its rate. It is longer than an election, so that a partition without
/// a leader does not block the others.
const WINDOW_SECONDS: u32 = 15;
const SECOND: Duration = Duration::from_secs(1);

impl ChaosOptions {
    fn plan(&self, cluster: &ChaosCluster) -> Plan {
        let skipped: Vec<Fault> = cluster.skipped().iter().map(|(fault, _)| *fault).collect();
        let possible = self.faults.iter().copied().filter(|fault| !skipped.contains(fault));
        Plan { seed: self.seed, nodes: self.nodes, faults: possible.collect(), fault: self.fault }
    }

    fn loads(&self) -> TwoLoadsOptions {
        let per_producer = (self.messages_per_second / (PRODUCERS * TOPICS.len() as u32)).max(1);
        let inflight = per_producer * WINDOW_SECONDS;
        let message_size = self.message_size;
        TwoLoadsOptions {
            partitions: PARTITIONS,
            replication_factor: self.nodes,
            producers: ProducerShape { threads: PRODUCERS, inflight, message_size, linger_ms: 5 },
            messages_per_second: per_producer,
            timeline: true,
        }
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
    let compacted = Compacted::start(&bootstrap, options.nodes)?;
    let loads = TwoLoads::start(&bootstrap, &options.loads())?;
    let tail =
        |load: usize| Tail::start(&bootstrap, TOPICS[load], PARTITIONS as i32, loads.messages(load).clone());
    let tails = [tail(0)?, tail(1)?];
    let groups = Groups::start(&bootstrap, PARTITIONS as i32, options.seed)?;
    let transactions = match options.mode {
        Mode::Plain => None,
        Mode::Transactions => Some(Transactions::start(&bootstrap, options.seed)?),
    };
    let stage = progress.timed_stage("chaos", options.duration);
    let status = Mutex::new(String::from("calm"));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| sample(&loads, &tails, &timeline, &stage, &status, &done));
        let mut run = Run {
            options,
            cluster: &mut cluster,
            loads: &loads,
            newcomers,
            compacted: &compacted,
            timeline: &timeline,
            stage: &stage,
            status: &status,
        };
        run.inject_faults();
        done.store(true, Ordering::Relaxed);
    });
    stage.finish();
    if let Err(error) = compacted.finish() {
        timeline.violation(format!("the compacted topic at the end: {error}"));
    }
    let clients = Clients { loads, tails, groups, transactions };
    let report = conclude(options, &mut cluster, clients, timeline, progress)?;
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
        let mut views = self.cluster.await_recovered(self.loads);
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
        *self.status.lock() = "calm".into();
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
                self.cluster.await_recovered(self.loads)
            }
            other => other,
        }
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
        let (before_per_s, gap_before) = self.calm()?;
        let victims = self.cluster.victims(planned, views);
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
            Ok(_) => self.cluster.await_recovered(self.loads),
            Err(error) => Err(error.into()),
        };
        episode.whole_after_ms = whole.is_ok().then(|| milliseconds(healed.elapsed()));
        self.stage.note(&report::episode_line(&episode));
        if whole.is_ok() {
            let wiped = if planned.fault == Fault::DiskWiped { &episode.nodes[..] } else { &[] };
            let (nodes, binary) = (self.cluster.nodes(), &self.options.binary);
            if let Err(error) = newcomer.and_then(|it| self.newcomers.finish(&it, nodes, binary, wiped)) {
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

/// All clients of the cluster.
struct Clients {
    loads: TwoLoads,
    tails: [Tail; 2],
    groups: Groups,
    transactions: Option<Transactions>,
}

/// What the clients sent and received.
struct ClientResults {
    client: ClusterClient,
    outcomes: [LoadOutcome; 2],
    reads: [ReadLog; 2],
    groups: GroupsReport,
    transactions: Option<TransactionsReport>,
}

/// Stops all clients once the consumers and groups have received every record. If they do not, that is a
/// violation.
fn stop_clients(clients: Clients, timeline: &Timeline) -> ClientResults {
    let Clients { loads, tails, groups, transactions } = clients;
    let transactions = transactions.map(|transactions| {
        let (report, violations) = transactions.finish();
        violations.into_iter().for_each(|violation| timeline.violation(violation));
        report
    });
    if let Err(late) = groups.await_migrations() {
        timeline.violation(late.to_string());
    }
    let settled = groups.settle();
    let (client, outcomes) = loads.stop();
    for (load, tail) in tails.iter().enumerate() {
        if let Err(late) = await_end_of(&client, TOPICS[load], tail) {
            timeline.violation(format!("consumers of {}: {late}", TOPICS[load]));
        }
    }
    let mut reads: [ReadLog; 2] = Default::default();
    for (load, tail) in tails.into_iter().enumerate() {
        let (log, findings) = tail.stop();
        if !findings.is_intact() {
            timeline.violation(format!("consumers of {}: {findings:#?}", TOPICS[load]));
        }
        reads[load] = log;
    }
    let (groups, violations) = groups.finish(&client, settled);
    violations.into_iter().for_each(|violation| timeline.violation(violation));
    ClientResults { client, outcomes, reads, groups, transactions }
}

/// Stops all clients and verifies everything.
fn conclude(
    options: &ChaosOptions,
    cluster: &mut ChaosCluster,
    clients: Clients,
    timeline: Timeline,
    progress: Progress,
) -> Result<Report, ChaosError> {
    let seconds = timeline.now_s();
    let ClientResults { client, outcomes, reads, groups, transactions } = stop_clients(clients, &timeline);
    let read = reads.iter().map(ReadLog::count).sum();
    let repeated = outcomes.iter().map(|outcome| outcome.retried_messages).sum();
    let failed = outcomes.iter().map(LoadOutcome::failed).sum();
    let verdict = two_loads::verify(&client, outcomes, reads, progress);
    if let Err(died) = cluster.check_alive() {
        timeline.violation(format!("after the last fault: {died}"));
    }
    let comparison = cluster.compare_replicas(&options.binary)?;
    match &verdict {
        Ok(verdict) => verdict.faults.iter().for_each(|fault| timeline.violation(fault.clone())),
        Err(error) => timeline.violation(format!("the topics can't be read back completely: {error}")),
    }
    if !comparison.is_clean() {
        timeline.violation(format!("replicas differ: {comparison:#?}"));
    }
    let (samples, episodes, violations) = timeline.finish()?;
    let verdict = verdict.ok();
    Ok(Report {
        nodes: options.nodes,
        write_durability: options.write_durability.clone(),
        seed: options.seed,
        seconds,
        messages_per_second: options.messages_per_second,
        message_size: options.message_size,
        acknowledged: verdict.as_ref().map_or(0, |verdict| verdict.acknowledged),
        failed,
        repeated,
        read,
        groups,
        transactions,
        findings: verdict.map(|verdict| verdict.findings),
        replicas: comparison,
        skipped: cluster.skipped().iter().map(|(fault, reason)| (*fault, reason.0.clone())).collect(),
        violations,
        episodes,
        samples,
    })
}

/// Waits until a consumer has received every record of its topic.
fn await_end_of(client: &ClusterClient, topic: &str, tail: &Tail) -> Result<(), TimedOut> {
    for partition in 0..PARTITIONS as i32 {
        wait::until(format!("the end of partition {partition}"), DEADLINE, || {
            let (_, end) = client.watermarks(topic, partition).map_err(|error| error.to_string())?;
            let next = tail.next(partition);
            if next >= end { Ok(()) } else { Err(format!("offset {next} of {end}")) }
        })?;
    }
    Ok(())
}
