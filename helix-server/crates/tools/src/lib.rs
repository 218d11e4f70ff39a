//! The commands for people who run a cluster. They speak Kafka's protocol, so most also work with Apache
//! Kafka.
//!
//! * `commands` has a module for each command. `Tool` runs one, and a `Failure` says what to do next.
//! * `client` is their Kafka client. `Cluster` sends each request to the node that answers it.
//! * `mirror` copies another cluster, and `backup` copies this one to object storage and back.
//!
//! It may use `helix-broker` and the crates below that, but nothing that serves clients. Start reading at
//! `commands/mod.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod backup;
mod client;
pub mod commands;
pub mod mirror;
