//! What the coordinator keeps of a share group (KIP-932). Its members are those of the consumer protocol, and
//! its [`progress`] in a partition is a committed offset with a further field.

pub mod call;
#[cfg(test)]
mod model;
pub(crate) mod progress;
mod route;
mod store;
pub(crate) mod turns;
