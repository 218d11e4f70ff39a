//! The requests that connections send to shards to append batches. One produce request becomes one append per
//! partition, and gets its response when the outcome of the last one is known.

use std::sync::Arc;
use std::time::Duration;

use helix_kafka::batch::{BatchError, Marker, ValidBatch};
use helix_platform::budget::{Budget, Permit};
use helix_platform::watch;
use helix_raft::GroupId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::partition::producers::{Arrival, Fate, Link, Origin, SequenceError, Transit, Turn};
use crate::partition::transactions::{Permission, TransactionRefusal};
use crate::partition::view::PendingBytes;

/// When an append gets its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    /// `acks=0`: the client gets no response.
    None,
    /// `acks=1`: once the leader has stored it.
    Leader,
    /// `acks=all`: once it is committed.
    All,
}

/// What a batch is to transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// It belongs to none, or continues one that is open in the partition.
    #[default]
    Plain,
    /// It may be the first of its transaction in the partition.
    Permitted(Permission),
    /// A coordinator's record that leads to the end of a transaction.
    Ending,
    /// It is this marker.
    Marker(Marker),
}

impl Role {
    /// Consumers wait for such batches. So they may use the disk's reserve, and ignore `min.insync.replicas`.
    pub(crate) const fn is_critical(&self) -> bool {
        matches!(self, Self::Ending | Self::Marker(_))
    }
}

/// A record batch for the shard of its partition.
#[derive(Debug)]
pub struct AppendRequest {
    /// The partition's group.
    pub group: GroupId,
    /// The validated batch.
    pub batch: ValidBatch,
    /// What it is to transactions.
    pub role: Role,
    /// When to respond.
    pub acks: Acks,
    /// If set, the batch is refused unless this leader epoch is current.
    pub leader_epoch: Option<i32>,
    /// Where the result goes.
    pub reply: AppendReply,
    /// Counts the batch's bytes for its partition until the response.
    pub pending: PendingBytes,
}

/// A validated batch on its way to the leader's shard.
#[derive(Debug)]
pub struct Produced {
    pub request: AppendRequest,
    /// This node is a follower, and has taken the batch for the leader.
    pub is_forwarded: bool,
}

/// The outcome of an append.
pub type AppendResult = Result<Appended, AppendError>;

/// A successful append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// The offset of the first record; -1 for a marker that was not needed.
    pub base_offset: i64,
    /// The broker time set on the records, or -1 if they keep the producer's.
    pub log_append_time_ms: i64,
    /// The first offset that the partition keeps.
    pub log_start_offset: i64,
}

/// Why an append was refused, or has no known outcome.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    /// Another replica leads. The batch may or may not be appended.
    #[error("this broker does not lead the partition: refresh the metadata")]
    NotLeader,
    /// This node does not know the partition.
    #[error("this server does not host this topic-partition")]
    UnknownPartition,
    /// This node does not know the topic id.
    #[error("this server does not host this topic id")]
    UnknownTopicId,
    /// The topic is an internal one, which only coordinators write.
    #[error("clients must not write to internal topics")]
    InternalTopic,
    /// The batch is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The batch does not continue its producer's sequence.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The broker is overloaded; nothing was appended.
    #[error("broker overloaded, retry")]
    Overloaded,
    /// Fewer replicas are in sync than the topic requires; nothing was appended.
    #[error("{in_sync} replica(s) in sync, but min.insync.replicas is {required}")]
    NotEnoughReplicas {
        /// Replicas in sync.
        in_sync: u32,
        /// Replicas required.
        required: u32,
    },
    /// The disk is full; nothing was appended.
    #[error("no disk space left on the leader: free some or lower retention; writing resumes by itself")]
    DiskFull,
    /// The batch was not committed in time; it may still be.
    #[error("not committed within the request's timeout; it may still be")]
    Timeout,
    /// `acks` is not -1, 0 or 1.
    #[error("acks must be -1, 0 or 1")]
    InvalidRequiredAcks,
    /// The topic is a mirror. Producers retry until it is promoted.
    #[error("the topic is a read-only mirror: use its source, or run `helix-server mirror promote`")]
    ReadOnlyMirror,
    /// The schema registry can't be asked, and producers retry.
    #[error("the schema registry can't check the ids: `helix-server schemas list` tells why")]
    SchemasUnchecked,
    /// The batch does not fit the transactions of its producer.
    #[error(transparent)]
    Transaction(#[from] TransactionRefusal),
    /// A transaction must not commit with a batch that can still be lost.
    #[error("a transactional producer needs acks=all")]
    TransactionNeedsAllAcks,
    /// The request has no transactional id, or the client has no right to it.
    #[error("a transactional batch needs a transactional id with the right to write")]
    TransactionNotAuthorized,
    /// The client has no right to write to the topic.
    #[error("Authorization failed.")]
    NotAuthorized,
}

