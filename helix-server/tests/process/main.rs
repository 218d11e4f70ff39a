//! Tests a node as a process: its start, its log and its connections.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

mod connections;
mod log_levels;
mod program;
#[path = "../support/mod.rs"]
mod support;
