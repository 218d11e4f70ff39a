//! Runs the coordinator of one partition while this node leads it: replays the log, then takes one call at a
//! time and appends.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, FuturesUnordered};
use helix_kafka::batch::ValidBatch;
use helix_platform::watch;
use helix_raft::planted;
use helix_replication::partition::append::request::{AppendError, AppendResult, Role};
use helix_replication::partition::view::PartitionView;
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::log::{self, Logged};
use super::machine::{Effects, EffectsOf, LogRecord, Now, ReplayError, StateMachine, Write, WriteError};
use super::partition_log::PartitionLog;
use crate::broker::fetch::FetchError;

/// Bytes per read while loading: a node loads the logs of all its partitions at once.
const LOAD_BYTES: usize = 1 << 20;
/// Delay before the next attempt when the log cannot be read.
const LOAD_RETRY: Duration = Duration::from_secs(1);
/// Most writes in flight; further calls wait.
const MAX_IN_FLIGHT: usize = 1000;
/// The log is rewritten when it reaches this multiple of the live bytes.
const GARBAGE_FACTOR: u64 = 3;
/// Bytes of records per batch when the log is rewritten.
const SNAPSHOT_BATCH_BYTES: usize = 512 << 10;

/// Why a coordinator could not load its log.
#[derive(Debug, Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Read(#[from] FetchError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    /// It was asked to stop.
    Stopped,
    /// This node no longer leads, or is about to lose the leadership.
    NotLeader,
    /// This release cannot read its log. There is no coordinator until an operator has resolved this.
    Unreadable,
}

enum Purpose<T> {
    Write(Write<T>),
    /// Without effect; shows that everything before it is committed.
    Barrier,
    /// A part of the rewritten log.
    Snapshot {
        is_first: bool,
        is_last: bool,
    },
}

/// The outcome of an append.
struct Outcome<T> {
    purpose: Purpose<T>,
    batch_bytes: u64,
    result: AppendResult,
}

/// Delivers a message of a state machine, however long that takes. The result is the call that tells it so.
pub(super) type Deliver<M> =
    Arc<dyn Fn(<M as StateMachine>::Message) -> BoxFuture<'static, <M as StateMachine>::Call> + Send + Sync>;

pub(super) struct Runtime<M: StateMachine> {
    partition: PartitionLog,
    /// No other coordinator has written in this leadership.
    is_first: bool,
    machine: M,
    in_flight: FuturesOrdered<BoxFuture<'static, Outcome<M::Continuation>>>,
    deliver: Deliver<M>,
    sending: FuturesUnordered<BoxFuture<'static, M::Call>>,
    /// The load has replayed a record of a transaction.
    has_loaded_pending: bool,
    /// The offset after the last replayed record.
    end: i64,
    garbage: Garbage,
    clock: Clock,
}

/// The clock of the state machine. It is paused while no calls are taken: members whose heartbeats are
/// waiting in the queue must not expire.
#[derive(Debug, Default)]
struct Clock {
    /// Total time for which it was paused.
    paused_for: Duration,
    paused_since: Option<Instant>,
}

impl Clock {
    /// Pauses or resumes the clock.
    fn set_paused(&mut self, pause: bool, now: Instant) {
        match (pause, self.paused_since) {
            (true, None) => self.paused_since = Some(now),
            (false, Some(since)) => {
                self.paused_for += now.saturating_duration_since(since);
                self.paused_since = None;
            }
            _ => {}
        }
    }

    /// The time on this clock at the real time `now`.
    fn read(&self, now: Instant) -> Instant {
        self.paused_since.unwrap_or(now) - self.paused_for
    }

    /// The real time at which this clock reaches `deadline`, if it is not paused.
    fn real_time_of(&self, deadline: Instant) -> Instant {
        deadline + self.paused_for
    }
}

/// Decides when to rewrite the log without its garbage.
#[derive(Debug, Default)]
struct Garbage {
    log_bytes: u64,
    /// The log is rewritten when it reaches this size.
    limit_bytes: u64,
    /// The log is to be rewritten as soon as no append is in flight.
    due: bool,
    /// Start offset and bytes of the rewrite in progress; `None` if there is none, or it has failed.
    started: Option<(i64, u64)>,
}

