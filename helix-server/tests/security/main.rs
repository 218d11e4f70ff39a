//! Tests TLS and logins on whole nodes.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

mod logins;
#[path = "../support/mod.rs"]
mod support;
mod tokens;
