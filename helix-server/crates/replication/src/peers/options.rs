//! Options and limits of the connections to other nodes.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::env::{Env, PeerListener};
use helix_platform::ids::{NodeId, ReplicaId};
use helix_platform::security::tls::peer_tls::PeerTls;
use thiserror::Error;

use super::handshake::hello::{Identity, Introduction};
use super::heartbeats::board::DigestBoard;

/// Limits. The defaults suit a node with a few GiB of memory.
#[derive(Clone, Copy, Debug)]
pub struct PeerLimits {
    /// Appends with payloads of at least this size send them on the bulk lane.
    pub bulk_bytes: usize,
    /// Largest frame on the data and bulk lanes. It must hold the largest entry.
    pub max_data_frame_bytes: usize,
    /// Largest frame on the control lane.
    pub max_control_frame_bytes: usize,
    /// Largest send queue for one node on the data lane, and on the bulk lane.
    pub data_queue_bytes: usize,
    /// Largest send queue for one node on the control lane.
    pub control_queue_bytes: usize,
    /// Most bytes received on all data lanes that have not been written yet. The bulk lanes have another
    /// budget of this size.
    pub receive_budget_bytes: usize,
    /// A connection is closed if it makes no progress for this time within a frame.
    pub stall: Duration,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            bulk_bytes: 1 << 20,
            max_data_frame_bytes: 128 << 20,
            max_control_frame_bytes: 1 << 20,
            data_queue_bytes: 64 << 20,
            control_queue_bytes: 4 << 20,
            receive_budget_bytes: 64 << 20,
            stall: Duration::from_secs(30),
        }
    }
}

/// Timing of heartbeats.
#[derive(Clone, Copy, Debug)]
pub struct HeartbeatTiming {
    /// Interval of the heartbeats to each node.
    pub interval: Duration,
    /// A node without heartbeats for this time counts as gone: the election timeout.
    pub timeout: Duration,
}

/// Options of [`start`](super::start).
pub struct PeersOptions {
    /// This node.
    pub me: Identity,
    /// What it says of itself.
    pub about: Introduction,
    /// The platform.
    pub env: Env,
    /// Accepts the connections of other nodes.
    pub listener: Box<dyn PeerListener>,
    /// How connections are encrypted, if they are.
    pub tls: Option<Arc<PeerTls>>,
    /// The nodes of `--peers` with their addresses. This node may be among them.
    pub peers: Vec<(NodeId, String)>,
    /// Where other nodes reach this one.
    pub address: Option<String>,
    /// Whether to refuse nodes that neither `peers` nor the cluster's metadata has.
    pub refuses_new_nodes: bool,
    /// Limits.
    pub limits: PeerLimits,
    /// Heartbeats.
    pub heartbeats: HeartbeatTiming,
    /// The digests that heartbeats carry.
    pub board: Arc<DigestBoard>,
    /// The runtime that serves the data and bulk lanes.
    pub data_runtime: tokio::runtime::Handle,
}

/// A node as the cluster's metadata has it.
#[derive(Clone, Debug)]
pub struct RegisteredNode {
    pub node: NodeId,
    pub disk: ReplicaId,
    pub address: Option<String>,
}

/// Why the connections to other nodes could not be started.
#[derive(Debug, Error)]
pub enum StartPeersError {
    /// The thread of the control lane could not be started.
    #[error("cannot start the thread of the control lane: {0}")]
    Thread(#[source] std::io::Error),
}
