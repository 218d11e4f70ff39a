//! What every part of a node stands on: its settings, its machine, and who may use it.
//!
//! * `config` reads and checks the settings: `ServerConfig`, `BrokerConfig` and `TopicConfig`.
//! * `env` is the only way to clocks, disks, the network and threads. The simulation replaces its `Env`.
//! * `security` has TLS, logins, ACLs and quotas. `security/acl/authorizer.rs` decides what a client may do.
//! * `durable` has the small files of the data directory, and `store` reaches object storage.
//! * `ops` has the metrics, the log, the HTTP address, and the reports that commands decode.
//! * The single files are types that all layers share, such as ids, feature levels and memory budgets.
//!
//! It may use `helix-kafka`, `helix-raft` and `helix-wal`. Start reading at `config/properties.rs` or
//! `env/mod.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod backoff;
pub mod budget;
pub mod config;
pub mod cpu_time;
pub mod durable;
pub mod entry;
pub mod env;
pub mod ids;
pub mod invariant;
pub mod levels;
pub mod log_limit;
pub mod long_work;
#[cfg(any(test, feature = "testing"))]
pub mod manual;
pub mod ops;
pub mod ordered;
pub mod places;
pub mod polling;
pub mod secrets;
pub mod security;
pub mod store;
pub mod text_file;
#[cfg(any(test, feature = "testing"))]
pub mod variants;
pub mod versioned;
pub mod watch;
