//! Hands validated batches to the shards of their partitions. Every batch of a producer passes
//! [`Broker::produce`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use helix_kafka::batch::ValidBatch;
use helix_raft::planted;
use helix_replication::partition::append::request::{
    Acks, AppendError, AppendRequest, AppendResult, Produced, Role, append_replies,
};
use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

use super::Broker;

impl Broker {
    /// Passes a producer's batch on, after all earlier ones of its partition. It goes straight to its shard,
    /// unless it or an earlier batch takes the way through the store (`via_store/`).
    pub fn produce(self: &Arc<Self>, batch: Produced, is_shared: bool, request_bytes: &mut Option<usize>) {
        let is_direct = !is_shared && !batch.is_forwarded && !self.tier().shared.has_waiting();
        if is_direct && !self.is_given_up(&batch.request) {
            self.append(batch.request);
        } else {
            self.enqueue(batch, is_shared, request_bytes);
        }
    }

    /// Hands a batch to the shard of its partition.
    pub(crate) fn append(&self, request: AppendRequest) {
        self.parts.shards.append(request);
    }

    /// Appends a batch of the broker itself. That has no timeout: it ends with its outcome, or with the
    /// leadership.
    pub(crate) fn append_own(
        &self,
        view: &Arc<PartitionView>,
        batch: ValidBatch,
        role: Role,
        leader_epoch: Option<i32>,
    ) -> BoxFuture<'static, AppendResult> {
        const NO_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
        let (mut replies, outcome) = append_replies(1, Vec::new());
        if let Some(reply) = replies.pop() {
            let (group, pending) = (view.group, view.add_pending(batch.total_bytes()));
            self.append(AppendRequest { group, batch, role, acks: Acks::All, leader_epoch, reply, pending });
        }
        Box::pin(async move { outcome.wait(NO_TIMEOUT).await.pop().unwrap_or(Err(AppendError::NotLeader)) })
    }

    /// Whether a steered producer has got a timeout or closed its connection, and may write through another
    /// node.
    pub(super) fn is_given_up(&self, AppendRequest { acks, reply, .. }: &AppendRequest) -> bool {
        let Some(client) = reply.client().filter(|_| *acks != Acks::None) else { return false };
        // A node that stops reads no more requests, but their clients still wait.
        let has_left = client.reading.is_closed() && !self.dirs().is_stopping.load(Ordering::Relaxed);
        (has_left || !reply.keep_open(Instant::now())) && !planted("forwarded-at-any-age")
    }
}
