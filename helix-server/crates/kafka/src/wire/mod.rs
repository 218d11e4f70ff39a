//! Kafka's requests as bytes. Frames are bounded, and checked against their schemas, before anything is
//! decoded.

pub mod consumer;
pub mod described;
pub mod fields;
pub mod frame;
pub mod guard;
pub mod reader;
pub mod share_starts;

/// The client id of Helix's commands.
pub const CLIENT_ID: &str = "helix-cli";
/// The acquire mode of ShareFetch in which `max_records` is exact (KIP-1206).
pub const RECORD_LIMIT: i8 = 1;
