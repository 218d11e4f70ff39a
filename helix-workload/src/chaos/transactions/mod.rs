//! Transactions during faults: every input must come out exactly once.
//!
//! The `feeder` writes numbered inputs. Each `worker` takes them from a `source` and copies them through a
//! `sink` to both outputs (`topics`). One `reader` follows the outputs, and another reads them at the end.
//! All of them tell the `checker`, which is pure.

mod checker;
mod feeder;
mod reader;
mod report;
mod shared;
mod sink;
mod source;
mod topics;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use kafka_protocol::messages::{ApiKey, ListTransactionsRequest, ListTransactionsResponse};
use rdkafka::error::KafkaResult;

pub use checker::TransactionCounts;
pub use report::TransactionsReport;
pub use worker::WorkerReport;

use super::error::ChaosError;
use crate::client::ClusterClient;
use crate::cluster::DEADLINE;
use crate::connection::{Connection, RESPONSE_TIMEOUT};
use crate::wait::{self, TimedOut};
use checker::Reader;
use feeder::Feeder;
use report::MIN_COMMITS;
use shared::{Failure, Shared};
use topics::INPUTS;
use worker::{Kind, Worker};

/// By transactional id.
const WORKERS: [(&str, Kind); 4] = [
    ("librdkafka-0", Kind::Member),
    ("librdkafka-1", Kind::Member),
    ("direct-0", Kind::Direct(0)),
    ("direct-1", Kind::Direct(1)),
];

type ReaderThread = JoinHandle<KafkaResult<BTreeSet<(&'static str, i32)>>>;

/// The running transactional load.
pub(super) struct Transactions {
    shared: Arc<Shared>,
    client: ClusterClient,
    started: Instant,
    feeder: JoinHandle<KafkaResult<Feeder>>,
    workers: Vec<JoinHandle<WorkerReport>>,
    live_reader: ReaderThread,
}

impl Transactions {
    pub(super) fn start(bootstrap: &str, seed: u64) -> Result<Self, ChaosError> {
        let client = ClusterClient::new(bootstrap)?;
        topics::create(&client)?;
        let shared = Arc::new(Shared { bootstrap: bootstrap.to_owned(), ..Shared::default() });
        let feeder = Feeder::new(&shared)?;
        let feeder = thread::spawn(move || feeder.write_inputs().map(|()| feeder));
        let start_worker = |(number, (id, kind)): (u64, (&'static str, Kind))| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || Worker::new(&shared, id, kind, seed.wrapping_add(number)).run())
        };
        let workers = (0..).zip(WORKERS).map(start_worker).collect();
        let live_reader = start_reader(&shared, Reader::Live);
        Ok(Self { shared, client, started: Instant::now(), feeder, workers, live_reader })
    }

    /// Waits for a further commit of any worker.
    pub(super) fn await_commit(&self) -> Result<(), TimedOut> {
        let before = self.shared.commits.lock().clone();
        self.await_commits(|now| *now != before)
    }

    /// Waits until every worker has committed as often as the checks need.
    pub(super) fn await_enough_commits(&self) -> Result<(), TimedOut> {
        self.await_commits(|now| now.values().filter(|it| **it >= MIN_COMMITS).count() == WORKERS.len())
    }

    fn await_commits(&self, suffice: impl Fn(&BTreeMap<String, u64>) -> bool) -> Result<(), TimedOut> {
        wait::until("transactions to commit", DEADLINE, || {
            let now = self.shared.commits.lock();
            if suffice(&now) { Ok(()) } else { Err(format!("{now:?}")) }
        })
    }

    /// Lets the workers copy the remaining inputs, and checks everything, also on the nodes with these
    /// addresses. Also returns the violations.
    pub(super) fn finish(self, addresses: &[String]) -> (TransactionsReport, Vec<String>) {
        let Self { shared, client, started, feeder, workers, live_reader } = self;
        let seconds = started.elapsed().as_secs_f64();
        shared.stop_inputs.request();
        shared.stop_mishaps.request();
        let feeder = join(feeder);
        let consumed = INPUTS.iter().try_for_each(|topic| source::await_consumed(&client, topic));
        shared.stop_workers.request();
        let workers = workers.into_iter().map(join).collect();
        let written = feeder.and_then(|feeder| feeder.end_outputs());
        let ended = [
            consumed,
            await_none_listed(addresses),
            written.map_err(Failure::from).and_then(|()| read_to_the_end(&shared, live_reader)),
        ];
        shared.stop_readers.request();
        let counts = std::mem::take(&mut *shared.checker.lock()).finish();
        let report = TransactionsReport { counts, workers, have_all_ended: ended.iter().all(Result::is_ok) };
        let late = ended.into_iter().filter_map(Result::err);
        let late = late.map(|error| format!("transactions after the last fault: {error}"));
        let violations = late.chain(report.violations(seconds)).collect();
        (report, violations)
    }
}

fn join<T>(thread: JoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn start_reader(shared: &Arc<Shared>, reader: Reader) -> ReaderThread {
    let shared = Arc::clone(shared);
    thread::spawn(move || reader::read(&shared, reader))
}

/// Waits until no coordinator lists a transaction that has not ended.
fn await_none_listed(addresses: &[String]) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for address in addresses {
        wait::until(format!("the transactions of {address} to end"), DEADLINE, || {
            runtime.block_on(check_none_listed(address)).map_err(|error| error.to_string())
        })?;
    }
    Ok(())
}

async fn check_none_listed(address: &str) -> Result<(), Failure> {
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort"];
    let request = ListTransactionsRequest::default().with_state_filters(states.map(Into::into).into());
    let mut connection = Connection::open(address).await?;
    let listed: ListTransactionsResponse =
        connection.call(ApiKey::ListTransactions, 0, &request, RESPONSE_TIMEOUT).await?;
    if listed == ListTransactionsResponse::default() { Ok(()) } else { Err(format!("{listed:?}").into()) }
}

/// Starts the final reader, and waits for both.
fn read_to_the_end(shared: &Arc<Shared>, live_reader: ReaderThread) -> Result<(), Failure> {
    let readers = [(Reader::Live, live_reader), (Reader::Final, start_reader(shared, Reader::Final))];
    // After a timeout, the readers themselves tell what they lack.
    let _ = wait::until("the readers", DEADLINE, || {
        if readers.iter().all(|(_, thread)| thread.is_finished()) { Ok(()) } else { Err(String::new()) }
    });
    shared.stop_readers.request();
    for (reader, unfinished) in readers.map(|(reader, thread)| (reader, join(thread))) {
        let unfinished = unfinished?;
        if !unfinished.is_empty() {
            return Err(format!("{reader:?} did not reach the end of {unfinished:?}").into());
        }
    }
    Ok(())
}
