//! Checks each request against the ACLs (`permissions/`), and serves the APIs of logins, users, ACLs and
//! quotas.

mod acl_codec;
pub(super) mod alter_client_quotas;
pub(super) mod alter_user_scram_credentials;
pub(super) mod create_acls;
pub(super) mod delete_acls;
pub(super) mod describe_acls;
pub(super) mod describe_client_quotas;
pub(super) mod describe_user_scram_credentials;
pub mod lock_outs;
pub(super) mod operations;
pub(super) mod permissions;
pub(super) mod rights;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(super) mod settings;
pub mod warnings;
