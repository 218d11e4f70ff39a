//! Sends DeleteRecords requests to the shards of their partitions.

use std::sync::Arc;

use helix_replication::partition::append::log_start_request::{DeleteRecordsError, LogStartRequest};
use helix_replication::partition::view::PartitionView;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::broker::Broker;

/// A log start change whose outcome is open.
#[derive(Debug)]
pub struct LogStartMove {
    view: Arc<PartitionView>,
    answer: oneshot::Receiver<Result<i64, DeleteRecordsError>>,
}

impl LogStartMove {
    /// Waits until the change is committed and applied, and returns the log start.
    ///
    /// # Errors
    /// If the request is refused, is not applied by the deadline, or the leader has lost its leadership.
    pub async fn wait(self, deadline: Instant) -> Result<i64, DeleteRecordsError> {
        match tokio::time::timeout_at(deadline, self.answer).await {
            Ok(answer) => answer.unwrap_or(Err(DeleteRecordsError::NotLeader)),
            Err(_) => Err(DeleteRecordsError::Timeout { log_start: self.view.log_start() }),
        }
    }
}

impl Broker {
    /// Deletes the records of a partition below `offset`.
    pub fn delete_records(&self, view: &Arc<PartitionView>, offset: i64) -> LogStartMove {
        let (reply, answer) = oneshot::channel();
        self.parts.shards.delete_records(view.group, LogStartRequest { offset, reply });
        LogStartMove { view: Arc::clone(view), answer }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use helix_platform::config::BrokerConfig;
    use helix_platform::config::topic::TopicConfig;
    use helix_raft::GroupId;

    use super::*;

    fn pending() -> (oneshot::Sender<Result<i64, DeleteRecordsError>>, LogStartMove) {
        let config = Arc::new(TopicConfig::resolve(&Default::default(), &BrokerConfig::default()));
        let view = Arc::new(PartitionView::new(GroupId(1), config, 3, 9, Default::default()));
        let (reply, answer) = oneshot::channel();
        (reply, LogStartMove { view, answer })
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_reports_the_current_log_start() {
        let (_reply, pending) = pending();
        let outcome = pending.wait(Instant::now() + Duration::from_secs(1)).await;
        assert_eq!(outcome, Err(DeleteRecordsError::Timeout { log_start: 3 }));
    }

    #[tokio::test]
    async fn a_dropped_request_fails() {
        let (reply, pending) = pending();
        drop(reply);
        let outcome = pending.wait(Instant::now() + Duration::from_secs(60)).await;
        assert_eq!(outcome, Err(DeleteRecordsError::NotLeader));
    }
}
