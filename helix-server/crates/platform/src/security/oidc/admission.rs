//! Decides whether a user of the identity provider may use the console, and as which principal. Pure.

use super::claims::Identity;
use crate::config::BrokerConfig;
use crate::config::access::authorizer::AuthorizerMode;
use crate::security::acl::{Acl, AclTable, Permission};
use crate::security::login::users::Users;
use crate::security::principal::{GROUP_TYPE, Principal};

/// Keeps the provider's names apart from those of passwords, certificates and the tokens of Kafka clients.
const USER_PREFIX: &str = "sso:";

/// What a node knows of access in its cluster.
pub struct Rules<'a> {
    /// The values in force.
    pub config: &'a BrokerConfig,
    pub acls: &'a AclTable,
    pub local_users: &'a Users,
    /// The console sends requests on to other nodes, which decide by their own authorizers.
    pub does_any_node_only_report: bool,
}

pub fn principal(identity: &Identity, rules: &Rules<'_>) -> Result<Principal, String> {
    let config = rules.config;
    if identity.meaning != config.sign_on_meaning() {
        return Err("the settings of the single sign-on have changed: sign in again".to_owned());
    }
    check_admitted(identity, rules)?;
    check_groups_are_known(identity, rules)?;
    let user = &identity.user;
    let prefix = if config.oidc_local_users { "" } else { USER_PREFIX };
    let principal = Principal::user(&format!("{prefix}{user}"));
    if principal == Principal::default() || principal.name() == "*" {
        return Err(format!("the name {user:?} is reserved"));
    }
    if !config.oidc_local_users && rules.local_users.contains(principal.name()) {
        return Err(format!("a local user has the name {:?}: delete that user", principal.name()));
    }
    let groups = identity.groups.iter().filter(|_| config.oidc_group_acls);
    Ok(principal.in_groups(groups.map(String::as_str)))
}

fn check_admitted(Identity { user, groups, .. }: &Identity, rules: &Rules<'_>) -> Result<(), String> {
    let config = rules.config;
    if config.oidc_allowed_users.contains(user)
        || groups.iter().any(|it| config.oidc_allowed_groups.contains(it))
    {
        return Ok(());
    }
    if config.has_sign_on_list() {
        return Err(format!(
            "{user:?} is not admitted: ask an administrator for a place in helix.console.oidc.allowed.users, \
             or in a group of helix.console.oidc.allowed.groups"
        ));
    }
    let is_enforced = config.authorizer.is_on() && config.authorizer_mode == AuthorizerMode::Enforce;
    if !is_enforced || rules.does_any_node_only_report {
        return Err(
            "while an authorizer only reports, single sign-on needs helix.console.oidc.allowed.users \
                    or helix.console.oidc.allowed.groups"
                .to_owned(),
        );
    }
    Ok(())
}

/// A forgotten scope must not free everyone from the denials for their groups.
fn check_groups_are_known(identity: &Identity, rules: &Rules<'_>) -> Result<(), String> {
    let config = rules.config;
    let denies_group =
        |acl: &Acl| acl.permission == Permission::Deny && acl.principal.starts_with(GROUP_TYPE);
    if config.oidc_group_acls && !identity.has_groups_claim && rules.acls.iter().any(denies_group) {
        return Err(format!(
            "ACLs deny something to groups, but the provider has sent no claim {}: see \
             helix.console.oidc.scopes, or put the user into a group",
            config.oidc_groups_claim
        ));
    }
    Ok(())
}
