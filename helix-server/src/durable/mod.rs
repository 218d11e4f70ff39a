//! The node's data on disk except the WAL: the layout of the data directory, the node's identity, and its
//! votes.

pub(crate) mod adoption;
pub mod arrival_times;
pub(crate) mod ballast;
pub(crate) mod directories;
pub(crate) mod directory_match;
pub mod file_system;
pub mod founded;
pub mod inventory;
pub mod layout;
pub(crate) mod lost_ends;
pub mod partition_names;
pub mod private;
pub(crate) mod removed;
pub(crate) mod scrub_cursor;
pub mod secondary;
pub mod start;
pub(crate) mod starts;
pub mod state;
pub mod state_file;
pub mod suspect;
pub(crate) mod to_erase;
pub mod vote_slot;
pub mod vote_writer;
pub mod votes;
mod whole_file;
