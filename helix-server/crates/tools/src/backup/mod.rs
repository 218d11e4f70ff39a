//! Backups: the copier of mirrors, with a store as its destination or its source.
//!
//! A `round` lets `extend` add objects to each topic's `chain`, and adds a `manifest` to the `catalog`. In a
//! restore, `replay` reads a chain, and `fill` writes it to a mirror.

mod audit;
pub(crate) mod catalog;
pub(crate) mod chain;
pub(crate) mod choice;
mod extend;
pub(crate) mod fill;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod goals;
pub(crate) mod manifest;
pub(crate) mod offsets;
pub(crate) mod replay;
pub(crate) mod round;
#[cfg(test)]
mod tests;
