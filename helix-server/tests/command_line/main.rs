//! Tests the commands for clusters as people use them: the program itself against a whole node.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

#[path = "../support/mod.rs"]
mod support;

mod access;
mod careless;
mod exports;
mod groups;
mod local;
mod nodes;
mod outages;
mod program;
mod records;
mod terminal;
mod topics;
mod transactions;
