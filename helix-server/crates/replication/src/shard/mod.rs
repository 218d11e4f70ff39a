//! Shards: each owns some of this node's Raft groups and everything that belongs to them.
//!
//! A shard is one task with a mailbox. Everything that concerns a group is a message to its shard. Only the
//! shard touches the group, so no locks are needed.
//!
//! A record passes `core`, `propose`, `process_ready`, `log/writer` and `apply`. Each other feature has a
//! file or a folder. Its types own its state and make its decisions, and methods of [`Shard`] connect them to
//! Raft and the replicas.

mod admission;
mod apply;
pub mod compaction;
mod configure;
mod context;
mod core;
mod leadership;
pub mod log;
pub mod log_dirs;
pub mod mailbox;
mod maintenance;
mod mirror;
pub mod moves;
mod pairs;
mod peers;
mod process_ready;
mod propose;
mod queries;
pub mod recovery;
pub mod repair;
mod replicas;
mod tier;
mod timing;
mod via_store;
mod work;

pub use self::context::ShardContext;
pub use self::core::Shard;
pub use self::mailbox::Shards;
pub use self::timing::TICK;
