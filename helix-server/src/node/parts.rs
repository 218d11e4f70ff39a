//! State that all parts of a node share, and the errors that end a node.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use helix_platform::config::ServerConfig;
use helix_platform::config::live::LiveConfig;
use helix_platform::durable::state::file::WriteStateError;
use helix_platform::env::Env;
use helix_platform::ids::{GroupId, NodeId};
use helix_platform::levels::Level;
use helix_platform::ops::fatal::Fatal;
use helix_platform::ops::metrics::Metrics;
use helix_platform::ops::readiness::ReadyClock;
use helix_platform::security::acl::authorizer::DenialLog;
use helix_platform::watch;
use helix_replication::cluster::NodeLiveness;
use helix_replication::cluster::health::Health;
use helix_replication::cluster::leaders::LeaderTable;
use helix_replication::controller::image::ClusterImage;
use helix_replication::partition::table::PartitionTable;
use helix_replication::peers::handshake::hello::Refusal;
use helix_replication::peers::heartbeats::board::DigestBoard;
use helix_replication::shard::Shards;
use thiserror::Error;

use super::can_stop::CanStop;
use super::recovery::cluster_recovery::ClusterRecovery;
use super::recovery::force_election::Recovery;
use super::start::foreign_peers::ForeignPeers;
use super::start::listeners::ListenError;
use super::start::storage::OpenStorageError;
use super::start::wal_opener::WalOpener;
use super::supervisor::NodeSupervisor;

/// Why a node does not start, or stopped by itself.
#[derive(Debug, Error)]
pub enum NodeError {
    /// A port is taken or an address does not exist.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A certificate or the users file can't be used.
    #[error(transparent)]
    Security(#[from] helix_platform::security::listener::SecurityError),
    /// The data directory can't be opened.
    #[error(transparent)]
    Storage(#[from] OpenStorageError),
    /// `--peers` does not match the stored cluster.
    #[error(transparent)]
    Conflict(#[from] helix_replication::founding::PeersConflict),
    /// The data directory is not that of the node's cluster.
    #[error("{0}")]
    UnexpectedDirectory(String),
    /// The connections to other nodes can't be started.
    #[error(transparent)]
    Peers(#[from] helix_replication::peers::StartPeersError),
    /// The state file can't be written.
    #[error(transparent)]
    State(#[from] WriteStateError),
    /// The stored metadata can't be used.
    #[error("the cluster's metadata on this disk cannot be used: {0}")]
    Metadata(String),
    /// The node would be more open than at its last start, because a line is missing.
    #[error("{0}")]
    WouldOpen(String),
    /// The cluster's feature level is too low, and the operator has not allowed a migration.
    #[error("{0}")]
    NeedsMigration(String),
    /// The cluster refused this node.
    #[error("the cluster refused this node: {0}")]
    Refused(helix_replication::controller::commands::CommandError),
    /// The node has left its cluster.
    #[error("{}", Refusal::Removed { node: *.0 })]
    Removed(NodeId),
    /// Something failed while running.
    #[error("stopped: {0}")]
    Fatal(String),
}

impl NodeError {
    pub(super) fn metadata_ended() -> Self {
        Self::Fatal("the metadata is no longer followed".to_owned())
    }
}

/// State that all parts of the node share.
pub(crate) struct Parts {
    /// A random number that no other process has.
    pub(super) process: u64,
    pub(super) env: Env,
    pub(super) config: Arc<ServerConfig>,
    pub(super) live: Arc<LiveConfig>,
    pub(super) fatal: Fatal,
    pub(super) supervisor: Arc<NodeSupervisor>,
    /// Becomes true when this node learns that it has left the cluster.
    pub(super) has_left: watch::Sender<bool>,
    /// The groups of forgotten topics whose records are in files, so that their logs can go.
    pub(super) saved_logs: watch::Sender<BTreeSet<GroupId>>,
    /// What keeps the node from joining or registering.
    pub(super) obstacle: watch::Sender<Option<String>>,
    /// The feature level that the disk had at the start, if it needs a migration.
    pub(super) unmigrated_level: OnceLock<Level>,
    pub(super) foreign_peers: Arc<ForeignPeers>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) leaders: Arc<LeaderTable>,
    pub(super) partitions: Arc<PartitionTable>,
    pub(super) liveness: Arc<NodeLiveness>,
    pub(super) health: Arc<Health>,
    pub(super) image: Arc<ArcSwap<ClusterImage>>,
    pub(super) board: Arc<DigestBoard>,
    pub(super) shards: Shards,
    pub(super) ready: Arc<ReadyClock>,
    pub(super) can_stop: CanStop,
    pub(super) recovery: Recovery,
    pub(super) cluster_recovery: ClusterRecovery,
    pub(super) denials: Arc<DenialLog>,
}

impl Parts {
    pub(super) fn wal_opener(&self) -> WalOpener {
        WalOpener {
            config: Arc::clone(&self.config),
            shards: self.shards.clone(),
            partitions: Arc::clone(&self.partitions),
        }
    }
}
