//! What replicas do when their group continues without its majority.

mod diverged;
pub mod diverged_file;
mod force_election;
mod gaps;
mod takeover;
