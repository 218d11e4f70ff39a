//! The coordinator of transactions (KIP-98, 360, 890).
//!
//! One [`Transactions`] holds the transactional ids of one partition of `__transaction_state`. [`rules`]
//! decides what a request does, and this file when: an id has at most one write in flight, and its other
//! requests wait.
//!
//! Markers leave only once the decision is committed, so a deposed coordinator can only repeat what its
//! successor does. Partitions recognise repeated markers. So the end of a transaction need not be written:
//! the next transaction's first record usually takes its place.

pub mod call;
mod decisions;
pub mod fate;
pub mod hanging;
pub mod markers;
pub mod records;
mod rules;
pub(super) mod space;
pub mod state;
mod table;
pub(super) mod topic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::batch::Marker;
use helix_platform::budget::Permit;
use helix_raft::planted;
use helix_replication::partition::append::request::Role;
use tokio::time::Instant;

use self::call::{Answer, Granted, Listed, Markers, Origin, Request, TransactionCall, TransactionError};
use self::decisions::Decisions;
use self::rules::Step;
use self::space::Limits;
use self::state::{Phase, RaisedBy, Transaction};
use self::table::Table;
use super::late_requests::{Connections, Late};
use super::machine::{EffectsOf, LogRecord, Now, Reply, StateMachine, WriteError};

/// How long a request waits for the markers of the previous transaction.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// The most requests that wait for one id.
const MAX_WAITING: usize = 1000;
/// The end of a transaction is written after this time, unless another write has come first.
const COMPLETE_DELAY: Duration = Duration::from_secs(1);
/// The pause after a refused write that no client repeats.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The most bytes of ids that expire in one write.
const EXPIRY_BYTES: usize = 256 << 10;

type Effects = EffectsOf<Transactions>;

/// How long ids without an open transaction are kept, and how many.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    pub(super) unused_ms: i64,
    pub(super) max_ids: usize,
}

/// A request without a response.
#[derive(Debug)]
pub struct Waiting {
    request: Request,
    origin: Origin,
    reply: Reply<Answer>,
    until: Instant,
    /// The room for what its write adds.
    reserved: Option<Permit>,
}

/// What goes on for an id. It ends with the coordinator.
#[derive(Debug, Default)]
struct Activity {
    waiting: VecDeque<Waiting>,
    is_writing: bool,
    sends_markers: bool,
    /// When to write that the transaction is complete.
    complete_at: Option<Instant>,
    /// A write was refused, so a timeout aborts no earlier.
    retry_at: Option<Instant>,
    /// The start of a transaction, and its timeout. No step of a clock moves that.
    times_out: Option<(i64, Instant)>,
    /// Its entry in [`Transactions::wake`].
    wake_at: Option<Instant>,
}

/// Describes a write in flight.
#[derive(Debug)]
pub enum Continuation {
    /// The state of an id, and the request that it answers.
    State(Arc<str>, Option<Waiting>),
    Expiry(Vec<Arc<str>>),
}

/// The transactional ids of one partition.
#[derive(Debug)]
pub struct Transactions {
    retention: Retention,
    limits: Limits,
    /// The leader epoch of the partition.
    epoch: i32,
    /// The leader of this epoch may have lacked the partition's newest records.
    cut_epoch: Option<i32>,
    table: Table,
    decisions: Decisions,
    active: BTreeMap<Arc<str>, Activity>,
    wake: BTreeSet<(Instant, Arc<str>)>,
    connections: Connections,
    expiry_at: Option<Instant>,
    is_expiring: bool,
}

impl Transactions {
    pub(super) fn new(retention: Retention, limits: Limits, epoch: i32, connections: Connections) -> Self {
        let (table, (active, wake)) = (Table::new(&limits), Default::default());
        Self {
            retention,
            limits,
            epoch,
            cut_epoch: None,
            table,
            decisions: Decisions::default(),
            active,
            wake,
            connections,
            expiry_at: None,
            is_expiring: false,
        }
    }

    pub(super) fn cut_in(self, cut_epoch: Option<i32>) -> Self {
        Self { cut_epoch, ..self }
    }

