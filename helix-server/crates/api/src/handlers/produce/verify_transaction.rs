//! Asks the coordinator before the first batch of a transaction goes to a partition.
//!
//! The request holds up its connection meanwhile, so no later batch of the producer overtakes it.

use std::time::Duration;

use helix_broker::coordinator::transactions::call::{Join, TransactionError};
use helix_broker::coordinator::transactions::state::Member;
use helix_kafka::batch::Producer;
use helix_replication::partition::append::request::AppendError;
use helix_replication::partition::producers::SequenceError;
use helix_replication::partition::transactions::{Permission, TransactionRefusal};
use tokio::time::Instant;

use crate::handlers::context::Services;

/// First version of Produce whose clients send no AddPartitionsToTxn (KIP-890).
const ADDS_FROM: i16 = 12;
/// A request waits for half of its timeout, and at most this long.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// What a produce request needs a permission for.
pub(super) struct Joining<'a> {
    pub(super) transactional_id: &'a str,
    pub(super) producer: Producer,
    pub(super) members: Vec<Member>,
    pub(super) known_epoch: Option<i16>,
    /// The size of the request's batches.
    pub(super) bytes: usize,
    pub(super) version: i16,
    pub(super) timeout: Duration,
}

/// The permission, or the error for all batches of the request.
pub(super) async fn ask(services: &Services, joining: Joining<'_>) -> Result<Permission, AppendError> {
    let Joining { transactional_id, producer, members, known_epoch, bytes, version, timeout } = joining;
    if transactional_id.is_empty() {
        return Err(TransactionRefusal::EmptyId.into());
    }
    let budget = &services.broker.budgets().joining_bytes;
    let _permit = budget.try_acquire(bytes.min(budget.limit())).ok_or(AppendError::Overloaded)?;
    let join = Join { producer, members, adds: version >= ADDS_FROM, known_epoch };
    let until = Instant::now() + (timeout / 2).min(MAX_WAIT);
    match services.transactions.join(transactional_id, &join, until).await {
        Ok(number) => Ok(Permission { producer, number, starts_at_zero: join.adds }),
        Err(TransactionError::Fenced) => Err(SequenceError::InvalidProducerEpoch.into()),
        Err(TransactionError::UnknownProducer) => Err(TransactionRefusal::UnknownProducer.into()),
        Err(error) if error.is_final() => Err(TransactionRefusal::NotJoined.into()),
        Err(_) => Err(TransactionRefusal::Unconfirmed.into()),
    }
}
