//! The flags and questions that several commands have.

pub mod arguments;
pub(super) mod confirm;
pub mod connection;
pub mod node_address;
pub mod password;
pub(super) mod position;
pub(super) mod selection;
pub mod time;