    /// Changes what goes on for an id, and then does all that is possible for it now.
    fn advance(
        &mut self,
        id: &Arc<str>,
        now: Now,
        effects: &mut Effects,
        change: impl FnOnce(&mut Activity),
    ) {
        let mut activity = self.active.remove(id).unwrap_or_default();
        if let Some(at) = activity.wake_at.take() {
            self.wake.remove(&(at, Arc::clone(id)));
        }
        change(&mut activity);
        self.answer_waiting(id, &mut activity, now, effects);
        if !activity.is_writing {
            activity.wake_at = self.continue_alone(id, &mut activity, now, effects);
        }
        self.wake.extend(activity.wake_at.map(|at| (at, Arc::clone(id))));
        if activity.is_writing || activity.sends_markers || activity.wake_at.is_some() {
            self.active.insert(Arc::clone(id), activity);
        }
    }

    /// Takes the requests in their order, up to the first that needs a write.
    fn answer_waiting(&mut self, id: &Arc<str>, activity: &mut Activity, now: Now, effects: &mut Effects) {
        let mut place = 0;
        while !activity.is_writing
            && let Some(mut waiting) = activity.waiting.remove(place)
        {
            match self.decide(id, &waiting, now) {
                Err(error) => waiting.reply.send(Err(error)),
                Ok(Step::Grant) => waiting.reply.send(self.granted(id, false)),
                Ok(Step::Wait) if waiting.until <= now.instant => {
                    waiting.reply.send(Err(TransactionError::Concurrent));
                }
                Ok(Step::Wait) => {
                    activity.waiting.insert(place, waiting);
                    place += 1;
                }
                Ok(Step::Write(mut state)) => {
                    add_waiting_joins(&mut state, &activity.waiting);
                    waiting.reserved = self.limits.reserve(id, self.table.get(id), &state);
                    if waiting.reserved.is_some() {
                        self.write(id, activity, (state, Some(waiting)), now, effects);
                    } else {
                        // Every client tries again, and nodes of earlier releases know this error.
                        waiting.reply.send(Err(TransactionError::UNAVAILABLE));
                    }
                }
                Ok(Step::WriteFirst(state)) => {
                    activity.waiting.insert(place, waiting);
                    self.write(id, activity, (state, None), now, effects);
                }
            }
        }
    }

    fn decide(&self, id: &str, waiting: &Waiting, now: Now) -> Result<Step, TransactionError> {
        let state = self.table.get(id);
        let step = rules::decide(state, &waiting.request, least_number(self.epoch), now.unix_ms)?;
        let began_by = |epoch: i32| state.is_some_and(|it| it.number < least_number(epoch.saturating_add(1)));
        let admitted = match (waiting.origin, waiting.request.producer()) {
            (Origin::Client(sender), Some(producer)) => match self.connections.admit(producer.id, sender) {
                // The coordinator has left and returned, and no transaction has begun meanwhile.
                Err(Late::Maybe)
                    if self.connections.spoke_in(producer.id, sender.connection).is_some_and(began_by) =>
                {
                    self.connections.admit(producer.id, sender)
                }
                admitted => admitted,
            },
            (Origin::Predecessor(epoch), _) if !began_by(epoch) => Err(Late::Certainly),
            _ => Ok(()),
        };
        match admitted {
            Ok(()) => match self.cut_epoch {
                Some(epoch) => rules::after_cut(state, &waiting.request, step, least_number(epoch)),
                None => Ok(step),
            },
            Err(Late::Certainly) => Err(TransactionError::OutdatedConnection),
            // Clients repeat the request on the same connection.
            Err(Late::Maybe) => Err(TransactionError::Concurrent),
        }
    }

    fn granted(&self, id: &str, is_written: bool) -> Answer {
        let state = self.table.get(id).ok_or(TransactionError::UnknownProducer)?;
        Ok(Granted { producer: state.current(), number: state.number, is_written })
    }

    /// Does what no request asks for. Returns when to look again.
    fn continue_alone(
        &self,
        id: &Arc<str>,
        activity: &mut Activity,
        now: Now,
        effects: &mut Effects,
    ) -> Option<Instant> {
        let state = self.table.get(id)?;
        activity.times_out.take_if(|_| state.phase != Phase::Ongoing);
        let due = match state.phase {
            Phase::Prepare { .. } => {
                if !std::mem::replace(&mut activity.sends_markers, true) {
                    effects.sends.push(self.markers(id, state));
                }
                return activity.waiting.front().map(|waiting| waiting.until);
            }
            Phase::Ongoing => {
                let left_ms =
                    state.started_ms.saturating_add(state.timeout_ms.into()).saturating_sub(now.expiry_ms());
                let timeout =
                    now.instant + Duration::from_millis(left_ms.clamp(0, state.timeout_ms.into()) as u64);
                let known = activity.times_out.filter(|(started_ms, _)| *started_ms == state.started_ms);
                let timeout = known.map_or(timeout, |(_, at)| at);
                activity.times_out = Some((state.started_ms, timeout));
                activity.retry_at.map_or(timeout, |retry_at| retry_at.max(timeout))
            }
            Phase::Empty | Phase::Complete { .. } => activity.complete_at?,
        };
        if due > now.instant {
            return Some(due);
        }
        let next = match state.phase {
            Phase::Ongoing => {
                tracing::info!(
                    transactional_id = &**id,
                    timeout_ms = state.timeout_ms,
                    "aborting a transaction that has timed out"
                );
                rules::aborted(state, Some(RaisedBy::Timeout))
            }
            _ => state.clone(),
        };
        self.write(id, activity, (next, None), now, effects);
        None
    }

