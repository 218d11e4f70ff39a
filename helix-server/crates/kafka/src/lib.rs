//! Kafka's formats, as bytes. Nothing here knows a cluster.
//!
//! * `batch` validates, searches and rewrites record batches. A `ValidBatch` is one that may be stored.
//! * `wire` reads the frames of requests, and its guard checks their lengths before a decoder allocates.
//! * `pattern` gives clients' regular expressions the meaning that they have in Kafka.
//! * `partitioner`, `coordinator_hash` and `schema_framing` compute what clients compute too.
//!
//! It may use `helix-raft`, for ids. Start reading at `batch/validate.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod batch;
pub mod coordinator_hash;
pub mod partitioner;
pub mod pattern;
pub mod pieces;
pub mod schema_framing;
pub mod varint;
pub mod wire;
