//! The program: it puts the crates in `crates/` together. `docs/internals/architecture.md` has a picture of
//! them.
//!
//! * `cli` parses the command line into a `Command`, which `main.rs` carries out.
//! * `node` starts and stops a node, and runs its background jobs.
//! * `doctor` checks a machine and a configuration before a start.
//!
//! It may use every other crate. Start reading at `node/mod.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod cli;
pub mod doctor;
pub mod node;
