//! Tests that access control fails closed and keeps no rightful client out, on the program itself.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

#[path = "../command_line/program.rs"]
#[allow(dead_code, reason = "these tests start their nodes as processes")]
mod program;
#[path = "../support/mod.rs"]
mod support;

mod certificates;
mod console;
mod large_requests;
mod logins;
mod patterns;
mod properties;
mod rights;
mod server;
mod spellings;
mod tokens;
