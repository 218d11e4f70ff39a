//! Writes, reads and finds records.

pub(crate) mod consumer;
pub(crate) mod fetch_session;
mod last_record;
pub(crate) mod offsets;
pub(crate) mod producer;