/// The request of a producer that names its rack, and so may turn to another node.
#[derive(Debug)]
pub struct Steered {
    pub transit: Transit,
    /// `None` at a leader to which the request was forwarded.
    pub client: Option<WaitingClient>,
}

/// What the node at a producer's connection knows of its patience.
#[derive(Debug)]
pub struct WaitingClient {
    pub timeout: Duration,
    /// Closed once the connection reads no more requests.
    pub reading: watch::Receiver<()>,
}

/// Collects the results of one request.
#[derive(Debug)]
struct Collector {
    arrival: Arrival,
    steered: Option<Box<Steered>>,
    state: Mutex<Collected>,
}

#[derive(Debug)]
struct Collected {
    results: Vec<Option<AppendResult>>,
    missing: usize,
    done: Option<oneshot::Sender<Vec<AppendResult>>>,
    /// Held until every partition has responded: appended batches whose outcome is open still occupy memory.
    permits: Vec<Permit>,
    /// No timeout is reported before this time.
    open_until: Option<Instant>,
}

/// Sends the result of one partition. Dropping it without one reports [`AppendError::NotLeader`].
#[derive(Debug)]
pub struct AppendReply {
    collector: Arc<Collector>,
    slot: usize,
    origin: Origin,
    order: Option<Box<Order>>,
    sent: bool,
}

/// The place of a steered producer's batch that has no sequence.
#[derive(Debug)]
pub enum Order {
    /// This node has the producer's connection.
    Own(Turn),
    Forwarded(Link),
}

/// What a request holds of the node's budgets.
#[derive(Debug)]
pub struct RequestPermits(Arc<Collector>);

/// Waits for all results of a request.
#[derive(Debug)]
pub struct AppendOutcome {
    collector: Arc<Collector>,
    done: oneshot::Receiver<Vec<AppendResult>>,
}

/// Creates `count` replies, and the receiver of their results. `permits` are held until the last result is
/// in.
pub fn append_replies(count: usize, permits: Vec<Permit>) -> (Vec<AppendReply>, AppendOutcome) {
    append_replies_to(Arrival::default(), None, count, permits)
}

/// Like [`append_replies`], for the request of a client.
pub fn append_replies_to(
    arrival: Arrival,
    steered: Option<Steered>,
    count: usize,
    permits: Vec<Permit>,
) -> (Vec<AppendReply>, AppendOutcome) {
    let (sender, done) = oneshot::channel();
    let state = Collected {
        results: (0..count).map(|_| None).collect(),
        missing: count,
        done: Some(sender),
        permits,
        open_until: None,
    };
    let collector = Arc::new(Collector { arrival, steered: steered.map(Box::new), state: Mutex::new(state) });
    if count == 0 {
        collector.state.lock().finish();
    }
    let reply = |slot| AppendReply {
        collector: Arc::clone(&collector),
        slot,
        origin: Origin::Direct,
        order: None,
        sent: false,
    };
    let replies = (0..count).map(reply).collect();
    (replies, AppendOutcome { collector, done })
}

impl Collected {
    /// Reports the missing results as timeouts, unless they must stay open beyond `now`. Returns until when.
    fn time_out(&mut self, now: Instant) -> Option<Instant> {
        let open_until = self.open_until.filter(|it| *it > now);
        if open_until.is_none() {
            self.finish();
        }
        open_until
    }

    fn finish(&mut self) {
        if let Some(done) = self.done.take() {
            let results =
                self.results.iter_mut().map(|r| r.take().unwrap_or(Err(AppendError::Timeout))).collect();
            // The connection may have closed. The records are appended anyway.
            drop(done.send(results));
        }
    }
}

impl AppendReply {
    /// How the request has reached the node.
    pub fn arrival(&self) -> Arrival {
        self.collector.arrival
    }

    /// The way of a steered producer's request.
    pub fn transit(&self) -> Option<Transit> {
        Some(self.collector.steered.as_ref()?.transit)
    }

    /// The steered producer at this node's end of the connection.
    pub fn client(&self) -> Option<&WaitingClient> {
        self.collector.steered.as_ref()?.client.as_ref()
    }

    /// Puts a timeout off until this time. Returns false if the request has its response already.
    pub fn keep_open(&self, until: Instant) -> bool {
        let mut state = self.collector.state.lock();
        state.open_until = state.open_until.max(Some(until));
        state.done.is_some()
    }

