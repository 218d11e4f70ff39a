//! What each request does in each phase of a transactional id. Pure.

use std::collections::BTreeSet;

use helix_kafka::batch::Producer;

use super::call::{End, Init, Join, Request, TransactionError};
use super::state::{EXHAUSTED_EPOCH, Phase, RaisedBy, Transaction};

/// What a request needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The state answers it already.
    Grant,
    /// This state answers it.
    Write(Transaction),
    /// It is decided again after this write.
    WriteFirst(Transaction),
    /// It is decided again once the markers are written.
    Wait,
}

/// `least_number` is the lowest that a new transaction may get.
pub(super) fn decide(
    state: Option<&Transaction>,
    request: &Request,
    least_number: u64,
    now_ms: i64,
) -> Result<Step, TransactionError> {
    match (request, state) {
        (Request::Init(request), None) => {
            Ok(Step::Write(empty(Producer { id: request.spare_id, epoch: 0 }, request, 0)))
        }
        (Request::Init(request), Some(state)) => init(state, request),
        (Request::Join(request), Some(state)) => join(state, request, least_number, now_ms),
        (Request::End(request), Some(state)) => end(state, request),
        (_, None) => Err(TransactionError::UnknownProducer),
    }
}

/// Revises a step for a partition that may have lost records. A state with a number below `first_sure` may lack
/// an end, a beginning or an epoch. A commit could then include aborted records or miss its own, and a
/// repeated epoch would make new batches look like duplicates. So that producer id ends.
pub(super) fn after_cut(
    state: Option<&Transaction>,
    request: &Request,
    step: Step,
    first_sure: u64,
) -> Result<Step, TransactionError> {
    match (state, request) {
        (Some(state), _) if state.number >= first_sure => Ok(step),
        (Some(state), _) if state.phase == Phase::Ongoing => {
            Ok(Step::WriteFirst(aborted(state, Some(RaisedBy::Timeout))))
        }
        (_, Request::Init(_)) if step == Step::Wait => Ok(step),
        (_, Request::Init(request)) => {
            Ok(Step::Write(empty(Producer { id: request.spare_id, epoch: 0 }, request, first_sure)))
        }
        _ => Err(TransactionError::Fenced),
    }
}

fn empty(producer: Producer, request: &Init, number: u64) -> Transaction {
    Transaction {
        producer,
        next_producer_id: None,
        previous: request.producer.map(|previous| (previous, RaisedBy::Init)),
        timeout_ms: request.timeout_ms,
        phase: Phase::Empty,
        number,
        members: BTreeSet::new(),
        started_ms: -1,
        updated_ms: -1,
    }
}

/// How the epoch was raised, if this is the producer from before that.
fn raised_from(state: &Transaction, producer: Producer) -> Option<RaisedBy> {
    state.previous.filter(|(previous, _)| *previous == producer).map(|(_, raised)| raised)
}

fn init(state: &Transaction, request: &Init) -> Result<Step, TransactionError> {
    let raised = request.producer.and_then(|producer| raised_from(state, producer));
    if raised.is_none() && request.producer.is_some_and(|producer| producer != state.current()) {
        return Err(TransactionError::Fenced);
    }
    Ok(match state.phase {
        Phase::Empty if raised == Some(RaisedBy::Init) => Step::Grant,
        Phase::Empty | Phase::Complete { .. } => {
            let Producer { id, epoch } = state.producer;
            let next = match epoch.saturating_add(1) {
                EXHAUSTED_EPOCH => Producer { id: request.spare_id, epoch: 0 },
                epoch => Producer { id, epoch },
            };
            Step::Write(empty(next, request, state.number))
        }
        Phase::Ongoing => Step::WriteFirst(aborted(state, request.producer.map(|_| RaisedBy::Init))),
        Phase::Prepare { .. } => Step::Wait,
    })
}

/// The abort of an ongoing transaction that its producer has not asked for. With `None`, the producer is
/// replaced.
pub(super) fn aborted(state: &Transaction, raised: Option<RaisedBy>) -> Transaction {
    let previous = raised.map(|raised| (state.producer, raised));
    Transaction {
        producer: next_epoch(state.producer),
        previous,
        phase: Phase::Prepare { is_commit: false },
        ..state.clone()
    }
}

fn next_epoch(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch.saturating_add(1), ..producer }
}

