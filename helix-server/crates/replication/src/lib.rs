//! Keeps each partition, and the cluster's metadata, as a Raft log on several nodes.
//!
//! * `shard` runs the node's Raft groups. A `Shard` alone changes its groups; others send to it through
//!   `Shards`.
//! * `partition` is the state machine of a partition. Readers see its `PartitionView`.
//! * `controller` is the state machine of the metadata. Readers see its `ClusterImage`.
//! * `peers` has the connections between nodes, `cluster` the other nodes' health and leaders, and
//!   `founding` their first agreement.
//! * `log_dirs` has the WAL of each log directory, and `tier` the records in object storage.
//!
//! It may use `helix-platform` and the crates below that. Start reading at `shard/core.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

pub mod cluster;
pub mod controller;
pub mod founding;
pub mod log_dirs;
pub mod partition;
pub mod peers;
pub mod shard;
pub mod tier;
