//! The connections above `max.connections`: a few are reserved for an operator on the node's machine.
//!
//! Applications on that machine must not keep them. So they serve only admin tools, carry no records, and a
//! new one displaces the oldest.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use helix_kafka::wire::CLIENT_ID;
use kafka_protocol::messages::ApiKey;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};

/// A command needs two connections to a node. Their files come from those that the node keeps for itself.
const RESERVED_CONNECTIONS: usize = 8;
/// How the client ids of Helix's commands and of Kafka's begin.
const TOOLS: [&str; 2] = [CLIENT_ID, "adminclient-"];

/// The reserved connections that are open.
#[derive(Default)]
pub(super) struct Reserve {
    pub(super) served: JoinSet<()>,
    /// The oldest first.
    open: VecDeque<AbortHandle>,
}

impl Reserve {
    /// Runs a connection. Returns whether that has ended another one.
    pub(super) fn serve(&mut self, connection: impl Future<Output = ()> + Send + 'static) -> bool {
        self.open.retain(|task| !task.is_finished());
        self.open.push_back(self.served.spawn(connection));
        let is_over = self.open.len() > RESERVED_CONNECTIONS;
        self.open.pop_front_if(|_| is_over).inspect(AbortHandle::abort).is_some()
    }
}

/// Whether the client runs on the node's machine. Its address then is the one that it connects to, or
/// 127.0.0.1.
pub(super) fn is_local(socket: &TcpStream, peer: SocketAddr) -> bool {
    peer.ip() == IpAddr::V4(Ipv4Addr::LOCALHOST)
        || socket.local_addr().is_ok_and(|own| own.ip().to_canonical() == peer.ip())
}

/// Whether a reserved connection serves this request. An application is refused at its first one, because a
/// producer with `acks=0` would lose its records later. The client id only tells tools apart; it grants no
/// right.
pub(super) fn serves(client_id: &str, api: ApiKey) -> bool {
    use ApiKey::{
        ConsumerGroupHeartbeat, Fetch, Heartbeat, JoinGroup, Produce, ShareFetch, ShareGroupHeartbeat,
    };
    TOOLS.iter().any(|tool| client_id.starts_with(tool))
        && !matches!(api, Produce | Fetch | ShareFetch)
        && !matches!(api, JoinGroup | Heartbeat | ConsumerGroupHeartbeat | ShareGroupHeartbeat)
}
