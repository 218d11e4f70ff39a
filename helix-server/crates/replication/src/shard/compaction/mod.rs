//! Compaction: each replica turns the old part of its log into a clean section with the newest record of each
//! key.
//!
//! The leader says what may be compacted (`allow`). One `worker` for each node finds out what is `due`, and
//! runs a `pass` over it, up to the `spared` records. A replica that lacks a clean section, or has a damaged
//! one, gets a `snapshot_transfer` from a `source`. Both write cleaned segments (`segment_writer`) and hand
//! them to the shard, which alone changes sections (`clean_section`).

pub(crate) mod ages;
mod allow;
pub(super) mod clean_section;
mod cleaner_copy;
pub(super) mod copied;
mod due;
mod error;
pub mod named_segments;
pub(super) mod needs;
pub mod parts;
mod pass;
mod repair;
mod segment_writer;
mod select;
pub mod snapshot_transfer;
mod sorter;
mod source;
mod spared;
pub mod worker;
