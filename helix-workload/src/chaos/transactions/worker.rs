//! A worker reads inputs, writes copies and commits its offsets, all in one transaction. Some transactions
//! have a mishap between two steps.

use std::ops::Range;
use std::thread::{self, Scope};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::shared::{Failure, Shared, TRANSACTION_TIMEOUT};
use super::sink::{Direct, Librdkafka, Sink};
use super::source::{Batch, Source};
use super::topics::InputCopy;
use crate::transactions::TransactionError;

/// Long enough for the coordinator to notice the timeout.
const STALL: Duration = TRANSACTION_TIMEOUT.saturating_add(Duration::from_secs(2));
/// A zombie waits so long that it sometimes comes before its twin, and sometimes after.
const ZOMBIE_DELAY_MS: Range<u64> = 0..1500;
const BETWEEN_STARTS: Duration = Duration::from_millis(200);

/// The clients of a worker.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// librdkafka, as a member of a group.
    Member,
    /// The protocol of KIP-890, for this input partition.
    Direct(i32),
}

#[derive(Debug, Clone, Copy)]
enum Step {
    WriteFirstHalf,
    WriteSecondHalf,
    SendOffsets,
    Commit,
}

const STEPS: [Step; 4] = [Step::WriteFirstHalf, Step::WriteSecondHalf, Step::SendOffsets, Step::Commit];

#[derive(Debug, Clone, Copy)]
enum Mishap {
    Abort,
    /// The worker goes on after the transaction's timeout.
    Stall,
    /// The clients disappear, and a twin starts.
    Drop,
    /// A twin starts, and the old clients go on.
    Zombie,
}

/// What one worker has done.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct WorkerReport {
    /// Its transactional id.
    pub id: String,
    /// Acknowledged commits, without those of zombies.
    pub commits: u64,
    /// Transactions that it aborted on purpose.
    pub aborts: u64,
    /// Transactions in which it waited beyond the timeout.
    pub stalls: u64,
    /// Transactions that it abandoned.
    pub drops: u64,
    /// Transactions that a zombie continued.
    pub zombies: u64,
    /// The last error that it got.
    pub last_error: Option<String>,
}

struct Clients {
    sink: Box<dyn Sink>,
    source: Source,
}

struct Transaction {
    number: u32,
    batch: Batch,
}

impl Transaction {
    fn begin(shared: &Shared, batch: Batch) -> Self {
        Self { number: shared.checker.lock().begin(batch.inputs.len()), batch }
    }

    fn run(&self, steps: &[Step], sink: &mut dyn Sink, shared: &Shared) -> Result<(), Failure> {
        let copy = |input: &u32| InputCopy { input: *input, transaction: self.number };
        let copies: Vec<InputCopy> = self.batch.inputs.iter().map(copy).collect();
        let (first_half, second_half) = copies.split_at(copies.len().div_ceil(2));
        steps.iter().try_for_each(|step| match step {
            Step::WriteFirstHalf => sink.begin().and_then(|()| sink.write(first_half)),
            Step::WriteSecondHalf => sink.write(second_half),
            Step::SendOffsets => sink.send_offsets(&self.batch),
            Step::Commit => self.commit(sink, shared),
        })
    }

    fn commit(&self, sink: &mut dyn Sink, shared: &Shared) -> Result<(), Failure> {
        shared.checker.lock().committing(self.number);
        let outcome = sink.commit();
        match outcome.as_ref().map_err(|error| error.downcast_ref::<TransactionError>()) {
            Ok(()) => shared.checker.lock().committed(self.number),
            Err(Some(TransactionError::Fenced(_) | TransactionError::MustAbort(_))) => {
                shared.checker.lock().aborted(self.number);
            }
            // librdkafka does not tell whether an earlier attempt got no response.
            Err(_) => {}
        }
        outcome
    }
}

pub(super) struct Worker<'a> {
    shared: &'a Shared,
    kind: Kind,
    random: SmallRng,
    /// The transaction that the next start of the clients fences.
    zombie: Option<u32>,
    report: WorkerReport,
}

impl<'a> Worker<'a> {
    pub(super) fn new(shared: &'a Shared, id: &str, kind: Kind, seed: u64) -> Self {
        let report = WorkerReport { id: id.to_owned(), ..WorkerReport::default() };
        Self { shared, kind, random: SmallRng::seed_from_u64(seed), zombie: None, report }
    }

