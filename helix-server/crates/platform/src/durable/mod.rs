//! The node's data on disk except the WAL: the layout of the data directory, the node's identity, and its
//! votes.

pub mod arrival_times;
pub mod ballast;
pub mod file_system;
pub mod founded;
pub mod inventory;
pub mod layout;
pub mod log_dirs;
pub mod lost_ends;
pub mod partition_names;
pub mod private;
pub mod removed;
pub mod scrub_cursor;
pub mod state;
pub mod to_erase;
pub mod votes;
mod whole_file;
