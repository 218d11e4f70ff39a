//! The requests that nodes send each other.

pub mod leader_request;
pub(crate) mod node_calls;
pub mod returns;
pub(super) mod typed_request;
