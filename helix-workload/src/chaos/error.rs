//! Why a fault can't be injected, or a run had to be aborted.

use rdkafka::error::KafkaError;

use super::replicas::DumpError;
use crate::client::ClientError;
use crate::cluster::ClusterError;
use crate::operator::OperatorError;
use crate::reader::ReadError;
use crate::transactions::RequestError;
use crate::two_loads::TwoLoadsError;
use crate::wait::TimedOut;

/// Something is not possible on this machine.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// A run had to be aborted.
#[derive(Debug, thiserror::Error)]
pub enum ChaosError {
    /// A node failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A node whose syncs fail ended, but did not log the reason.
    #[error("node {node} ended when its syncs failed, as it must, but did not log the reason")]
    SilentEnd {
        /// The node.
        node: u32,
    },
    /// A client's request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A request without a client library failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A command failed, or the cluster has not come to rest.
    #[error(transparent)]
    Operator(#[from] OperatorError),
    /// An operation took too long.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// The loads could not be started.
    #[error(transparent)]
    Loads(#[from] TwoLoadsError),
    /// The compacted topic could not be created, or is wrong.
    #[error(transparent)]
    Table(#[from] crate::table::TableError),
    /// The consumers could not be started.
    #[error("the consumers can't be started: {0}")]
    Tail(#[from] KafkaError),
    /// The stored records could not be read back.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The logs of the replicas could not be compared.
    #[error(transparent)]
    Dump(#[from] DumpError),
    /// An operation on a file or a socket failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