impl Garbage {
    const fn is_full(&self) -> bool {
        self.log_bytes >= self.limit_bytes
    }

    /// Whether to rewrite the log now. This waits until no append is in flight: such an append would precede
    /// the snapshot in the log, but the snapshot would not include it and would restore the older state.
    fn take_due(&mut self, appends_in_flight: usize) -> bool {
        self.due |= self.is_full();
        let begin = self.due && (appends_in_flight == 0 || planted("rewritten-while-busy"));
        self.due &= !begin;
        begin
    }

    /// Sets the limit for a log with this many live bytes, at least `min_bytes`.
    fn set_limit(&mut self, live_bytes: u64, min_bytes: u64) {
        self.limit_bytes = live_bytes.saturating_mul(GARBAGE_FACTOR).max(min_bytes);
    }
}

impl<M: StateMachine> Runtime<M> {
    pub(super) fn new(partition: PartitionLog, machine: M, deliver: Deliver<M>, is_first: bool) -> Self {
        let limit_bytes = if M::HAS_OTHER_WRITERS { u64::MAX } else { partition.min_bytes() };
        let garbage = Garbage { limit_bytes, ..Garbage::default() };
        Self {
            partition,
            is_first,
            machine,
            in_flight: FuturesOrdered::new(),
            deliver,
            sending: FuturesUnordered::new(),
            has_loaded_pending: false,
            end: 0,
            garbage,
            clock: Clock::default(),
        }
    }

