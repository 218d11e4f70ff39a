//! Decides what clients may do: super users, then ACLs, then what the configuration says about resources
//! without any.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::warn;

use super::{AccessRequest, AclTable, ResourceKind, Verdict};
use crate::config::BrokerConfig;
use crate::config::access::authorizer::AuthorizerMode;
use crate::log_limit::LogLimit;
use crate::security::principal::Principal;

/// Whether a client may do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It may.
    Allowed,
    /// It may, but only because denials are merely reported.
    Reported,
    /// It may not.
    Denied,
}

/// Decides about a request.
#[must_use]
pub fn decide(config: &BrokerConfig, acls: &AclTable, request: &AccessRequest<'_>) -> Decision {
    decided(config, request, || match acls.judge(request) {
        Verdict::Allowed => true,
        Verdict::Denied => false,
        Verdict::NoAcl => config.allow_everyone_if_no_acl_found,
    })
}

/// Decides whether the client may do this with any resource of the kind.
#[must_use]
pub fn decide_any(config: &BrokerConfig, acls: &AclTable, request: &AccessRequest<'_>) -> Decision {
    // As in Kafka, a topic of any name stands for those without ACLs.
    let is_open = || config.allow_everyone_if_no_acl_found && acls.judge(request) == Verdict::NoAcl;
    decided(config, request, || is_open() || acls.allows_any(request))
}

fn decided(config: &BrokerConfig, request: &AccessRequest<'_>, is_allowed: impl Fn() -> bool) -> Decision {
    match config.authorizer_mode {
        _ if !config.authorizer.is_on() || config.super_users.contains(request.principal) || is_allowed() => {
            Decision::Allowed
        }
        AuthorizerMode::Report => Decision::Reported,
        AuthorizerMode::Enforce => Decision::Denied,
    }
}

/// All that decisions about a client follow from.
#[derive(Clone, Debug)]
pub struct Grounds {
    pub config: Arc<BrokerConfig>,
    pub acls: Arc<AclTable>,
    pub principal: Principal,
    pub host: String,
}

impl Grounds {
    /// Whether both are certain to lead to the same decisions about every resource of this kind.
    #[must_use]
    pub fn decide_like(&self, other: &Self, kind: ResourceKind) -> bool {
        // Where resources without ACLs are open, any user's ACL can close one.
        let user = (!self.config.allow_everyone_if_no_acl_found).then_some(&self.principal);
        Arc::ptr_eq(&self.config, &other.config)
            && self.principal == other.principal
            && self.acls.shares_with(&other.acls, kind, user)
            && (self.host == other.host || !self.acls.names_hosts(kind, &self.principal))
    }
}

/// The most missing rights that are remembered.
const MAX_MISSING: usize = 10_000;
/// The same for rights that no command grants, and the characters of their names.
const MAX_LEFT_OUT: usize = 100;
const MAX_SHOWN: usize = 100;
/// The most characters of a name in the log.
const MAX_LOGGED: usize = 1024;

/// Logs denials: the first in a while, with the number of those that are left out. Remembers which rights
/// were missing.
#[derive(Debug, Default)]
pub struct DenialLog {
    limit: LogLimit,
    missing: Mutex<Missing>,
}

#[derive(Debug, Default)]
struct Missing {
    /// The arguments that grant each right.
    grants: BTreeSet<String>,
    /// Rights that no command grants exactly, with the reasons.
    left_out: BTreeSet<String>,
    /// More rights were missing than are remembered.
    is_partial: bool,
}

impl DenialLog {
    /// A request was denied, or would have been.
    pub fn note(&self, request: &AccessRequest<'_>, decision: Decision) {
        let obstacle = request.why_not_grantable();
        self.remember(request, obstacle);
        let Some(suppressed) = self.limit.admit() else { return };
        let (user, host) = (request.principal.name(), request.host);
        let (operation, resource) = (request.operation.word(), format!("{:.MAX_LOGGED$}", request.name));
        let what = match decision {
            Decision::Denied => "denied",
            _ => "helix.authorizer.mode=enforce would deny this",
        };
        let advice = obstacle.map_or_else(|| format!("to allow it: kafka-acls {request}"), str::to_owned);
        warn!(user, host, operation, resource, suppressed, "{what}; {advice}");
    }

