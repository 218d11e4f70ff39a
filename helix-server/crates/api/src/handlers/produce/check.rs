//! Checks the batches of a produce request, each on a thread that suits its cost.

use std::time::Duration;

use bytes::Bytes;
use helix_broker::broker::Broker;
use helix_broker::broker::fetch::lookup::{MAX_INSPECTIONS, inspections};
use helix_kafka::batch::{
    BatchHeader, Checked, Compression, Effort, ProduceRules, validate_fully, validate_quickly, validate_with,
};
use helix_platform::budget::{Budget, Permit};
use helix_replication::partition::append::request::AppendError;
use tokio::time::{Instant, timeout_at};

/// After this many compressed batches, a request lets other clients use the thread.
const BATCHES_PER_TURN: usize = 8;
/// How long a request may go on unpacking after its hold has ended. Clients send the other batches again.
const MAX_OVERTIME: Duration = Duration::from_secs(5);

/// What the connection has granted to a request.
pub(super) struct Admission {
    /// Permits for the request's memory.
    pub(super) permits: Vec<Permit>,
    /// Until when the request may block the connection.
    pub(super) hold_until: Instant,
    compressed_batches: usize,
    /// Until when it may wait for the schema registry, once it has begun to.
    pub(super) registry_until: Option<Instant>,
}

impl Admission {
    pub(super) const fn new(permits: Vec<Permit>, hold_until: Instant) -> Self {
        Self { permits, hold_until, compressed_batches: 0, registry_until: None }
    }

    /// Validates a batch. If it grows, reserves the additional memory before the next one is validated.
    pub(super) async fn check(
        &mut self,
        broker: &Broker,
        records: &Bytes,
        rules: ProduceRules,
        sides: [bool; 2],
    ) -> Result<Checked, AppendError> {
        if BatchHeader::parse(records).is_ok_and(|header| header.compression() != Ok(Compression::None)) {
            self.take_turn().await?;
        }
        if let Some(checked) = validate_quickly(records, &rules, sides) {
            return Ok(checked?);
        }
        let (budgets, all_bytes) = (broker.budgets(), broker.config().memory_bytes);
        let effort = Effort::Usual {
            memory_bytes: all_bytes / inspections(broker.parts.shards.cores(), all_bytes) * MAX_INSPECTIONS,
        };
        let (first, second) = (records.clone(), records.clone());
        let usual = move || validate_with(&first, &rules, sides, effort);
        let costly = move || validate_fully(&second, &rules, sides);
        let (batch, ids) = match self.in_background(broker, &budgets.inspections, usual).await? {
            Some(checked) => checked?,
            None => self.in_background(broker, &budgets.costly_inspection, costly).await??,
        };
        let growth = batch.total_bytes().saturating_sub(records.len());
        if growth > 0 {
            self.permits.push(self.acquire(&budgets.produce_bytes, growth).await?);
        }
        Ok((batch, ids))
    }

    async fn take_turn(&mut self) -> Result<(), AppendError> {
        self.compressed_batches += 1;
        if self.compressed_batches.is_multiple_of(BATCHES_PER_TURN) {
            tokio::task::yield_now().await;
        }
        self.check_time()
    }

    fn check_time(&self) -> Result<(), AppendError> {
        if Instant::now() > self.hold_until + MAX_OVERTIME { Err(AppendError::Overloaded) } else { Ok(()) }
    }

    async fn acquire(&self, budget: &Budget, amount: usize) -> Result<Permit, AppendError> {
        timeout_at(self.hold_until, budget.acquire(amount)).await.map_err(|_| AppendError::Overloaded)
    }

    async fn in_background<T: Send + 'static>(
        &self,
        broker: &Broker,
        threads: &Budget,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, AppendError> {
        self.check_time()?;
        let permit = self.acquire(threads, 1).await?;
        let work = move || {
            let _permit = permit;
            work()
        };
        // The thread ends without a result only if the node stops.
        broker.env().spawn_blocking(work).await.map_err(|_| AppendError::NotLeader)
    }
}
