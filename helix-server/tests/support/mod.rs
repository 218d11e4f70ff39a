//! Code that several test programs share.
#![allow(dead_code, reason = "each of them uses a part of it")]
#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

#[path = "../../../helix-wal/tests/fuzz/allocations.rs"]
pub(crate) mod allocations;
pub(crate) mod authority;
pub(crate) mod copies;
pub(crate) mod http;
pub(crate) mod logins;
pub(crate) mod node;
pub(crate) mod process;
pub(crate) mod provider;
pub(crate) mod records;
#[macro_use]
pub(crate) mod requests;
pub(crate) mod group_requests;
pub(crate) mod security_requests;
pub(crate) mod share_requests;
pub(crate) mod sharing;
pub(crate) mod transaction_requests;
pub(crate) mod transactional;
pub(crate) mod writer;
