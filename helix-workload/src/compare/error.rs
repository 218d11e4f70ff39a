//! Why a measurement failed.

use std::io;

use crate::bench::BenchError;
use crate::client::ClientError;
use crate::cluster::ClusterError;
use crate::flood::FloodError;
use crate::floor::FloorError;
use crate::groups::GroupError;
use crate::kafka::ApacheKafkaError;
use crate::metrics::HttpError;
use crate::process::ProcessError;
use crate::reader::ReadError;
use crate::transactions::{RequestError, TransactionError};
use crate::wait::TimedOut;

/// A measurement failed.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    /// A compacted table could not be written or restored.
    #[error(transparent)]
    Table(#[from] crate::table::TableError),
    /// Messages failed, or the stored records differ from those acknowledged.
    #[error("{0}")]
    Invalid(String),
    /// Helix could not be run.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// Apache Kafka could not be run.
    #[error(transparent)]
    Kafka(#[from] ApacheKafkaError),
    /// A load could not be measured.
    #[error(transparent)]
    Bench(#[from] BenchError),
    /// A load could not be measured.
    #[error(transparent)]
    Flood(#[from] FloodError),
    /// The floor could not be measured.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// A client's request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// A consumer group failed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A request without a client library failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A topic could not be read completely.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A node's metrics could not be read.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// A broker's process could not be observed.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// An operation took too long.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// An operation on a file or a connection failed.
    #[error("{operation}: {source}")]
    Io {
        /// The operation.
        operation: String,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl CompareError {
    /// Makes an IO error with a description of the operation.
    pub(super) fn io(operation: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let operation = operation.into();
        move |source| Self::Io { operation, source }
    }
}
