//! Sending: the connections that this node opens.

pub(super) mod addresses;
mod batch;
pub(super) mod link;
mod look_up;
pub(super) mod queue;
pub(super) mod streams;
