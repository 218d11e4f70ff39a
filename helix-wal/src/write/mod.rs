//! Appends: from the queue to the disk.

pub(crate) mod large_write;
mod quick;
pub(crate) mod syncer;
pub(crate) mod tail;
pub(crate) mod throttle;
pub(crate) mod writer;
