//! Opens and watches a node's several log directories, and moves replicas between them.

pub(super) mod adopted_dirs;
mod dir_balance;
mod dir_copy;
pub(super) mod dir_moves;
mod dir_return;
pub(super) mod dir_watch;
pub(super) mod late_dir;
pub(super) mod partition_names;
pub(super) mod refill;
pub(super) mod secondary_dirs;
