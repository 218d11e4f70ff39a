//! What requests act on: topics and their records, groups, transactions and schemas.
//!
//! * `broker` is this node's view of the cluster. `Broker` produces, fetches, and changes the metadata.
//! * `coordinator` has the state that is kept in internal topics: `GroupCoordinators`,
//!   `TransactionCoordinators`, `Shares` and `SchemaRegistry`.
//! * `recovery` plans how partitions continue after their nodes are lost.
//! * `decoding` shows keys and values to people, for the console and for `consume`.
//!
//! It may use `helix-replication`, `helix-schemas` and the crates below them. Start reading at
//! `broker/produce.rs` or `coordinator/mod.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod broker;
pub mod coordinator;
pub mod decoding;
pub mod recovery;
