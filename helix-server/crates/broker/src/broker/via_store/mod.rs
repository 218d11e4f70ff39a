//! The way of a produced batch to its leader's shard, in topics that replicate through the store.
//!
//! The batch waits in the node's queue while `share` gets its records to the replicas in other racks. Then it
//! goes to the shard of this node, or `forward` sends it to the leader, which `accept`s it. Raft begins only
//! after that, so the store's delay changes none of its windows and timeouts.

pub(crate) mod accept;
pub mod call;
mod forward;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod receivers;
mod setting;
pub mod share;
pub mod steering;

use std::sync::Arc;
use std::time::Duration;

use helix_kafka::batch::reference::{Downloaded, Reference, Replicas};
use helix_platform::ops::metrics::via_store::Bypass;
use helix_raft::planted;
use helix_replication::partition::append::request::{AppendError, Appended, Produced, append_replies};
use helix_replication::tier::via_store::SharingState;
use helix_replication::tier::via_store::queue::{Held, Outcome, Waiting};
use tokio::time::Instant;

use super::Broker;

/// A request counts as this much older than its reading. After a pause, a node reads what its sockets hold
/// within this time, so those requests count as sent before the pause.
pub const UNREAD_TIME: Duration = Duration::from_millis(200);
/// Waiting batches take at most this fraction of the memory for produce requests (one half).
const QUEUE_SHARE: usize = 2;
/// Requests wait far longer for the store than for Raft, so they don't count against
/// `helix.produce.max.pending.requests` meanwhile. This many times that number may wait.
const WAITING_REQUESTS_FACTOR: usize = 8;

impl Broker {
    /// Passes a batch on, after all earlier ones of its partition. If `is_shared`, it first waits for the store.
    /// The first batch of a request that waits takes `request_bytes`.
    pub(super) fn enqueue(
        self: &Arc<Self>,
        batch: Produced,
        is_shared: bool,
        request_bytes: &mut Option<usize>,
    ) {
        let sharing = &self.tier().shared;
        let (group, bytes) = (batch.request.group, batch.request.batch.tail().len());
        let receivers = if is_shared { self.receivers(group, bytes) } else { Replicas::new() };
        let permits = batch.request.reply.permits();
        sharing.change(|state| {
            let receivers = self.awaited(receivers, bytes, state);
            let waiting =
                Waiting { group, receivers, bytes, request_bytes: *request_bytes, position: None, batch };
            match state.queue.push(waiting, Instant::now()) {
                Ok(has_changed) => {
                    if request_bytes.take().is_some() {
                        permits.release(&self.budgets().produce_requests);
                    }
                    if has_changed {
                        sharing.round_changed.notify_one();
                    }
                    self.release_rounds(state);
                }
                Err(waiting) => self.pass_on([waiting.batch]),
            }
        });
    }

    /// Lets all batches go directly from now on, because the node stops.
    pub fn stop_sharing(self: &Arc<Self>) {
        self.tier().shared.change(|state| {
            state.is_closed = true;
            state.queue.end_all(Bypass::HandOver);
            self.release_rounds(state);
        });
    }

    /// Passes on the batches of the rounds that have ended, or that hold too much.
    fn release_rounds(self: &Arc<Self>, state: &mut SharingState) {
        let limit = Held {
            bytes: self.budgets().produce_bytes.limit() / QUEUE_SHARE,
            requests: self.budgets().produce_requests.limit() * WAITING_REQUESTS_FACTOR,
        };
        while let Some((batches, outcome)) = state.queue.pop(limit) {
            for waiting in batches.iter().filter(|it| it.request_bytes.is_some()) {
                waiting.batch.request.reply.permits().hold(self.budgets().produce_requests.overdraw(1));
            }
            self.pass_on(batches.into_iter().map(|waiting| self.with_outcome(waiting, &outcome)));
        }
    }

    /// Notes in a batch who has downloaded its records.
    fn with_outcome(&self, waiting: Waiting<Produced>, outcome: &Outcome) -> Produced {
        let Waiting { receivers: mut holders, bytes, position, mut batch, .. } = waiting;
        holders.retain(|it| outcome.of(*it).inspect_err(|reason| self.count_bypass(*reason, bytes)).is_ok());
        if let (Outcome::Uploaded { object, until, .. }, Some(position)) = (outcome, position) {
            let reference = Reference { object: *object, position, length: bytes as u32 };
            batch.request.batch.set_downloaded(Downloaded { reference, holders, until: *until });
            if planted("upload-acknowledges") {
                self.acknowledge_early(&mut batch);
            }
        }
        batch
    }

    /// A planted bug.
    fn acknowledge_early(&self, Produced { request, .. }: &mut Produced) {
        let base_offset = self.partition(request.group).map_or(0, |view| view.log_end());
        let unheard = append_replies(1, Vec::new()).0.remove(0);
        let appended = Appended { base_offset, log_append_time_ms: -1, log_start_offset: 0 };
        std::mem::replace(&mut request.reply, unheard).send(Ok(appended));
    }

    fn pass_on(self: &Arc<Self>, batches: impl IntoIterator<Item = Produced>) {
        let (me, mut forwarded) = (self.parts.cluster.own_disk(), Vec::new());
        for Produced { request, is_forwarded } in batches {
            if self.is_given_up(&request) {
                request.reply.send(Err(AppendError::NotLeader));
            } else if is_forwarded && self.leaders().get(request.group).and_then(|it| it.leader) != Some(me) {
                forwarded.push(request);
            } else {
                // A follower may have become the leader. Its later batches then take the short way too.
                self.append(request);
            }
        }
        self.forward(forwarded);
    }

    /// A node that sends no heartbeat for this long is about to count as lost, so that its producers move.
    fn long_silence(&self) -> Duration {
        self.config().election_timeout() * 3 / 4
    }

    fn count_bypass(&self, reason: Bypass, bytes: usize) {
        self.env().show_path(reason.label());
        self.metrics().shared_objects().bypassed_bytes(reason).inc_by(bytes as u64);
    }
}
