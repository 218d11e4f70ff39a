//! The settings of listeners, logins, ACLs and limits on connections.

pub mod authorizer;
pub mod classes;
pub mod connection_limits;
mod connection_rules;
pub(super) mod credentials;
pub(super) mod ineffective;
pub mod jaas;
pub mod jaas_users;
pub(super) mod java_security;
pub mod listeners;
pub mod peer_port;
pub(super) mod security;
pub mod sign_on;
mod sign_on_rules;
