//! Who clients are: certificates, users and logins. The connection asks before it reserves memory for a
//! request.

pub mod acl;
pub(crate) mod address_limits;
pub(crate) mod audience;
pub mod authorizer;
pub mod certificate;
pub(crate) mod certificate_advice;
pub mod host;
pub(crate) mod http_client;
pub(crate) mod http_transport;
pub mod jwks;
pub mod listener;
pub mod login;
pub mod oauth;
pub(crate) mod oidc;
pub mod peer_tls;
pub mod pem;
pub mod principal;
pub mod principal_rules;
pub mod quota;
pub mod quota_meters;
pub mod scram;
pub mod stand_in;
pub(crate) mod stores;
pub mod subject;
pub mod tls;
pub(crate) mod truststore;
#[cfg(test)]
mod truststore_tests;
pub mod users;
