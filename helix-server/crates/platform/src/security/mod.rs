//! Who clients are (`tls`, `login`, `oidc`) and what they may do (`acl`, `quota`). A connection asks before
//! it reserves memory for a request. `http_client` reaches identity providers and registries.

pub mod acl;
pub mod http_client;
pub mod http_transport;
pub mod listener;
pub mod login;
pub mod oidc;
pub mod principal;
pub mod quota;
pub mod tls;