    pub const fn origin(&self) -> Origin {
        self.origin
    }

    pub fn with_origin(mut self, origin: Origin) -> Self {
        self.origin = origin;
        self
    }

    pub fn with_order(mut self, order: Option<Order>) -> Self {
        self.order = order.map(Box::new);
        self
    }

    pub fn turn(&self) -> Option<&Turn> {
        match self.order.as_deref()? {
            Order::Own(turn) => Some(turn),
            Order::Forwarded(_) => None,
        }
    }

    pub fn link(&self) -> Option<Link> {
        self.order.as_deref().map(|order| match order {
            Order::Own(turn) => turn.link,
            Order::Forwarded(link) => *link,
        })
    }

    /// The permits of the whole request.
    pub fn permits(&self) -> RequestPermits {
        RequestPermits(Arc::clone(&self.collector))
    }

    /// Sends the result.
    pub fn send(mut self, result: AppendResult) {
        self.deliver(result);
    }

    fn deliver(&mut self, result: AppendResult) {
        self.sent = true;
        if let Some(Order::Own(turn)) = self.order.take().map(|it| *it) {
            turn.end(match result {
                Ok(_) => Fate::Appended,
                Err(AppendError::NotLeader | AppendError::Timeout | AppendError::Overloaded) => Fate::Failed,
                Err(_) => Fate::Refused,
            });
        }
        let mut state = self.collector.state.lock();
        if state.done.is_none() {
            return;
        }
        state.results[self.slot] = Some(result);
        state.missing -= 1;
        if state.missing == 0 {
            state.finish();
        }
    }
}

impl RequestPermits {
    /// Returns what the request holds of a budget.
    pub fn release(&self, budget: &Budget) {
        self.0.state.lock().permits.retain(|permit| !permit.budget().is_same(budget));
    }

    /// Holds a permit until the last result is in.
    pub fn hold(&self, permit: Permit) {
        self.0.state.lock().permits.push(permit);
    }
}

impl Drop for AppendReply {
    fn drop(&mut self) {
        if !self.sent {
            self.deliver(Err(AppendError::NotLeader));
        }
    }
}

impl AppendOutcome {
    /// Returns the results in the order of the replies. Those still open after `timeout` are
    /// [`AppendError::Timeout`].
    pub async fn wait(mut self, mut timeout: Duration) -> Vec<AppendResult> {
        loop {
            if let Ok(results) = tokio::time::timeout(timeout, &mut self.done).await {
                return received(results.ok());
            }
            let now = Instant::now();
            let open_until = self.collector.state.lock().time_out(now);
            match open_until {
                Some(until) => timeout = until - now,
                None => return received(self.done.await.ok()),
            }
        }
    }
}

/// The results that an [`AppendOutcome`] has received. The outcome keeps the sender alive, and only
/// `Collected::finish` takes the sender, to send the results.
fn received(results: Option<Vec<AppendResult>>) -> Vec<AppendResult> {
    debug_assert!(results.is_some(), "the collector sends its results before it drops the sender");
    results.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: Appended = Appended { base_offset: 5, log_append_time_ms: -1, log_start_offset: 0 };

    #[tokio::test]
    async fn results_keep_their_order_and_a_dropped_reply_is_an_error() {
        let (mut replies, outcome) = append_replies(3, vec![]);
        replies.pop().unwrap().send(Ok(OK));
        drop(replies.pop());
        replies.pop().unwrap().send(Err(AppendError::DiskFull));
        let results = outcome.wait(Duration::from_secs(60)).await;
        assert_eq!(results, vec![Err(AppendError::DiskFull), Err(AppendError::NotLeader), Ok(OK)]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_append_without_a_result_in_time_times_out() {
        let (mut replies, outcome) = append_replies(2, vec![]);
        replies.remove(0).send(Ok(OK));
        let results = outcome.wait(Duration::from_secs(1)).await;
        assert_eq!(results, vec![Ok(OK), Err(AppendError::Timeout)]);
        replies.remove(0).send(Ok(OK));
    }

    #[tokio::test(start_paused = true)]
    async fn an_append_that_is_kept_open_times_out_later() {
        let ((replies, outcome), until) =
            (append_replies(1, vec![]), Instant::now() + Duration::from_secs(5));
        assert!(replies[0].keep_open(until));
        let results = outcome.wait(Duration::from_secs(1)).await;
        assert_eq!((results, Instant::now()), (vec![Err(AppendError::Timeout)], until));
        assert!(!replies[0].keep_open(until));
    }
}
