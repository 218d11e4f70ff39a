//! The routes, and how their questions are read and answered within limits.

pub(crate) mod answer;
pub(crate) mod assets;
mod connection_limits;
pub(crate) mod pages;
pub(crate) mod question;
pub(crate) mod refusal;
mod registry_port;
mod routes;
pub(crate) mod turns;
