//! The partition of a coordinator's log during one leadership of this node. Coordinators use the broker only
//! through this interface.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use helix_kafka::batch::ValidBatch;
use helix_platform::env::clock::Time;
use helix_platform::log_limit::LogLimit;
use helix_replication::partition::append::request::{AppendError, AppendResult, Role};
use helix_replication::partition::reader::slices::Slice;
use helix_replication::partition::view::{Leadership, PartitionView};

use crate::broker::Broker;
use crate::broker::fetch::{self, FetchError};

#[derive(Clone)]
pub(super) struct PartitionLog {
    broker: Arc<Broker>,
    view: Arc<PartitionView>,
    /// Appends in another epoch are refused.
    epoch: i32,
    topic: &'static str,
    failures: Arc<LogLimit>,
}

impl PartitionLog {
    pub(super) fn new(
        broker: Arc<Broker>,
        view: Arc<PartitionView>,
        epoch: i32,
        topic: &'static str,
        failures: Arc<LogLimit>,
    ) -> Self {
        Self { broker, view, epoch, topic, failures }
    }

    /// Whether this node still leads the partition in this epoch.
    pub(super) fn is_led(&self) -> bool {
        self.view.leadership() == Leadership { epoch: self.epoch, serving: true }
    }

    pub(super) fn view(&self) -> &PartitionView {
        &self.view
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Milliseconds since 1970.
    pub(super) fn time(&self) -> Time {
        self.broker.env().clock().now()
    }

    /// The log is not rewritten below this size.
    pub(super) fn min_bytes(&self) -> u64 {
        self.broker.config().coordinator_log_bytes
    }

    /// Whether the replicas compact the log, or soon will because it has transactions. A rewrite would lose
    /// their pending records.
    pub(super) fn is_compacted(&self) -> bool {
        self.view.compactable().is_some() || self.view.transactions().first_unstable().is_some()
    }

    /// Reads committed batches, at least one.
    pub(super) async fn read(&self, offset: i64, max_bytes: usize) -> Result<Slice, FetchError> {
        fetch::read(&self.broker, &self.view, offset, max_bytes, true).await
    }

    /// Appends a batch; the future gives its outcome.
    pub(super) fn append(&self, batch: ValidBatch, role: Role) -> BoxFuture<'static, AppendResult> {
        self.broker.append_own(&self.view, batch, role, Some(self.epoch))
    }

    /// Clients only learn that the coordinator is not available.
    pub(super) fn log_refusal(&self, error: &AppendError) {
        if !matches!(error, AppendError::Transaction(_) | AppendError::Sequence(_))
            && self.failures.admit().is_some()
        {
            let advice = self.broker.internal_obstacle(self.topic);
            tracing::warn!(topic = self.topic, %error, advice, "cannot write to an internal topic; clients will retry");
        }
    }

    /// Deletes the log below this offset.
    pub(super) fn move_start(&self, log_start: i64) {
        self.broker.retire(self.view.group, log_start);
    }
}
