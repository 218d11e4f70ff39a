//! Why a pass or a snapshot transfer has ended early.

use helix_kafka::batch::BatchError;
use helix_platform::ids::NodeId;
use helix_wal::{ImportError, ReadError};
use thiserror::Error;

/// What was handed to the shard before stays valid.
#[derive(Debug, Error)]
pub enum CompactionError {
    /// Retention, a snapshot or the end of the process has come first. Nothing is wrong.
    #[error("the log has changed meanwhile")]
    Overtaken,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] ImportError),
    #[error("the header of a batch is damaged: {0}")]
    Batch(#[from] BatchError),
    #[error("no reachable replica has the records")]
    NoSource,
    #[error("the disk has no room to sort the keys: free space, or raise log.cleaner.dedupe.buffer.size")]
    TooManyKeys,
    #[error(
        "node {0} may have the records, and doesn't respond: start it, or drain it if it is lost for good"
    )]
    Silent(NodeId),
}
