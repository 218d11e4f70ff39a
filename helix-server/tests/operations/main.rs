//! Tests that no client stays stuck in ordinary situations of a cluster, on the program itself.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

#[path = "../command_line/program.rs"]
#[allow(dead_code, reason = "these tests start their nodes as processes")]
mod program;
#[path = "../support/mod.rs"]
mod support;

mod client;
mod cluster;
mod consumers;
mod directories;
mod disks;
mod listeners;
mod network;