    fn remember(&self, request: &AccessRequest<'_>, obstacle: Option<&str>) {
        let Missing { grants, left_out, is_partial } = &mut *self.missing.lock();
        let (known, most, line) = match obstacle {
            None => (grants, MAX_MISSING, request.to_string()),
            Some(reason) => {
                let AccessRequest { principal, operation, kind, name, .. } = request;
                let short = |name: &str| name.chars().take(MAX_SHOWN).collect::<String>();
                let (user, name, operation) = (short(principal.name()), short(name), operation.word());
                (left_out, MAX_LEFT_OUT, format!("{operation} on {kind:?} {name:?} for {user:?}: {reason}"))
            }
        };
        if known.len() < most {
            known.insert(line);
        } else {
            *is_partial |= !known.contains(&line);
        }
    }

    /// The arguments of `kafka-acls` for each missing right.
    #[must_use]
    pub(crate) fn missing(&self) -> Vec<String> {
        self.missing.lock().grants.iter().cloned().collect()
    }

    /// What [`Self::missing`] leaves out, and why.
    #[must_use]
    pub(crate) fn left_out(&self) -> Vec<String> {
        let missing = self.missing.lock();
        let more = missing.is_partial.then(|| "further rights, because the node's list is full".to_owned());
        missing.left_out.iter().cloned().chain(more).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Given, resolve};
    use crate::security::acl::{Acl, Operation, PatternKind, Permission};

    #[test]
    fn super_users_need_no_acls_and_reports_deny_nothing() {
        let decided = |user: &str, more: &[(&str, &str)]| {
            let given =
                [("authorizer.class.name", "StandardAuthorizer"), ("super.users", "User:root;User:b")];
            let given = given.iter().chain(more).map(|(name, value)| Given::by_set(name, value));
            let config = resolve(given.collect()).unwrap().broker;
            let principal = &Principal::user(user);
            let kind = ResourceKind::Topic;
            let request = AccessRequest { principal, host: "h", operation: Operation::Read, kind, name: "t" };
            decide(&config, &AclTable::default(), &request)
        };
        assert_eq!(decided("root", &[]), Decision::Allowed);
        assert_eq!(decided("alice", &[]), Decision::Denied);
        assert_eq!(decided("alice", &[("helix.authorizer.mode", "report")]), Decision::Reported);
        assert_eq!(decided("alice", &[("allow.everyone.if.no.acl.found", "true")]), Decision::Allowed);
    }

    #[test]
    fn only_changes_that_may_concern_a_client_change_its_grounds() {
        let acl = |kind, principal: &str, host: &str| Acl {
            kind,
            pattern: PatternKind::Literal,
            name: "t".to_owned(),
            principal: principal.to_owned(),
            host: host.to_owned(),
            operation: Operation::Describe,
            permission: Permission::Allow,
        };
        let topic = |principal, host| acl(ResourceKind::Topic, principal, host);
        let grounds = |is_open, acls: &[Acl]| Grounds {
            config: Arc::new(BrokerConfig { allow_everyone_if_no_acl_found: is_open, ..Default::default() }),
            acls: Arc::new(AclTable::default().changed(&[], acls)),
            principal: Principal::user("alice"),
            host: "a".to_owned(),
        };
        let survives = |is_open, added| {
            let before = grounds(is_open, &[topic("User:alice", "*")]);
            let after = Grounds { acls: Arc::new(before.acls.changed(&[], &[added])), ..before.clone() };
            after.decide_like(&before, ResourceKind::Topic)
        };
        assert!(survives(false, topic("User:bob", "*")) && !survives(true, topic("User:bob", "*")));
        assert!(survives(true, acl(ResourceKind::Group, "User:alice", "*")));
        assert!(!survives(false, topic("User:alice", "h")) && !survives(false, topic("User:*", "*")));
        for (host, is_same) in [("*", true), ("192.0.2.1", false)] {
            let here = grounds(false, &[topic("User:alice", host)]);
            let there = Grounds { host: "b".to_owned(), ..here.clone() };
            assert_eq!(here.decide_like(&there, ResourceKind::Topic), is_same);
        }
    }
}
