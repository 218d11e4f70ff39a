//! What replicas do when their group continues without its majority.

mod diverged;
pub mod diverged_file;
mod divergence;
mod force_election;
mod gaps;
pub(super) mod rescue;
mod takeover;
