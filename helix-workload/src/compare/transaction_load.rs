//! What the rows with transactions share: a topic with its ledger and its consumer, and tasks on one thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::error::CompareError;
use super::ledger::Ledger;
use crate::client::{ClusterClient, ClusterView, PartitionLeader};
use crate::cluster::DEADLINE;
use crate::transactions::{Brokers, CommittedReader, Producer, Protocol};

/// No transaction of a measurement should time out.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(600);
/// The default of `fetch.max.wait.ms`.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// How long after the last commit a transaction may still be open.
const END_DEADLINE: Duration = Duration::from_secs(120);
pub(super) const STATE_TOPIC: &str = "__transaction_state";

/// Transactions on one topic.
pub(super) struct TransactionLoad {
    pub(super) topic: String,
    partitions: Vec<PartitionLeader>,
    ledger: Mutex<Ledger>,
}

impl TransactionLoad {
    /// Transactions of `records` records each, on a topic that is empty.
    pub(super) fn new(topic: &str, view: ClusterView, records: u8) -> Arc<Self> {
        let ledger = Mutex::new(Ledger::new(records));
        Arc::new(Self { topic: topic.to_owned(), partitions: view.partitions, ledger })
    }

    /// Writes the records of a new transaction and returns its number.
    pub(super) async fn write(
        &self,
        producer: &mut Producer,
        brokers: &mut Brokers,
    ) -> Result<usize, CompareError> {
        let (number, values) = self.ledger.lock().begin();
        producer.send(brokers, &self.topic, &values).await?;
        Ok(number)
    }

    pub(super) async fn commit(
        &self,
        producer: &mut Producer,
        brokers: &mut Brokers,
        number: usize,
    ) -> Result<(), CompareError> {
        self.ledger.lock().commit_called(number, Instant::now());
        Ok(producer.commit(brokers).await?)
    }

    /// Reads the topic while `producing` runs, and then to its end. Like a client library, the consumer has one
    /// fetch in flight at each leader. Fails unless it has read every record once.
    pub(super) async fn consume_during<T>(
        self: &Arc<Self>,
        bootstrap: &str,
        producing: impl Future<Output = Result<T, CompareError>>,
    ) -> Result<(T, Vec<(Instant, Duration)>), CompareError> {
        let mut by_leader: BTreeMap<i32, Vec<(i32, i64)>> = BTreeMap::new();
        for one in &self.partitions {
            by_leader.entry(one.leader).or_default().push((one.partition, 0));
        }
        let produced = Arc::new(AtomicBool::new(false));
        let reading = all(by_leader.into_values().map(|positions| {
            let reader = CommittedReader::new(&self.topic, positions);
            Arc::clone(self).consume(reader, Brokers::new(bootstrap), Arc::clone(&produced))
        }));
        let producing = async {
            let outcome = producing.await;
            produced.store(true, Ordering::Relaxed);
            outcome
        };
        let (outcome, _) = tokio::try_join!(producing, reading)?;
        Ok((outcome, self.ledger.lock().latencies().map_err(CompareError::Invalid)?))
    }

    async fn consume(
        self: Arc<Self>,
        mut reader: CommittedReader,
        mut brokers: Brokers,
        produced: Arc<AtomicBool>,
    ) -> Result<(), CompareError> {
        let mut last_producing = Instant::now();
        while last_producing.elapsed() < END_DEADLINE {
            let is_produced = produced.load(Ordering::Relaxed);
            let records = reader.poll(&mut brokers, FETCH_WAIT).await?;
            let (now, mut ledger) = (Instant::now(), self.ledger.lock());
            records.iter().try_for_each(|record| ledger.read(record, now)).map_err(CompareError::Invalid)?;
            if !is_produced {
                last_producing = now;
            } else if reader.is_at_end() {
                return Ok(());
            }
        }
        Err(CompareError::Invalid(format!(
            "{END_DEADLINE:?} after the last commit, the consumer of {} is still at the offsets {:?}",
            self.topic,
            reader.positions()
        )))
    }
}

/// Has the cluster create the topic of its coordinators, and returns it once all replicas are in sync.
pub(super) fn await_coordinators(client: &ClusterClient) -> Result<ClusterView, CompareError> {
    let mut brokers = Brokers::new(client.bootstrap());
    run(async move { Ok(Producer::init(&mut brokers, "first", Protocol::V1, TRANSACTION_TIMEOUT).await?) })?;
    Ok(client.await_in_sync(STATE_TOPIC, DEADLINE)?)
}

/// Runs `work` and its tasks on this thread.
pub(super) fn run<T>(work: impl Future<Output = Result<T, CompareError>>) -> Result<T, CompareError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CompareError::io("starting a runtime"))?.block_on(work)
}

/// Runs tasks until all have ended or one fails. The results are in no order.
pub(super) async fn all<T: Send + 'static>(
    tasks: impl Iterator<Item = impl Future<Output = Result<T, CompareError>> + Send + 'static>,
) -> Result<Vec<T>, CompareError> {
    let (mut tasks, mut results): (JoinSet<_>, _) = (tasks.collect(), Vec::new());
    while let Some(ended) = tasks.join_next().await {
        results.push(ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))?);
    }
    Ok(results)
}
