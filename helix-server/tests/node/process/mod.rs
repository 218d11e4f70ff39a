//! Tests a node as a process: its start, its log and its connections.

mod blank_volumes;
mod connections;
mod dev;
mod log_dirs;
mod log_levels;
mod program;
