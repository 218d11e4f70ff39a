//! The parts that the responses of several APIs share: error codes, limits and encoding.

pub(crate) mod budget;
pub(crate) mod errors;
pub(super) mod large;
pub(super) mod leader_endpoints;
pub(crate) mod throttle_time;
pub(super) mod writer;
