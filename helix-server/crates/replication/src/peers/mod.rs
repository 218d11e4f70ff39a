//! The connections between the nodes of a cluster.
//!
//! Each pair of nodes has three *lanes*. Heartbeats, votes and other urgent messages use the *control* lane,
//! which has its own thread. Log entries and their responses use the *data* lane. The payloads of large
//! entries use the *bulk* lane, so that small messages do not queue after them, and so do requests in the
//! name of users. On each lane, either node opens a connection to the other and only sends on it, so that a
//! connection carries data in one direction. A node may open the data and bulk lanes several times; each such
//! pair is a *stream*.
//!
//! Delivery is not reliable. A message that cannot be sent is dropped and counted, and its sender repeats it
//! if necessary, as Raft does. Sending never blocks, and every queue is limited in bytes.
//!
//! Read `handshake` (who may connect) and `codec` (the encoding), then `outbound`, `inbound` and
//! `heartbeats`.

pub mod codec;
mod context;
mod events;
mod handle;
pub mod handshake;
pub mod heartbeats;
pub(crate) mod inbound;
mod log_limits;
mod options;
pub(crate) mod outbound;
mod roster;
mod status;
#[cfg(test)]
mod tests;

pub use self::events::{Inbound, PeerEvents, PeerState, ReceivePermit};
pub use self::handle::{PeersHandle, start};
pub use self::handshake::marks::PeerMarks;
pub use self::options::{HeartbeatTiming, PeerLimits, PeersOptions, RegisteredNode, StartPeersError};
pub use self::outbound::queue::NotSent;
