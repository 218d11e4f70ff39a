//! The state of the connections to a node, for flow control and tests.

use helix_platform::ids::NodeId;

use super::handshake::hello::Identity;

/// State of one lane to a node.
#[derive(Clone, Debug)]
#[cfg_attr(not(test), expect(dead_code, reason = "only tests read some of the fields"))]
pub(crate) struct LaneStatus {
    /// The process at the other end, while there is a connection.
    pub(crate) connected: Option<Identity>,
    /// Bytes waiting to be sent.
    pub(crate) queued_bytes: usize,
    /// Messages handed to the network.
    pub(crate) sent_messages: u64,
    /// Bytes handed to the network.
    pub(crate) sent_bytes: u64,
    /// Messages dropped because there was no connection or the queue was full.
    pub(crate) dropped_messages: u64,
    /// Connections made so far.
    pub(crate) connections: u64,
}

/// State of the connections to a node.
#[derive(Clone, Debug)]
pub(crate) struct PeerStatus {
    /// The node.
    pub(crate) node: NodeId,
    /// Heartbeats, votes, commands.
    pub(crate) control: LaneStatus,
    /// Log entries.
    pub(crate) data: LaneStatus,
    /// Large payloads.
    pub(crate) bulk: LaneStatus,
}