    fn markers(&self, id: &Arc<str>, state: &Transaction) -> Markers {
        let marker = Marker {
            producer: state.producer,
            coordinator_epoch: self.epoch,
            is_commit: state.phase.outcome() == Some(true),
            number: state.number,
            first_offset: None,
        };
        let has_timed_out = matches!(state.previous, Some((_, RaisedBy::Timeout)));
        Markers {
            id: Arc::clone(id),
            marker,
            members: state.members.iter().cloned().collect(),
            has_timed_out,
        }
    }

    fn write(
        &self,
        id: &Arc<str>,
        activity: &mut Activity,
        (mut state, answers): (Transaction, Option<Waiting>),
        now: Now,
        effects: &mut Effects,
    ) {
        (activity.is_writing, activity.complete_at, state.updated_ms) = (true, None, now.unix_ms);
        if matches!(state.phase, Phase::Prepare { .. }) && planted("markers-before-prepare") {
            effects.sends.push(self.markers(id, &state));
        }
        let role = if state.phase.outcome().is_some() { Role::Ending } else { Role::Plain };
        effects.write(
            vec![records::record(id, Some(&state))],
            role,
            Continuation::State(Arc::clone(id), answers),
        );
    }

    fn markers_written(&mut self, id: &Arc<str>, now: Now, effects: &mut Effects) {
        let Some(state) = self.table.get(id).filter(|state| matches!(state.phase, Phase::Prepare { .. }))
        else {
            return;
        };
        self.table.set(Arc::clone(id), Some(state.completed(now.unix_ms)));
        let complete_at = Some(now.instant + COMPLETE_DELAY);
        self.advance(id, now, effects, |it| (it.sends_markers, it.complete_at) = (false, complete_at));
    }

    /// Deletes ids that have been unused for too long, or are too many.
    fn expire_ids(&mut self, now: Now, effects: &mut Effects) {
        if self.is_expiring {
            return;
        }
        let expired = self
            .table
            .expired(now.expiry_ms().saturating_sub(self.retention.unused_ms), self.retention.max_ids);
        let mut bytes = 0;
        let fits = |id: &&Arc<str>| {
            bytes += id.len();
            bytes <= EXPIRY_BYTES
        };
        let ids: Vec<Arc<str>> =
            expired.take_while(fits).filter(|id| !self.active.contains_key(*id)).cloned().collect();
        self.is_expiring = !ids.is_empty();
        if self.is_expiring {
            self.active.extend(
                ids.iter().map(|id| (Arc::clone(id), Activity { is_writing: true, ..Activity::default() })),
            );
            let records = ids.iter().map(|id| records::record(id, None)).collect();
            effects.write(records, Role::Plain, Continuation::Expiry(ids));
        }
    }

    fn finish_expiry(&mut self, ids: &[Arc<str>], now: Now, effects: &mut Effects) {
        self.is_expiring = false;
        ids.iter().for_each(|id| self.advance(id, now, effects, |activity| activity.is_writing = false));
    }
}

/// The lowest number of a transaction that begins in this leader epoch. So numbers rise even if a power
/// failure of all machines has taken the newest records.
fn least_number(epoch: i32) -> u64 {
    (u64::from(epoch.cast_unsigned()) + 1) << 32
}

/// Lets the partitions that wait next share one record.
fn add_waiting_joins(state: &mut Transaction, waiting: &VecDeque<Waiting>) {
    for next in waiting.iter().take_while(|next| matches!(next.origin, Origin::Any)) {
        match &next.request {
            Request::Join(join)
                if join.adds && join.producer == state.producer && state.phase == Phase::Ongoing =>
            {
                state.members.extend(join.members.iter().cloned());
            }
            _ => return,
        }
    }
}

