//! The clients of a run, and the checks of what they have sent and received.

use super::compacted::Compacted;
use super::error::ChaosError;
use super::groups::{Groups, GroupsReport};
use super::options::Mode;
use super::tail::Tail;
use super::transactions::{Transactions, TransactionsReport};
use crate::check::Findings;
use crate::client::ClusterClient;
use crate::cluster::{Cluster, DEADLINE};
use crate::engine::LoadOutcome;
use crate::history::ReadLog;
use crate::profile::ProducerShape;
use crate::progress::Progress;
use crate::two_loads::{self, TOPICS, TwoLoads, TwoLoadsOptions};
use crate::wait::{self, TimedOut};

/// The number of producers of each of the two loads.
const PRODUCERS: u32 = 2;
/// The number of partitions of each topic. There are few, so that each one receives messages often at a
/// moderate rate.
pub(super) const PARTITIONS: u32 = 6;
/// Each producer's window, in seconds at its rate. It is longer than an election, so that a partition without
/// a leader does not block the others.
const WINDOW_SECONDS: u32 = 15;

/// What the clients do.
#[derive(Debug, Clone, Copy)]
pub struct ClientOptions {
    /// The load.
    pub mode: Mode,
    /// The replicas of each partition. The topics of transactions have the cluster's default.
    pub replicas: u32,
    /// The rate of all producers together.
    pub messages_per_second: u32,
    /// Size of each message in bytes.
    pub message_size: usize,
    /// The seed of all random choices.
    pub seed: u64,
}

impl ClientOptions {
    fn loads(&self) -> TwoLoadsOptions {
        let per_producer = (self.messages_per_second / (PRODUCERS * TOPICS.len() as u32)).max(1);
        let inflight = per_producer * WINDOW_SECONDS;
        let message_size = self.message_size;
        TwoLoadsOptions {
            partitions: PARTITIONS,
            replication_factor: self.replicas,
            producers: ProducerShape { threads: PRODUCERS, inflight, message_size, linger_ms: 5 },
            messages_per_second: per_producer,
            timeline: true,
        }
    }
}

/// Producers, consumers, consumer groups, the writer of a compacted table, and perhaps transactions.
pub struct Clients {
    pub(super) loads: TwoLoads,
    pub(super) tails: [Tail; 2],
    pub(super) compacted: Compacted,
    groups: Groups,
    transactions: Option<Transactions>,
}

/// What the clients have sent and received.
#[derive(Debug, Default)]
pub struct ClientResults {
    /// The number of acknowledged messages.
    pub acknowledged: u64,
    /// Messages that failed or were still unacknowledged at the end.
    pub failed: u64,
    /// Messages transmitted more than once.
    pub repeated: u64,
    /// Records that consumers read during the run.
    pub read: u64,
    /// The results of the consumer groups.
    pub groups: GroupsReport,
    /// The results of the transactions, if there were any.
    pub transactions: Option<TransactionsReport>,
    /// The findings about the plain and the idempotent load; `None` if their topics could not be read back.
    pub findings: Option<[Findings; 2]>,
    /// Everything that must not happen but did.
    pub violations: Vec<String>,
}

impl Clients {
    /// Creates the topics and starts all clients.
    pub fn start(bootstrap: &str, options: &ClientOptions) -> Result<Self, ChaosError> {
        let compacted = Compacted::start(bootstrap, options.replicas)?;
        let loads = TwoLoads::start(bootstrap, &options.loads())?;
        let tail = |load: usize| {
            Tail::start(bootstrap, TOPICS[load], PARTITIONS as i32, loads.messages(load).clone())
        };
        let tails = [tail(0)?, tail(1)?];
        let groups = Groups::start(bootstrap, PARTITIONS as i32, options.seed)?;
        let transactions = match options.mode {
            Mode::Plain => None,
            Mode::Transactions => Some(Transactions::start(bootstrap, options.seed)?),
        };
        Ok(Self { loads, tails, compacted, groups, transactions })
    }

    /// Waits until every partition of the producers takes messages and transactions commit, and checks the
    /// compacted table.
    pub fn check_progress(&self) -> Result<(), ChaosError> {
        self.loads.mark_fault();
        self.loads.await_recovery(|_, _| true)?;
        self.transactions.iter().try_for_each(Transactions::await_commit)?;
        Ok(self.compacted.check()?)
    }

    /// Waits until the transactions are enough for their checks. Only a short run has to.
    pub fn await_enough_commits(&self) -> Result<(), TimedOut> {
        self.transactions.iter().try_for_each(Transactions::await_enough_commits)
    }

    /// Stops all clients once the consumers and groups have received every record, reads everything back,
    /// and verifies it.
    pub fn finish(self, cluster: &Cluster, progress: Progress) -> ClientResults {
        let Self { loads, tails, compacted, groups, transactions } = self;
        let (mut results, mut violations) = (ClientResults::default(), Vec::new());
        violations.extend(compacted.finish().err().map(|it| format!("the compacted topic at the end: {it}")));
        if let Some((report, found)) = transactions.map(|it| it.finish(&cluster.kafka_addresses())) {
            results.transactions = Some(report);
            violations.extend(found);
        }
        violations.extend(groups.await_migrations().err().map(|late| late.to_string()));
        let settled = groups.settle();
        let (client, outcomes) = loads.stop();
        let reads = stop_tails(&client, tails, &mut violations);
        let (groups, found) = groups.finish(&client, settled);
        violations.extend(found);
        results.read = reads.iter().map(ReadLog::count).sum();
        results.repeated = outcomes.iter().map(|outcome| outcome.retried_messages).sum();
        results.failed = outcomes.iter().map(LoadOutcome::failed).sum();
        match two_loads::verify(&client, outcomes, reads, progress) {
            Ok(verdict) => {
                (results.acknowledged, results.findings) = (verdict.acknowledged, Some(verdict.findings));
                violations.extend(verdict.faults);
            }
            Err(error) => violations.push(format!("the topics can't be read back completely: {error}")),
        }
        ClientResults { groups, violations, ..results }
    }
}

/// Stops the consumers at the end of their topics, and returns what they have read.
fn stop_tails(client: &ClusterClient, tails: [Tail; 2], violations: &mut Vec<String>) -> [ReadLog; 2] {
    let mut reads: [ReadLog; 2] = Default::default();
    for (load, tail) in tails.into_iter().enumerate() {
        if let Err(late) = await_end_of(client, TOPICS[load], &tail) {
            violations.push(format!("consumers of {}: {late}", TOPICS[load]));
        }
        let (log, findings) = tail.stop();
        if !findings.is_intact() {
            violations.push(format!("consumers of {}: {findings:#?}", TOPICS[load]));
        }
        reads[load] = log;
    }
    reads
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