/// This comes before any look at the phase: Kafka Streams recovers from being fenced, but not from a wrong
/// state.
fn check_producer(state: &Transaction, producer: Producer) -> Result<(), TransactionError> {
    let ids =
        [Some(state.producer.id), state.next_producer_id, state.previous.map(|(previous, _)| previous.id)];
    if producer == state.current() && producer.epoch < EXHAUSTED_EPOCH {
        Ok(())
    } else if ids.contains(&Some(producer.id)) {
        Err(TransactionError::Fenced)
    } else {
        Err(TransactionError::UnknownProducer)
    }
}

fn join(
    state: &Transaction,
    request: &Join,
    least_number: u64,
    now_ms: i64,
) -> Result<Step, TransactionError> {
    check_producer(state, request.producer)?;
    let lost_epoch = request.known_epoch.filter(|known| *known > request.producer.epoch);
    let mut next = match state.phase {
        Phase::Prepare { .. } if lost_epoch.is_some() => return Ok(Step::Wait),
        _ if lost_epoch.is_some() => state.clone(),
        Phase::Ongoing if request.members.iter().all(|member| state.members.contains(member)) => {
            return Ok(Step::Grant);
        }
        _ if !request.adds => return Err(TransactionError::InvalidState),
        Phase::Prepare { .. } => return Ok(Step::Wait),
        Phase::Ongoing => state.clone(),
        Phase::Empty | Phase::Complete { .. } => {
            let number = least_number.max(state.number + 1);
            Transaction { phase: Phase::Ongoing, number, previous: None, started_ms: now_ms, ..state.clone() }
        }
    };
    next.members.extend(request.members.iter().cloned());
    Ok(match lost_epoch {
        Some(epoch) => Step::WriteFirst(above_lost_epoch(&next, epoch, least_number)),
        None => Step::Write(next),
    })
}

/// A power failure has taken the coordinator's newest records, but not those of a partition, which would
/// refuse every producer up to its epoch. The transaction ends as after a timeout, above that epoch.
fn above_lost_epoch(state: &Transaction, epoch: i16, least_number: u64) -> Transaction {
    Transaction {
        producer: next_epoch(Producer { epoch, ..state.producer }),
        number: least_number.max(state.number + 1),
        ..aborted(state, Some(RaisedBy::Timeout))
    }
}

fn end(state: &Transaction, request: &End) -> Result<Step, TransactionError> {
    let End { producer, is_commit, raises_epoch, .. } = *request;
    let has_outcome = state.phase.outcome() == Some(is_commit);
    match raised_from(state, producer) {
        // Also in an older version: Flink repeats its commits so.
        Some(RaisedBy::End) if has_outcome => return Ok(Step::Grant),
        Some(RaisedBy::End) => return Err(TransactionError::InvalidState),
        Some(RaisedBy::Timeout) if has_outcome && raises_epoch => return end_after_timeout(state, request),
        _ => check_producer(state, producer)?,
    }
    match state.phase {
        Phase::Ongoing if raises_epoch => ended(state, request, Phase::Prepare { is_commit }),
        Phase::Ongoing => {
            Ok(Step::Write(Transaction { phase: Phase::Prepare { is_commit }, ..state.clone() }))
        }
        // The client does not know whether a batch has begun a transaction. The new epoch makes sure that
        // none will.
        Phase::Prepare { .. } if raises_epoch && !is_commit => Ok(Step::Wait),
        _ if raises_epoch && !is_commit => ended(state, request, Phase::Complete { is_commit }),
        _ if has_outcome && state.previous.is_none() => Ok(Step::Grant),
        _ => Err(TransactionError::InvalidState),
    }
}

/// The end of a transaction that raises the epoch.
fn ended(state: &Transaction, request: &End, phase: Phase) -> Result<Step, TransactionError> {
    let (producer, previous) = (next_epoch(state.producer), Some((request.producer, RaisedBy::End)));
    let next_producer_id = match producer.epoch {
        EXHAUSTED_EPOCH => Some(request.spare_id.ok_or(TransactionError::UNAVAILABLE)?),
        _ => None,
    };
    let next = Transaction { producer, next_producer_id, previous, phase, ..state.clone() };
    Ok(Step::Write(if phase.is_open() { next } else { next.completed(next.updated_ms) }))
}

/// The producer aborts what the timeout has aborted, and continues with that epoch.
fn end_after_timeout(state: &Transaction, request: &End) -> Result<Step, TransactionError> {
    match state.phase {
        _ if state.current().epoch < EXHAUSTED_EPOCH => Ok(Step::Grant),
        Phase::Prepare { .. } => Ok(Step::Wait),
        phase => ended(state, request, phase),
    }
}
