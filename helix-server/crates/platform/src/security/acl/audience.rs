//! Compares who has two rights, for records that the node copies from one topic to another.
//!
//! The node knows neither all users nor the members of groups. So it compares rules, and in doubt finds an
//! outsider.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use super::{ANY_USER, AccessRequest, AclTable, Permission, host};
use crate::config::BrokerConfig;
use crate::config::access::authorizer::AuthorizerMode;
use crate::security::principal::Principal;

type Hosts = RangeInclusive<IpAddr>;

/// Each IPv4 address sorts before those of IPv6.
const ALL_HOSTS: Hosts = IpAddr::V4(Ipv4Addr::UNSPECIFIED)..=IpAddr::V6(Ipv6Addr::from_bits(u128::MAX));

/// Principals as ACLs write them, with the addresses that they connect from.
#[derive(Default)]
struct Clients<'a>(BTreeMap<&'a str, Vec<Hosts>>);

impl<'a> Clients<'a> {
    fn iter(&self) -> impl Iterator<Item = (&'a str, &Hosts)> {
        self.0.iter().flat_map(|(principal, all)| all.iter().map(|hosts| (*principal, hosts)))
    }

    fn include(&self, principal: &str, hosts: &Hosts) -> bool {
        let mut own = [principal, ANY_USER].into_iter().filter_map(|it| self.0.get(it)).flatten();
        own.any(|it| it.contains(hosts.start()) && it.contains(hosts.end()))
    }
}

/// Everyone who has a right.
pub struct Audience<'a> {
    config: &'a BrokerConfig,
    allowed: Clients<'a>,
    denied: Clients<'a>,
}

impl<'a> Audience<'a> {
    /// The principal and the host of the request don't count.
    pub fn of(config: &'a BrokerConfig, acls: &'a AclTable, right: &AccessRequest<'a>) -> Self {
        let mut audience = Self { config, allowed: Clients::default(), denied: Clients::default() };
        let mut rules = acls.of_resource(right.kind, right.name).peekable();
        let is_enforced = config.authorizer.is_on() && config.authorizer_mode == AuthorizerMode::Enforce;
        if !is_enforced || (config.allow_everyone_if_no_acl_found && rules.peek().is_none()) {
            audience.allowed.0.insert(ANY_USER, vec![ALL_HOSTS]);
            return audience;
        }
        for acl in rules.filter(|acl| acl.covers(right.operation)) {
            let clients = match acl.permission {
                Permission::Allow => &mut audience.allowed,
                Permission::Deny => &mut audience.denied,
            };
            clients.0.entry(&acl.principal).or_default().extend(hosts(&acl.host));
        }
        audience
    }

    /// A principal of this audience that may be missing from the other one.
    pub fn outsider_to(&self, other: &Self) -> Option<&'a str> {
        let counts = |principal: &str, hosts: &Hosts| {
            let user = principal.strip_prefix("User:").filter(|_| principal != ANY_USER);
            !self.denied.include(principal, hosts)
                && !user.is_some_and(|it| self.config.super_users.contains(&Principal::user(it)))
        };
        self.allowed.iter().filter(|(principal, hosts)| counts(principal, hosts)).find_map(|allowed| {
            if !other.allowed.include(allowed.0, allowed.1) {
                return Some(allowed.0);
            }
            let mut denied = other.denied.iter().filter_map(|denied| overlap(allowed, denied));
            denied.find(|(principal, hosts)| counts(principal, hosts)).map(|(principal, _)| principal)
        })
    }
}

/// `None` for a host that never matches.
fn hosts(stored: &str) -> Option<Hosts> {
    if stored == host::ANY_HOST {
        return Some(ALL_HOSTS);
    }
    host::range_in_force(stored).or_else(|| host::address(stored).map(|it| it..=it))
}

/// At least the clients that both rules apply to. Any user may be in any group.
fn overlap<'a>(one: (&'a str, &Hosts), other: (&'a str, &Hosts)) -> Option<(&'a str, Hosts)> {
    let is_one_user = |principal: &str| principal.starts_with("User:") && principal != ANY_USER;
    if is_one_user(one.0) && is_one_user(other.0) && one.0 != other.0 {
        return None;
    }
    let hosts = *one.1.start().max(other.1.start())..=*one.1.end().min(other.1.end());
    (!hosts.is_empty()).then_some((if other.0 == ANY_USER { one.0 } else { other.0 }, hosts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Given, resolve};
    use crate::security::acl::{Acl, Operation, PatternKind, ResourceKind};

    /// Who reads `copy` but not `source`. Each rule is `+` or `-`, a topic, a principal and a host.
    fn outsider(setting: (&str, &str), rules: &str) -> Option<String> {
        let given = [("authorizer.class.name", "StandardAuthorizer"), ("super.users", "User:root"), setting];
        let config = resolve(given.map(|(name, value)| Given::by_set(name, value)).into()).unwrap().broker;
        let acl = |rule: &str| {
            let words = Vec::from_iter(rule[1..].split(' '));
            Acl {
                kind: ResourceKind::Topic,
                pattern: PatternKind::Literal,
                name: words[0].to_owned(),
                principal: words[1].to_owned(),
                host: host::in_force(words.get(2).unwrap_or(&"*")),
                operation: Operation::Read,
                permission: if rule.starts_with('+') { Permission::Allow } else { Permission::Deny },
            }
        };
        let acls = AclTable::default().changed(&[], &Vec::from_iter(rules.split(", ").map(acl)));
        let (principal, operation, kind) = (&Principal::default(), Operation::Read, ResourceKind::Topic);
        let readers = |name| {
            Audience::of(&config, &acls, &AccessRequest { principal, host: "", operation, kind, name })
        };
        readers("copy").outsider_to(&readers("source")).map(str::to_owned)
    }

    #[test]
    fn whoever_may_read_only_the_copy_is_an_outsider() {
        for (rules, expected) in [
            ("+source User:a", None),
            ("+copy User:a", Some("User:a")),
            ("+copy User:root", None),
            ("+* User:a, +copy User:b", Some("User:b")),
            ("+* User:a, +source User:b", None),
            ("+copy User:a, +source User:*", None),
            ("+copy User:*, +source User:a", Some("User:*")),
            ("+copy User:a, -copy User:a", None),
            ("+* User:*, -source User:a", Some("User:a")),
            ("+* User:*, -* User:a", None),
            ("+* User:a, -source User:b", None),
            ("+* User:a, -source Group:g", Some("Group:g")),
            ("+* Group:g, -source User:a", Some("User:a")),
            ("+* Group:g", None),
            ("+copy User:a, +source User:a 10.0.0.1", Some("User:a")),
            ("+copy User:a 10.0.0.1, +source User:a 10.0.0.0/8", None),
            ("+* User:a 10.0.0.0/8, -source User:* 10.0.0.1", Some("User:a")),
            ("+* User:a 10.0.0.0/8, -source User:* ::1", None),
        ] {
            assert_eq!(outsider(("helix.authorizer.mode", "enforce"), rules).as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn everyone_may_read_where_the_configuration_says_so() {
        let open = ("allow.everyone.if.no.acl.found", "true");
        assert_eq!(outsider(open, "+source User:a").as_deref(), Some("User:*"));
        assert_eq!(outsider(open, "+copy User:a"), None);
        assert_eq!(outsider(("helix.authorizer.mode", "report"), "+copy User:a"), None);
    }
}
