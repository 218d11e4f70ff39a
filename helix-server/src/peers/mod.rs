//! The connections between the nodes of a cluster.
//!
//! Each pair of nodes has three *lanes*. Heartbeats, votes and other urgent messages use the *control* lane,
//! which has its own thread. Log entries and their responses use the *data* lane. The payloads of large
//! entries use the *bulk* lane, so that small messages do not queue after them, and so do requests in the name
//! of users. On each lane, either node
//! opens a connection to the other and only sends on it, so that a connection carries data in one direction.
//! A node may open the data and bulk lanes several times; each such pair is a *stream*.
//!
//! Delivery is not reliable. A message that cannot be sent is dropped and counted, and its sender repeats it
//! if necessary, as Raft does. Sending never blocks, and every queue is limited in bytes.
//!
//! Read [`hello`] (who may connect), [`frame`] and [`codec`] (encoding), then `link` and `batch` (sending),
//! `inbound` (receiving), `bulk` (messages sent in two parts), `downloads` (records that come through the
//! store) and `heartbeats`.

mod acquaintances;
mod addresses;
mod batch;
pub mod board;
mod bulk;
pub mod clocks;
pub mod codec;
mod context;
pub mod control;
pub(crate) mod downloads;
mod encryption;
mod events;
pub mod frame;
mod handle;
mod heartbeats;
pub mod hello;
mod inbound;
mod link;
mod log_limits;
mod look_up;
mod marks;
mod options;
pub(crate) mod other_clusters;
pub(crate) mod packing;
mod queue;
mod reader;
mod roster;
pub(crate) mod split;
mod status;
mod streams;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use events::{Inbound, PeerEvents, PeerState, ReceivePermit};
pub use handle::PeersHandle;
pub(crate) use handle::start;
pub(crate) use marks::PeerMarks;
pub(crate) use options::RegisteredNode;
pub use options::{HeartbeatTiming, PeerLimits, PeersOptions, StartPeersError};
pub use queue::NotSent;
pub use status::{LaneStatus, PeerStatus};

/// The connections to the other nodes.
pub struct Peers;

impl Peers {
    /// Starts to accept and open connections, and to send heartbeats.
    ///
    /// # Errors
    /// If the thread of the control lane cannot be started.
    pub fn start(options: PeersOptions, events: Arc<dyn PeerEvents>) -> Result<PeersHandle, StartPeersError> {
        start(options, events, PeerMarks::default(), 1)
    }
}
