//! Kafka's requests as bytes. Frames are bounded, and checked against their schemas, before anything is
//! decoded.

pub(crate) mod consumer;
pub(crate) mod described;
pub(crate) mod fields;
pub mod frame;
pub mod guard;
pub mod reader;
pub(crate) mod share_starts;

/// The client id of Helix's commands.
pub(crate) const CLIENT_ID: &str = "helix-cli";
/// The acquire mode of ShareFetch in which `max_records` is exact (KIP-1206).
pub(crate) const RECORD_LIMIT: i8 = 1;
