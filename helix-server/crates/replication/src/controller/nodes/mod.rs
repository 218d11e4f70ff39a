//! The nodes of the cluster: their registrations, settings and states, and which of them vote.

pub(crate) mod registration;
mod settings;
pub mod states;
pub mod voters;