    /// Works until it is told to stop, and replaces its clients whenever they can't go on.
    pub(super) fn run(mut self) -> WorkerReport {
        thread::scope(|zombies| {
            while !self.shared.stop_workers.is_requested() {
                if let Err(error) = self.start().and_then(|clients| self.work(clients, zombies)) {
                    self.report.last_error = Some(error.to_string());
                    thread::sleep(BETWEEN_STARTS);
                }
            }
        });
        self.report
    }

    /// The producer starts first: until then its predecessor could still commit offsets.
    fn start(&mut self) -> Result<Clients, Failure> {
        let (bootstrap, id) = (&self.shared.bootstrap, &self.report.id);
        let sink: Box<dyn Sink> = match self.kind {
            Kind::Member => Box::new(Librdkafka::start(bootstrap, id)?),
            Kind::Direct(_) => Box::new(Direct::start(bootstrap, id)?),
        };
        if let Some(transaction) = self.zombie.take() {
            self.shared.checker.lock().fenced(transaction);
        }
        let source = match self.kind {
            Kind::Member => Source::shared(bootstrap)?,
            Kind::Direct(partition) => Source::own(bootstrap, partition)?,
        };
        Ok(Clients { sink, source })
    }

    /// Returns when the clients are gone.
    fn work<'scope>(
        &mut self,
        mut clients: Clients,
        zombies: &'scope Scope<'scope, '_>,
    ) -> Result<(), Failure>
    where
        'a: 'scope,
    {
        let shared = self.shared;
        while !shared.stop_workers.is_requested() {
            let batch = clients.source.next_batch()?;
            if batch.inputs.is_empty() {
                continue;
            }
            let transaction = Transaction::begin(shared, batch);
            let (before, after) = STEPS.split_at(self.random.random_range(1..STEPS.len()));
            if let Err(error) = transaction.run(before, &mut *clients.sink, shared) {
                self.recover(&mut clients, &transaction, &error)?;
                continue;
            }
            match self.next_mishap() {
                None => self.complete(&mut clients, &transaction, after)?,
                Some(Mishap::Abort) => self.abort(&mut clients, &transaction)?,
                Some(Mishap::Stall) => {
                    thread::sleep(STALL);
                    self.complete(&mut clients, &transaction, after)?;
                }
                Some(Mishap::Drop) => return Ok(()),
                Some(Mishap::Zombie) => {
                    self.zombie = Some(transaction.number);
                    let delay = Duration::from_millis(self.random.random_range(ZOMBIE_DELAY_MS));
                    zombies.spawn(move || {
                        let Clients { mut sink, source: _member } = clients;
                        thread::sleep(delay);
                        // It is expected to fail. The checker learns if it does not.
                        let _ = transaction.run(after, &mut *sink, shared);
                    });
                    return Ok(());
                }
            }
        }
        // No twin follows, so only the timeout can end this one.
        let abandoned = Transaction::begin(shared, Batch { inputs: vec![0, 1, 2], ..Batch::default() });
        abandoned.run(&STEPS[..2], &mut *clients.sink, shared)
    }

    /// Chooses and counts it.
    fn next_mishap(&mut self) -> Option<Mishap> {
        let (mishap, count) = match self.random.random_range(0..200) {
            _ if self.shared.stop_mishaps.is_requested() => return None,
            0..20 => (Mishap::Abort, &mut self.report.aborts),
            20..25 => (Mishap::Zombie, &mut self.report.zombies),
            25..27 => (Mishap::Drop, &mut self.report.drops),
            27 => (Mishap::Stall, &mut self.report.stalls),
            _ => return None,
        };
        *count += 1;
        Some(mishap)
    }

    fn complete(
        &mut self,
        clients: &mut Clients,
        transaction: &Transaction,
        steps: &[Step],
    ) -> Result<(), Failure> {
        match transaction.run(steps, &mut *clients.sink, self.shared) {
            Ok(()) => {
                self.report.commits += 1;
                self.shared.commits.lock().insert(self.report.id.clone(), self.report.commits);
            }
            Err(error) => self.recover(clients, transaction, &error)?,
        }
        Ok(())
    }

    fn recover(
        &mut self,
        clients: &mut Clients,
        transaction: &Transaction,
        error: &Failure,
    ) -> Result<(), Failure> {
        self.report.last_error = Some(error.to_string());
        self.abort(clients, transaction)
    }

    fn abort(&self, clients: &mut Clients, transaction: &Transaction) -> Result<(), Failure> {
        clients.sink.abort()?;
        self.shared.checker.lock().aborted(transaction.number);
        clients.source.rewind(&transaction.batch)
    }
}
