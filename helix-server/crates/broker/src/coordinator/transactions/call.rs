//! The calls of the coordinator of transactions, and their responses.

use std::sync::Arc;

use helix_kafka::batch::{Marker, Producer};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::fate::{Fate, Overdue};
use super::state::{Member, Phase, Transaction};
use crate::coordinator::late_requests::Sender;
use crate::coordinator::machine::{CoordinatorError, Reply};

#[derive(Debug)]
pub enum TransactionCall {
    Request {
        id: Arc<str>,
        request: Request,
        origin: Origin,
        reply: Reply<Answer>,
    },
    /// Every partition has the marker.
    MarkersWritten(Arc<str>),
    Describe(String, Reply<Option<Transaction>>),
    List(Filter, Reply<Vec<Listed>>),
    Fates(Vec<Overdue>, Reply<Vec<Fate>>),
    /// The number of ids, and of those with an open transaction.
    Count(Reply<(usize, usize)>),
}

/// What tells a late request from a new one.
#[derive(Debug, Clone, Copy)]
pub enum Origin {
    /// The producer's epoch does, or it is harmless.
    Any,
    Client(Sender),
    /// The coordinator of this leader epoch has passed it on. It is late if a transaction has begun since.
    Predecessor(i32),
}

/// A request that may change a transactional id.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    Init(Init),
    Join(Join),
    End(End),
}

impl Request {
    /// The producer whose transaction it changes.
    pub(crate) const fn producer(&self) -> Option<Producer> {
        match self {
            Self::Init(_) => None,
            Self::Join(request) => Some(request.producer),
            Self::End(request) => Some(request.producer),
        }
    }
}

/// InitProducerId.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Init {
    /// The values of a producer that goes on after an error (KIP-360). `None` replaces any producer.
    pub producer: Option<Producer>,
    pub timeout_ms: i32,
    /// An unused producer id, in case that one is needed.
    pub spare_id: i64,
}

/// Asks whether partitions are part of the current transaction.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Join {
    pub producer: Producer,
    pub members: Vec<Member>,
    /// Adds them if they are not, and begins a transaction if there is none.
    pub adds: bool,
    /// The producer's highest epoch in these partitions, if the caller knows one.
    pub known_epoch: Option<i16>,
}

/// EndTxn.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct End {
    pub producer: Producer,
    pub is_commit: bool,
    /// The client takes a new epoch from the response (KIP-890).
    pub raises_epoch: bool,
    /// An unused producer id, if the producer has its last epoch.
    pub spare_id: Option<i64>,
}

pub type Answer = Result<Granted, TransactionError>;

/// The response to a [`Request`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Granted {
    /// The values with which the producer continues.
    pub producer: Producer,
    /// The number of the last transaction.
    pub number: u64,
    /// The request has been written, which shows that the coordinator was not deposed.
    pub(crate) is_written: bool,
}

/// Why a request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum TransactionError {
    #[error("the transactional id has another producer id, or has expired: start a new producer")]
    UnknownProducer,
    #[error("a newer producer has this transactional id, or the transaction has timed out")]
    Fenced,
    #[error("the request does not fit the state of the transaction")]
    InvalidState,
    #[error("the previous transaction is still ending: try again")]
    Concurrent,
    #[error("the client has opened a newer connection")]
    OutdatedConnection,
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
}

impl TransactionError {
    pub(crate) const UNAVAILABLE: Self = Self::Coordinator(CoordinatorError::NotAvailable);

    /// Whether the client gives up the transaction.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::UnknownProducer | Self::Fenced | Self::InvalidState)
    }
}

/// The marker of a decided transaction, and where it must go.
#[derive(Debug)]
pub struct Markers {
    pub(crate) id: Arc<str>,
    pub(crate) marker: Marker,
    pub(crate) members: Vec<Member>,
    pub(crate) has_timed_out: bool,
}

/// Selects transactional ids. `None` selects all.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    pub phases: Option<Vec<Phase>>,
    /// Sorted.
    pub producer_ids: Option<Arc<[i64]>>,
    /// Only transactions that began earlier.
    pub started_before_ms: Option<i64>,
}

impl Filter {
    pub(super) fn selects(&self, state: &Transaction) -> bool {
        self.phases.as_ref().is_none_or(|phases| phases.contains(&state.phase))
            && self.producer_ids.as_ref().is_none_or(|ids| ids.binary_search(&state.producer.id).is_ok())
            && self.started_before_ms.is_none_or(|before_ms| state.started_ms < before_ms)
    }
}

/// A transactional id as ListTransactions shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    pub id: Arc<str>,
    pub producer_id: i64,
    pub phase: Phase,
}
