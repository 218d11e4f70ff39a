//! Shards: each owns some of this node's Raft groups and everything that belongs to them.
//!
//! A shard is one task with a mailbox. Everything that concerns a group is a message to its shard. Only the
//! shard touches the group, so no locks are needed.

mod admission;
mod applied_state;
mod arbitration;
mod channel;
mod checkpoint;
mod checkpoint_queue;
pub(crate) mod clean_section;
pub(crate) mod compaction;
mod configure;
mod copy;
mod core;
mod damage;
mod directories;
mod diverged;
pub(crate) mod diverged_file;
mod early;
pub(crate) mod entries;
mod flush;
mod force_election;
pub(crate) mod future_replica;
mod gaps;
mod hand_over;
mod history;
mod leadership;
mod life_cycle;
mod log_start;
pub(crate) mod mailbox;
mod maintenance;
mod member_steps;
mod members;
mod move_pace;
mod open;
mod pair_state;
mod pairs;
mod peer_watch;
mod process_ready;
mod queries;
mod record;
mod references;
mod refill;
mod release;
pub(crate) mod repair;
mod replica;
mod replicas;
mod reset;
mod room;
pub mod stage;
pub(crate) mod stopped_dir;
mod tails;
mod takeover;
pub(crate) mod throttle;
mod tier;
mod transitions;
mod wal_writes;
mod work;

pub(crate) use self::core::{Shard, ShardContext, TICK};
pub use self::mailbox::Shards;
