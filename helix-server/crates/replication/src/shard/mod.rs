//! Shards: each owns some of this node's Raft groups and everything that belongs to them.
//!
//! A shard is one task with a mailbox. Everything that concerns a group is a message to its shard. Only the
//! shard touches the group, so no locks are needed.

mod admission;
mod channel;
pub mod compaction;
mod configure;
mod core;
mod early;
mod leadership;
pub mod log;
pub mod log_dirs;
pub mod mailbox;
mod maintenance;
mod mirror;
pub mod moves;
mod pairs;
mod peer_watch;
mod process_ready;
mod queries;
pub mod recovery;
mod references;
pub mod repair;
mod replicas;
mod tier;
mod work;

pub use self::core::{Shard, ShardContext, TICK};
pub use self::mailbox::Shards;
