//! The schema registry, without IO. `records` replay into `state`; `routes` turns a request and a state into a
//! response and new records.

pub(super) mod adoption;
mod compatibility;
mod contracts;
mod delete;
pub(super) mod errors;
pub(crate) mod fuzzed;
mod identity;
pub(super) mod machine;
mod names;
pub(super) mod question;
mod reads;
mod records;
mod register;
pub(super) mod routes;
mod settings;
pub(super) mod state;
#[cfg(test)]
mod tests;
