//! The request that connections send to shards to delete the first records of a partition.

use kafka_protocol::ResponseError;
use thiserror::Error;
use tokio::sync::oneshot;

/// The offset that stands for the high watermark.
pub(crate) const HIGH_WATERMARK: i64 = -1;

/// Why records were not deleted, or the outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DeleteRecordsError {
    /// This node does not know the partition.
    #[error("this server does not host this topic-partition")]
    UnknownPartition,
    /// The topic is an internal one, which only coordinators change.
    #[error("records of internal topics cannot be deleted")]
    InternalTopic,
    /// The topic's policy does not allow deletion.
    #[error("the topic's cleanup.policy is compact alone: add delete to it first")]
    Policy,
    /// Another replica leads. If leadership was lost after the request was accepted, the deletion may still
    /// take effect.
    #[error("this broker does not lead the partition: refresh the metadata")]
    NotLeader,
    /// The offset is negative, or above the high watermark.
    #[error("the offset is out of range: use one up to the high watermark, or -1 for the high watermark")]
    OutOfRange,
    /// The deletion was not committed in time; it may still be.
    #[error("not committed within the request's timeout; it may still be")]
    Timeout {
        /// The current log start.
        log_start: i64,
    },
}

impl From<&DeleteRecordsError> for ResponseError {
    fn from(error: &DeleteRecordsError) -> Self {
        match error {
            DeleteRecordsError::InternalTopic => Self::InvalidTopicException,
            DeleteRecordsError::Policy => Self::PolicyViolation,
            DeleteRecordsError::UnknownPartition => Self::UnknownTopicOrPartition,
            DeleteRecordsError::NotLeader => Self::NotLeaderOrFollower,
            DeleteRecordsError::OutOfRange => Self::OffsetOutOfRange,
            DeleteRecordsError::Timeout { .. } => Self::RequestTimedOut,
        }
    }
}

impl DeleteRecordsError {
    /// The log start to report to the client, if any.
    pub fn log_start(self) -> Option<i64> {
        match self {
            Self::Timeout { log_start } => Some(log_start),
            Self::UnknownPartition
            | Self::InternalTopic
            | Self::Policy
            | Self::NotLeader
            | Self::OutOfRange => None,
        }
    }
}

/// A request to move the log start. Dropping it without a result says that the replica does not lead.
#[derive(Debug)]
pub struct LogStartRequest {
    /// The first offset to keep, or [`HIGH_WATERMARK`].
    pub offset: i64,
    /// Receives the new log start.
    pub reply: oneshot::Sender<Result<i64, DeleteRecordsError>>,
}

impl LogStartRequest {
    /// Sends the result. The client may have given up.
    pub(crate) fn respond(self, result: Result<i64, DeleteRecordsError>) {
        let _sent = self.reply.send(result);
    }
}
