//! The Helix broker: Kafka's wire protocol in front of a multi-Raft log.
//!
//! `docs/internals/architecture.md` names the files that a request passes. Imports go one way, from `node`
//! and `net` down to `config` and `ids`; `tests/imports.rs` has the order of the layers.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod api;
mod backoff;
mod backup;
pub mod broker;
pub mod budget;
pub mod cli;
mod client;
mod cluster;
pub mod commands;
pub mod config;
mod console;
pub mod controller;
mod coordinator;
mod cpu_time;
mod decoding;
pub mod durable;
pub mod entry;
pub mod env;
pub mod founding;
pub mod ids;
mod invariant;
pub mod levels;
pub mod log_dirs;
mod log_limit;
mod long_work;
#[cfg(test)]
mod manual;
mod mirror;
mod monitor;
pub mod net;
pub mod node;
pub mod ops;
mod ordered;
pub mod partition;
mod pattern;
pub mod peers;
mod pieces;
mod polling;
mod recovery;
pub mod schemas;
mod secrets;
pub mod security;
pub mod shard;
mod store;
mod text_file;
mod tier;
#[cfg(test)]
mod variants;
mod varint;
pub mod versioned;
pub mod watch;
pub mod wire;

#[doc(hidden)]
pub use backup::fuzzed::read_backup;
#[doc(hidden)]
pub use broker::via_store::fuzzed::read_references;
#[doc(hidden)]
pub use cluster::health::read_health_report;
#[doc(hidden)]
pub use config::jaas::read_jaas;
#[doc(hidden)]
pub use console::{SimulatedSessions, prepare_search, search_record};
#[doc(hidden)]
pub use coordinator::subjects::fuzzed::LocalRegistry;
#[doc(hidden)]
pub use coordinator::{groups::fuzzed::read_group_bytes, transactions::records::reencode_transaction};
#[doc(hidden)]
pub use mirror::fuzzed::copy_fetched;
#[doc(hidden)]
pub use pattern::match_pattern;
#[doc(hidden)]
pub use security::oidc::fuzzed::read_sign_on;
#[doc(hidden)]
pub use security::stores::open_stores;
#[doc(hidden)]
pub use tier::fuzzed::read_segment;
#[doc(hidden)]
pub use wire::guard::responses::{RESPONSE_CHECKS, ResponseCheck};
