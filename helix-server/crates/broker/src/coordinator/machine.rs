//! The state machine of a coordinator: its calls and its records, without IO or a clock.

use std::fmt;

use bytes::Bytes;
use helix_replication::partition::append::request::{AppendError, Role};
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// One record of a coordinator's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    pub key: Bytes,
    /// `None` deletes the key.
    pub value: Option<Bytes>,
}

impl LogRecord {
    /// Bytes of key and value.
    pub(super) fn len_bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// Where to send the response to a call. Dropping it unanswered tells the client that another node is the
/// coordinator.
pub struct Reply<T>(Box<dyn FnOnce(T) + Send + Sync>);

impl<T: Send + 'static> Reply<T> {
    pub fn new(sender: oneshot::Sender<T>) -> Self {
        Self(Box::new(|response| drop(sender.send(response))))
    }

    /// A reply that converts its response first, in the coordinator's task.
    pub fn after<U>(self, convert: impl FnOnce(U) -> T + Send + Sync + 'static) -> Reply<U> {
        Reply(Box::new(|response| self.send(convert(response))))
    }
}

impl<T> Reply<T> {
    /// Sends the response, if the caller still waits for it.
    pub fn send(self, response: T) {
        (self.0)(response);
    }
}

impl<T> fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}

/// The current time, by both clocks.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// For deadlines: monotonic.
    pub(crate) instant: Instant,
    /// For stored timestamps: milliseconds since 1970.
    pub(crate) unix_ms: i64,
    /// How much earlier it may be.
    pub(crate) doubt_ms: i64,
}

impl Now {
    /// The time by which things expire.
    pub(crate) const fn expiry_ms(self) -> i64 {
        self.unix_ms.saturating_sub(self.doubt_ms)
    }
}

/// Why this node cannot answer a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum CoordinatorError {
    /// Another node is the coordinator (16): the client finds it with FindCoordinator.
    #[error("this node is not the coordinator: find the coordinator again")]
    NotCoordinator,
    /// The coordinator is still reading its log (14): the client retries.
    #[error("the coordinator is loading its log: try again")]
    Loading,
    /// There is no coordinator at the moment, or the outcome of a write is unknown (15): the client finds the
    /// coordinator again and retries.
    #[error("the coordinator is not available: try again")]
    NotAvailable,
}

impl From<CoordinatorError> for ResponseError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::Loading => Self::CoordinatorLoadInProgress,
            CoordinatorError::NotAvailable => Self::CoordinatorNotAvailable,
        }
    }
}

/// Why records were not written. None of them is in the log.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum WriteError {
    /// The partition refused the append.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// The records do not fit into one batch.
    #[error("the write has {bytes} bytes, but a batch holds at most {limit}: send smaller requests")]
    TooLarge {
        bytes: usize,
        /// Largest batch in bytes.
        limit: usize,
    },
}

/// Records to append as one batch, and what to do once the outcome is known.
#[derive(Debug)]
pub(crate) struct Write<T> {
    /// None for a marker.
    pub(crate) records: Vec<LogRecord>,
    pub(crate) role: Role,
    pub(crate) continuation: T,
}

/// What a state machine requests: writes, in this order, and messages to other partitions or threads.
#[derive(Debug)]
pub struct Effects<T, M> {
    pub(crate) writes: Vec<Write<T>>,
    pub(crate) sends: Vec<M>,
}

impl<T, M> Effects<T, M> {
    pub(crate) const fn new() -> Self {
        Self { writes: Vec::new(), sends: Vec::new() }
    }

    /// Requests a write. The state machine gets `continuation` back when the outcome is known.
    pub(crate) fn write(&mut self, records: Vec<LogRecord>, role: Role, continuation: T) {
        self.writes.push(Write { records, role, continuation });
    }
}

/// The effects of a state machine.
pub type EffectsOf<M> = Effects<<M as StateMachine>::Continuation, <M as StateMachine>::Message>;

/// A record that a state machine does not understand.
#[derive(Debug, Error)]
#[error("record {offset} of the coordinator's log cannot be read: {reason}")]
pub(crate) struct ReplayError {
    pub(crate) offset: i64,
    pub(crate) reason: String,
}

/// The coordinated state. It does no IO, and the caller passes in the time.
pub trait StateMachine: Send + 'static {
    /// A request to the state machine, with its [`Reply`].
    type Call: Send + 'static;
    /// What to do once the outcome of a write is known.
    type Continuation: Send + 'static;
    /// What it sends to other partitions or threads. A call tells it the outcome.
    type Message: Send + 'static;

    /// Whether other programs may have written the log, or still do. Such a log is never rewritten.
    const HAS_OTHER_WRITERS: bool = false;

    /// A record without effect.
    fn barrier() -> LogRecord;

    /// Applies a committed record. This is the only way in which durable state changes.
    ///
    /// # Errors
    /// If this release cannot read the record.
    fn replay(&mut self, record: &LogRecord) -> Result<(), String>;

    /// Applies a record that takes effect if its producer's transaction commits.
    ///
    /// # Errors
    /// If this release cannot read the record.
    fn replay_pending(&mut self, _producer_id: i64, _record: &LogRecord) -> Result<(), String> {
        Err("it belongs to a transaction".to_owned())
    }

    /// Applies the marker that ends a producer's transaction.
    fn replay_marker(&mut self, _producer_id: i64, _is_commit: bool) {}

    /// The whole log has been replayed. Calls follow.
    fn loaded(&mut self, now: Now, effects: &mut EffectsOf<Self>);

    /// Handles a call.
    fn handle(&mut self, call: Self::Call, now: Now, effects: &mut EffectsOf<Self>);

    /// The records of a write have been committed and replayed.
    fn committed(&mut self, continuation: Self::Continuation, now: Now, effects: &mut EffectsOf<Self>);

    /// The records of a write were refused.
    fn refused(
        &mut self,
        continuation: Self::Continuation,
        error: &WriteError,
        now: Now,
        effects: &mut EffectsOf<Self>,
    );

    /// When to call [`Self::expire`] next.
    fn next_deadline(&self) -> Option<Instant>;

    /// Handles all deadlines that have passed.
    fn expire(&mut self, now: Now, effects: &mut EffectsOf<Self>);

    /// All durable state, as records from which an empty state machine can restore it.
    fn snapshot(&self) -> Vec<LogRecord>;

    /// The call that announces that these topics were deleted, if it needs one. New topics may already have
    /// their names.
    fn topics_deleted(_names: &[String]) -> Option<Self::Call> {
        None
    }
}
