//! The schema registry, without IO. `records` replay into `state`; `routes` turns a request and a state into a
//! response and new records.

pub(super) mod adoption;
mod ambiguity;
#[cfg(test)]
mod client_tests;
pub mod collisions;
mod compatibility;
mod contexts;
mod contract_shape;
mod contracts;
mod delete;
pub(super) mod errors;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod guid;
mod identity;
#[cfg(test)]
mod index_tests;
mod lookup;
pub(super) mod machine;
pub(super) mod question;
mod reads;
mod records;
mod register;
pub(super) mod routes;
mod sent;
mod settings;
pub mod state;
#[cfg(test)]
mod tests;
