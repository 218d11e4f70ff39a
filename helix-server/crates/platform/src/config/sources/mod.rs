//! Reads settings from files, the environment and flags, and combines them (`resolve.rs`).

mod dev;
pub(super) mod environment;
mod file;
pub(super) mod given;
pub(super) mod inert;
pub mod kafka_variables;
pub mod kafka_volume;
pub(super) mod properties_file;
pub(super) mod resolve;
mod restrictions;
pub(super) mod suggest;
pub(super) mod translate;
