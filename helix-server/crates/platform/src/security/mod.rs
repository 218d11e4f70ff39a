//! Who clients are: certificates, users and logins. The connection asks before it reserves memory for a
//! request.

pub mod acl;
pub mod http_client;
pub mod http_transport;
pub mod listener;
pub mod login;
pub mod oidc;
pub mod principal;
pub mod quota;
pub mod tls;
