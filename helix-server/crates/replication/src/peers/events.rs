//! Events of the connections to other nodes, which the node handles.

use helix_platform::entry::Command;
use helix_platform::ids::NodeId;
use helix_raft::{HeartbeatEvent, Message, Wake};
use tokio::sync::OwnedSemaphorePermit;

use super::codec::control::ControlMessage;
use super::codec::repair::RepairMessage;
use super::codec::user_call::UserCallMessage;
use super::handshake::hello::{Identity, Refusal};

/// Handles events of the connections. The threads that serve connections call these methods, so each must
/// return at once: it only puts its argument into a mailbox.
pub trait PeerEvents: Send + Sync + 'static {
    /// Raft messages. Their sender matches the connection.
    fn raft(&self, messages: Vec<Inbound>);

    /// A control message other than a heartbeat. If it is about founding, `from` may not share a cluster with
    /// this node.
    fn control(&self, from: Identity, message: ControlMessage);

    /// A request or response about damaged entries. The permit is its share of the receive budget.
    fn repair(&self, from: NodeId, message: RepairMessage, permit: Option<ReceivePermit>);

    /// A request in the name of a user, or its response. The permit is its share of the receive budget.
    fn user_call(&self, from: NodeId, message: UserCallMessage, permit: Option<ReceivePermit>);

    /// The control connection to a node came up or went down.
    fn peer_state(&self, node: NodeId, state: PeerState);

    /// Heartbeats show that the liveness or incarnation of a node has changed.
    fn heartbeat(&self, event: HeartbeatEvent);

    /// This node and another one disagree about the leader of groups.
    fn wake(&self, wake: Wake);

    /// An append was dropped, because this node lacks the records of so many bytes to which it refers.
    #[doc(hidden)]
    fn references_missed(&self, _bytes: usize) {}
}

/// A received Raft message.
#[derive(Debug)]
pub struct Inbound {
    /// The message.
    pub(crate) message: Message<Command>,
    /// Its share of the receive budget, held until the message uses no more memory, that is, after the WAL
    /// write.
    pub(crate) permit: Option<ReceivePermit>,
}

/// A share of the receive budget of a lane. When the budget is used up, the node stops reading from the
/// lane's connections.
#[derive(Debug)]
pub struct ReceivePermit(
    #[expect(dead_code, reason = "only held, never read")] pub(super) OwnedSemaphorePermit,
);

/// The state of the control connection to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// Connected to this process.
    Connected(Identity),
    /// The connection broke.
    Lost,
    /// The machine is up, but no process listens on the port: the node has stopped.
    Refused,
    /// The node is unreachable.
    Unreachable,
    /// One of the two nodes rejects the connection.
    Rejected(Refusal),
}