impl StateMachine for Transactions {
    type Call = TransactionCall;
    type Continuation = Continuation;
    type Message = Markers;

    fn barrier() -> LogRecord {
        // No client can have this id.
        records::record("", None)
    }

    fn replay(&mut self, record: &LogRecord) -> Result<(), String> {
        let (id, state) = records::decode(record)?;
        let [before, after] = [self.table.get(&id), state.as_ref()].map(|it| it.map(|it| it.producer.id));
        if let Some(before) = before.filter(|before| Some(*before) != after) {
            self.connections.remove(before);
        }
        if let Some(state) = &state {
            self.decisions.note(state);
        }
        self.table.set(id.into(), state);
        Ok(())
    }

    fn loaded(&mut self, now: Now, effects: &mut Effects) {
        let open = self.table.iter().filter(|(_, state)| state.phase.is_open());
        for id in open.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            self.advance(&id, now, effects, |_| {});
        }
        self.expiry_at = Some(now.instant);
    }

    fn handle(&mut self, call: TransactionCall, now: Now, effects: &mut Effects) {
        match call {
            TransactionCall::Request { id, request, origin, reply } => {
                self.advance(&id, now, effects, |activity| match activity.waiting.len() {
                    MAX_WAITING.. => reply.send(Err(TransactionError::Concurrent)),
                    _ => activity.waiting.push_back(Waiting {
                        request,
                        origin,
                        reply,
                        until: now.instant + MAX_WAIT,
                        reserved: None,
                    }),
                });
            }
            TransactionCall::MarkersWritten(id) => self.markers_written(&id, now, effects),
            TransactionCall::Count(reply) => reply.send(self.table.count()),
            TransactionCall::Describe(id, reply) => reply.send(self.table.get(&id).cloned()),
            TransactionCall::Fates(overdue, reply) => {
                let states = self.table.iter().map(|(_, state)| state);
                reply.send(fate::of_all(states, &self.decisions, &overdue, now.unix_ms));
            }
            TransactionCall::List(filter, reply) => {
                let selected = self.table.iter().filter(|(_, state)| filter.selects(state));
                let listed = selected.map(|(id, it)| Listed {
                    id: Arc::clone(id),
                    producer_id: it.producer.id,
                    phase: it.phase,
                });
                reply.send(listed.collect());
            }
        }
    }

    fn committed(&mut self, continuation: Continuation, now: Now, effects: &mut Effects) {
        match continuation {
            Continuation::State(id, answered) => {
                if let Some(Waiting { request, origin, reply, .. }) = answered {
                    let answer = self.granted(&id, true);
                    if let (Request::Init(_), Ok(granted), Origin::Client(sender)) = (request, answer, origin)
                    {
                        self.connections.choose(granted.producer.id, sender.connection);
                    }
                    reply.send(answer);
                }
                self.advance(&id, now, effects, |activity| activity.is_writing = false);
            }
            Continuation::Expiry(ids) => self.finish_expiry(&ids, now, effects),
        }
        self.expire_ids(now, effects);
    }

    fn refused(&mut self, continuation: Continuation, error: &WriteError, now: Now, effects: &mut Effects) {
        tracing::debug!(%error, "a write of the coordinator of transactions was refused");
        match continuation {
            Continuation::State(id, answered) => self.advance(&id, now, effects, |activity| {
                // Their writes would be refused too, and their clients pause before they try again.
                for waiting in answered.into_iter().chain(activity.waiting.drain(..)) {
                    waiting.reply.send(Err(TransactionError::UNAVAILABLE));
                }
                (activity.is_writing, activity.retry_at) = (false, Some(now.instant + RETRY_PAUSE));
            }),
            Continuation::Expiry(ids) => self.finish_expiry(&ids, now, effects),
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.wake.first().map(|(at, _)| *at).into_iter().chain(self.expiry_at).min()
    }

    fn expire(&mut self, now: Now, effects: &mut Effects) {
        let due = self.wake.iter().take_while(|(at, _)| *at <= now.instant);
        for id in due.map(|(_, id)| Arc::clone(id)).collect::<Vec<_>>() {
            self.advance(&id, now, effects, |_| {});
        }
        if self.expiry_at.is_some_and(|at| at <= now.instant) {
            self.expiry_at = Some(now.instant + EXPIRY_INTERVAL);
            self.expire_ids(now, effects);
        }
    }

    fn snapshot(&self) -> Vec<LogRecord> {
        self.table.iter().map(|(id, state)| records::record(id, Some(state))).collect()
    }
}

#[cfg(test)]
mod tests;