    /// Loads the log, calls `loaded`, and serves calls until the leadership ends or `stop` is true.
    pub(super) async fn run(
        mut self,
        calls: &mut mpsc::Receiver<M::Call>,
        stop: &mut watch::Receiver<bool>,
        loaded: impl FnOnce() + Send,
    ) -> Ended {
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return Ended::Stopped,
            done = self.load() => if let Err(ended) = done {
                return ended;
            },
        }
        let mut effects = Effects::new();
        self.machine.loaded(self.now(), &mut effects);
        self.write(effects);
        loaded();
        loop {
            let busy = self.in_flight.len() >= MAX_IN_FLIGHT || self.garbage.due;
            self.clock.set_paused(busy, Instant::now());
            let deadline = self.machine.next_deadline().map(|deadline| self.clock.real_time_of(deadline));
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Ended::Stopped,
                Some(outcome) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    if let Err(ended) = self.finish_append(outcome) {
                        return ended;
                    }
                }
                Some(call) = self.sending.next(), if !busy && !self.sending.is_empty() => {
                    self.step(|machine, now, effects| machine.handle(call, now, effects));
                }
                () = sleep_until_deadline(deadline), if !busy => {
                    self.step(|machine, now, effects| machine.expire(now, effects));
                }
                call = calls.recv(), if !busy => match call {
                    Some(_) if self.has_missed_records() => return Ended::NotLeader,
                    Some(call) => self.step(|machine, now, effects| machine.handle(call, now, effects)),
                    None => return Ended::Stopped,
                },
            }
            self.collect_garbage();
        }
    }

    fn has_missed_records(&self) -> bool {
        M::HAS_OTHER_WRITERS && self.in_flight.is_empty() && self.view().high_watermark() > self.end
    }

    fn view(&self) -> &PartitionView {
        self.partition.view()
    }

    fn now(&self) -> Now {
        let time = self.partition.time();
        Now { instant: self.clock.read(Instant::now()), unix_ms: time.stamp_ms, doubt_ms: time.doubt_ms() }
    }

    fn step(&mut self, action: impl FnOnce(&mut M, Now, &mut EffectsOf<M>)) {
        let mut effects = Effects::new();
        let now = self.now();
        action(&mut self.machine, now, &mut effects);
        self.write(effects);
    }

    /// Replays the committed log. A serving leader has applied an entry of its own term, so its high
    /// watermark covers everything that its predecessors wrote.
    async fn load(&mut self) -> Result<(), Ended> {
        let started = Instant::now();
        let through = if self.is_first { self.view().high_watermark() } else { self.pass_barrier().await? };
        let mut offset = self.view().log_start();
        let stamp = self.view().clean_section().progress.stamp;
        while offset < through {
            let may_miss_marker = self.has_loaded_pending;
            match self.load_next(offset).await {
                // Compaction has overtaken the load, and removed markers. The load starts again.
                Ok(_) if may_miss_marker && offset < self.view().clean_section().end => {
                    return Err(Ended::NotLeader);
                }
                Ok(next) => offset = next,
                Err(LoadError::Replay(error)) => {
                    let group = self.view().group;
                    tracing::error!(%group, %error, "cannot decode a coordinator's log; it is unavailable");
                    return Err(Ended::Unreadable);
                }
                Err(LoadError::Read(error)) => {
                    let group = self.view().group;
                    warn!(%group, %error, "cannot read a coordinator's log; trying again");
                    tokio::time::sleep(LOAD_RETRY).await;
                }
            }
        }
        self.end = offset;
        if self.view().clean_section().progress.stamp != stamp {
            // The tombstone of a record that was replayed may have gone meanwhile. The load starts again.
            return Err(Ended::NotLeader);
        }
        if self.garbage.is_full() {
            // The whole log may be live.
            let parts = parts_of(self.machine.snapshot(), M::barrier);
            self.garbage.set_limit(bytes_of(&parts), self.partition.min_bytes());
        }
        let (bytes, group, took) = (self.garbage.log_bytes, self.view().group, started.elapsed());
        debug!(%group, epoch = self.partition.epoch(), bytes, ?took, "coordinator loaded");
        Ok(())
    }

    /// Appends a barrier and waits until it is committed; returns the offset after it. An earlier coordinator
    /// of the same leadership may have left appends in flight, and they are committed before the barrier.
    async fn pass_barrier(&mut self) -> Result<i64, Ended> {
        let barrier = M::barrier();
        let batch = log::to_batch(&[barrier], self.now().unix_ms).map_err(|_| Ended::NotLeader)?;
        self.append(batch, Purpose::Barrier);
        match self.in_flight.next().await {
            Some(Outcome { result: Ok(appended), .. }) => Ok(appended.base_offset + 1),
            _ => Err(Ended::NotLeader),
        }
    }

    /// Replays one read of the log; returns the next offset.
    async fn load_next(&mut self, offset: i64) -> Result<i64, LoadError> {
        let slice = self.partition.read(offset, LOAD_BYTES).await?;
        if M::HAS_OTHER_WRITERS {
            let next = log::visit_foreign(slice, offset, |record| self.machine.replay(record).is_ok());
            tokio::task::yield_now().await;
            return Ok(next);
        }
        let slice_bytes = slice.bytes as u64;
        let Some(log::Read { records, next }) = log::from_slice(slice, offset)? else {
            // Nothing is left to read at this offset: the start of the log has moved.
            return Ok(self.view().log_start().max(offset.saturating_add(1)));
        };
        self.garbage.log_bytes += slice_bytes;
        for (at, logged) in records.into_iter().filter(|(at, _)| *at >= offset) {
            self.has_loaded_pending |= matches!(logged, Logged::Pending(..));
            self.replay(at, &logged)?;
        }
        Ok(next)
    }

    fn replay(&mut self, offset: i64, logged: &Logged) -> Result<(), ReplayError> {
        let replayed = match logged {
            Logged::Record(record) => self.machine.replay(record),
            Logged::Pending(producer_id, record) => self.machine.replay_pending(*producer_id, record),
            Logged::Marker { producer_id, is_commit } => {
                self.machine.replay_marker(*producer_id, *is_commit);
                Ok(())
            }
        };
        replayed.map_err(|reason| ReplayError { offset, reason })
    }

    /// Carries out what the state machine has requested.
    fn write(&mut self, mut effects: EffectsOf<M>) {
        while !effects.writes.is_empty() {
            for write in std::mem::take(&mut effects.writes) {
                match log::batch_of_write(&write.records, write.role, self.partition.time().stamp_ms) {
                    Ok(batch) => self.append(batch, Purpose::Write(write)),
                    Err(error) => {
                        debug!(group = %self.view().group, %error, "refused a coordinator's write");
                        let now = self.now();
                        self.machine.refused(write.continuation, &error, now, &mut effects);
                    }
                }
            }
        }
        self.sending.extend(effects.sends.into_iter().map(&*self.deliver));
    }

    fn append(&mut self, batch: ValidBatch, purpose: Purpose<M::Continuation>) {
        let batch_bytes = batch.total_bytes();
        let role = match &purpose {
            Purpose::Write(write) => write.role,
            // Without it, there is no coordinator to end transactions.
            Purpose::Barrier => Role::Ending,
            Purpose::Snapshot { .. } => Role::Plain,
        };
        let appended = self.partition.append(batch, role);
        self.in_flight.push_back(Box::pin(async move {
            Outcome { purpose, batch_bytes: batch_bytes as u64, result: appended.await }
        }));
    }

    /// Handles the outcome of an append. [`Ended::NotLeader`]: the leadership has ended, and this coordinator
    /// will not learn the outcome of the other appends.
    fn finish_append(&mut self, outcome: Outcome<M::Continuation>) -> Result<(), Ended> {
        let Outcome { purpose, batch_bytes, result } = outcome;
        match result {
            Ok(appended) => {
                self.garbage.log_bytes += batch_bytes;
                match purpose {
                    Purpose::Write(write) => self.committed(write, appended.base_offset),
                    Purpose::Barrier => Ok(()),
                    Purpose::Snapshot { is_first, is_last } => {
                        self.snapshot_written(appended.base_offset, batch_bytes, is_first, is_last);
                        Ok(())
                    }
                }
            }
            Err(AppendError::NotLeader | AppendError::Timeout | AppendError::UnknownPartition) => {
                Err(Ended::NotLeader)
            }
            Err(error) => {
                match purpose {
                    Purpose::Write(write) => {
                        self.partition.log_refusal(&error);
                        let error = WriteError::Refused(error);
                        self.step(|machine, now, effects| {
                            machine.refused(write.continuation, &error, now, effects);
                        });
                    }
                    Purpose::Barrier => {}
                    Purpose::Snapshot { .. } => self.garbage.started = None,
                }
                Ok(())
            }
        }
    }

    fn committed(&mut self, write: Write<M::Continuation>, base_offset: i64) -> Result<(), Ended> {
        let Write { records, role, continuation } = write;
        if std::mem::replace(&mut self.end, base_offset + records.len() as i64) != base_offset
            && M::HAS_OTHER_WRITERS
        {
            // Another program has written in between. The load starts again.
            return Err(Ended::NotLeader);
        }
        // A marker that came late is not in the log. It would end the producer's next transaction here.
        let logged = if base_offset < 0 { Vec::new() } else { Logged::of_write(records, role) };
        for (offset, logged) in (base_offset..).zip(&logged) {
            if let Err(error) = self.replay(offset, logged) {
                let group = self.view().group;
                tracing::error!(%group, %error, "a coordinator cannot decode its own record");
                return Err(Ended::Unreadable);
            }
        }
        self.step(|machine, now, effects| machine.committed(continuation, now, effects));
        Ok(())
    }

    /// Rewrites the log when it is much larger than its live state.
    fn collect_garbage(&mut self) {
        if self.garbage.is_full() && self.partition.is_compacted() {
            self.garbage = Garbage { limit_bytes: u64::MAX, ..Garbage::default() };
        }
        if !self.garbage.take_due(self.in_flight.len()) {
            return;
        }
        let parts = parts_of(self.machine.snapshot(), M::barrier);
        let last = parts.len().saturating_sub(1);
        // If the rewrite fails, the next attempt comes when the log has doubled.
        self.garbage.limit_bytes = self.garbage.log_bytes.saturating_mul(2);
        for (number, records) in parts.into_iter().enumerate() {
            match log::to_batch(&records, self.partition.time().stamp_ms) {
                Ok(batch) => {
                    let (is_first, is_last) = (number == 0, number == last);
                    self.append(batch, Purpose::Snapshot { is_first, is_last });
                }
                Err(error) => {
                    let group = self.view().group;
                    warn!(%group, %error, "cannot rewrite a coordinator's log: it keeps its garbage");
                    return;
                }
            }
        }
    }

    fn snapshot_written(&mut self, base_offset: i64, batch_bytes: u64, is_first: bool, is_last: bool) {
        if is_first {
            self.garbage.started = Some((base_offset, 0));
        }
        let Some((begin, bytes)) = &mut self.garbage.started else { return };
        *bytes += batch_bytes;
        if !is_last {
            return;
        }
        let (log_start, live_bytes) = (*begin, *bytes);
        debug!(group = %self.view().group, log_start, live_bytes, "rewrote a coordinator's log");
        self.garbage = Garbage { log_bytes: live_bytes, ..Garbage::default() };
        self.garbage.set_limit(live_bytes, self.partition.min_bytes());
        self.partition.move_start(log_start);
    }
}

