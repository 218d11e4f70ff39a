//! The state of the connections to a node, for metrics and tests.

use super::hello::Identity;
use crate::ids::NodeId;

/// State of one lane to a node.
#[derive(Clone, Debug)]
pub struct LaneStatus {
    /// The process at the other end, while there is a connection.
    pub connected: Option<Identity>,
    /// Bytes waiting to be sent.
    pub queued_bytes: usize,
    /// Messages handed to the network.
    pub sent_messages: u64,
    /// Bytes handed to the network.
    pub sent_bytes: u64,
    /// Messages dropped because there was no connection or the queue was full.
    pub dropped_messages: u64,
    /// Connections made so far.
    pub connections: u64,
}

/// State of the connections to a node.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// The node.
    pub node: NodeId,
    /// Its address.
    pub address: String,
    /// Heartbeats, votes, commands.
    pub control: LaneStatus,
    /// Log entries.
    pub data: LaneStatus,
    /// Large payloads.
    pub bulk: LaneStatus,
}
