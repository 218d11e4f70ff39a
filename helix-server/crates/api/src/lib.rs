//! Serves Kafka's protocol to clients.
//!
//! * `net` accepts connections, logs clients in, and keeps their responses in order.
//! * `handlers` has a file for each Kafka API, in a folder for its subject. Each gets the node's `Services`
//!   and the client's `Session`.
//! * `monitor` gathers figures from all nodes, for the metrics and the console.
//!
//! It may use `helix-broker` and the crates below that. Start reading at `net/connection.rs`, and go on to
//! `handlers/table/mod.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod handlers;
pub mod monitor;
pub mod net;