async fn sleep_until_deadline(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Splits records into parts that fit into a batch each. Returns at least one part, because the start of the
/// log moves to the first one.
fn parts_of(records: Vec<LogRecord>, barrier: impl FnOnce() -> LogRecord) -> Vec<Vec<LogRecord>> {
    if records.is_empty() {
        return vec![vec![barrier()]];
    }
    let mut parts: Vec<Vec<LogRecord>> = Vec::new();
    let mut bytes = 0;
    for record in records {
        let len = record.len_bytes();
        match parts.last_mut() {
            Some(part) if bytes + len <= SNAPSHOT_BATCH_BYTES => {
                bytes += len;
                part.push(record);
            }
            _ => {
                bytes = len;
                parts.push(vec![record]);
            }
        }
    }
    parts
}

/// The size of these parts as batches.
fn bytes_of(parts: &[Vec<LogRecord>]) -> u64 {
    // A part that cannot be encoded is not rewritten either.
    let bytes = |part: &Vec<LogRecord>| log::to_batch(part, 0).map_or(0, |batch| batch.total_bytes() as u64);
    parts.iter().map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn record(value: &'static str) -> LogRecord {
        LogRecord { key: Bytes::from_static(b"key"), value: Some(Bytes::from_static(value.as_bytes())) }
    }

    #[test]
    fn a_log_without_live_records_is_rewritten_as_a_barrier() {
        let parts = parts_of(Vec::new(), || record("barrier"));
        assert_eq!(parts, [[record("barrier")]]);
        assert_eq!(parts_of(vec![record("live")], || record("barrier")), [[record("live")]]);
    }

    #[test]
    fn a_log_without_garbage_is_not_rewritten_after_loading() {
        let parts = parts_of(vec![record("live"); 100], || record("barrier"));
        let live_bytes = bytes_of(&parts);
        assert!(live_bytes > 700, "key and value of each, at least: {live_bytes}");
        let mut garbage = Garbage { log_bytes: live_bytes, limit_bytes: 500, ..Garbage::default() };
        assert!(garbage.is_full());
        garbage.set_limit(live_bytes, 500);
        assert!(!garbage.is_full());
        garbage.log_bytes = 3 * live_bytes;
        assert!(garbage.is_full());
        garbage.set_limit(10, 500);
        assert_eq!(garbage.limit_bytes, 500, "small logs are not rewritten");
    }

    #[test]
    fn a_rewrite_waits_for_the_appends_in_flight() {
        let mut garbage = Garbage { log_bytes: 499, limit_bytes: 500, ..Garbage::default() };
        assert!(!garbage.take_due(0), "the log is not full");
        garbage.log_bytes = 500;
        assert!(!garbage.take_due(2) && !garbage.take_due(1));
        assert!(garbage.due, "no further calls are taken meanwhile");
        assert!(garbage.take_due(0));
        assert!(!garbage.due);
    }

    #[test]
    fn the_clock_is_paused_while_no_calls_are_taken() {
        let begin = Instant::now();
        let at = |seconds: u64| begin + Duration::from_secs(seconds);
        let mut clock = Clock::default();
        assert_eq!((clock.read(at(5)), clock.real_time_of(at(20))), (at(5), at(20)));
        clock.set_paused(true, at(10));
        clock.set_paused(true, at(15));
        assert_eq!(clock.read(at(40)), at(10), "a deadline at 20 has not passed");
        clock.set_paused(false, at(40));
        assert_eq!((clock.read(at(40)), clock.real_time_of(at(20))), (at(10), at(50)));
        clock.set_paused(false, at(45));
        clock.set_paused(true, at(60));
        clock.set_paused(false, at(61));
        assert_eq!((clock.read(at(61)), clock.real_time_of(at(20))), (at(30), at(51)));
    }
}
