//! ACLs: who may do what, by Kafka's rules.

pub mod audience;
pub mod authorizer;
pub mod host;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::principal::Principal;

/// Stands for any resource of a kind.
const ANY: &str = "*";
/// The principal of an ACL for every user.
pub(super) const ANY_USER: &str = "User:*";
/// The only resource of the kind [`ResourceKind::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";

/// The longest name in a command that grants a right.
const MAX_GRANTED_BYTES: usize = 1024;

/// An enumeration with Kafka's numbers, and the words of its command line.
macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[$item_doc:meta])* $item:ident = $code:literal, $word:literal;)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$item_doc])* $item,)+ }

        impl $name {
            /// Kafka's number.
            #[must_use]
            pub const fn code(self) -> i8 {
                match self { $(Self::$item => $code,)+ }
            }

            /// The value with that number.
            #[must_use]
            pub const fn of_code(code: i8) -> Option<Self> {
                match code { $($code => Some(Self::$item),)+ _ => None }
            }

            /// The word for it on the command line of Kafka's tools.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self { $(Self::$item => $word,)+ }
            }
        }
    };
}

numbered! {
    /// A kind of resource.
    ResourceKind {
        /// A topic.
        Topic = 2, "--topic";
        /// A consumer group.
        Group = 3, "--group";
        /// The cluster itself.
        Cluster = 4, "--cluster";
        /// A transactional id.
        TransactionalId = 5, "--transactional-id";
        /// A delegation token.
        DelegationToken = 6, "--delegation-token";
        /// A user.
        User = 7, "--user-principal";
    }
}

numbered! {
    /// What a client does with a resource.
    Operation {
        /// All of the others.
        All = 2, "All";
        /// Read.
        Read = 3, "Read";
        /// Write.
        Write = 4, "Write";
        /// Create.
        Create = 5, "Create";
        /// Delete.
        Delete = 6, "Delete";
        /// Alter.
        Alter = 7, "Alter";
        /// Describe.
        Describe = 8, "Describe";
        /// What Kafka's brokers do with each other.
        ClusterAction = 9, "ClusterAction";
        /// Read configurations.
        DescribeConfigs = 10, "DescribeConfigs";
        /// Change configurations.
        AlterConfigs = 11, "AlterConfigs";
        /// Write idempotently.
        IdempotentWrite = 12, "IdempotentWrite";
        /// Create delegation tokens.
        CreateTokens = 13, "CreateTokens";
        /// Describe delegation tokens.
        DescribeTokens = 14, "DescribeTokens";
        /// Take part in a distributed transaction.
        TwoPhaseCommit = 15, "TwoPhaseCommit";
    }
}

numbered! {
    /// How an ACL names its resources.
    PatternKind {
        /// By the name itself; `*` names all.
        Literal = 3, "literal";
        /// By the beginning of the name.
        Prefixed = 4, "prefixed";
    }
}

numbered! {
    /// Whether an ACL allows or denies.
    Permission {
        /// It denies, whatever others allow.
        Deny = 2, "--deny-principal";
        /// It allows.
        Allow = 3, "--allow-principal";
    }
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// The kind of resource.
    pub kind: ResourceKind,
    /// How `name` is meant.
    pub pattern: PatternKind,
    /// The name of the resource, or its beginning.
    pub name: String,
    /// The user, as `User:NAME`, or `User:*`; or a group of the single sign-on, as `Group:NAME`.
    pub principal: String,
    /// The address of the client, or `*`.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether the rule allows or denies.
    pub permission: Permission,
}

impl Acl {
    /// With effect, if it has a range of hosts.
    pub fn in_force(self) -> Self {
        Self { host: host::in_force(&self.host), ..self }
    }

    fn is_about(&self, request: &AccessRequest<'_>) -> bool {
        (self.principal == ANY_USER || request.principal.in_acls().any(|user| user == self.principal))
            && host::matches(&self.host, request.host)
            && self.covers(request.operation)
    }

    /// Whether the rule covers an operation. Allowing some operations allows to describe the resource, too.
    pub(super) fn covers(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let allows = self.permission == Permission::Allow;
        self.operation == operation
            || self.operation == All
            || allows && operation == Describe && matches!(self.operation, Read | Write | Delete | Alter)
            || allows && operation == DescribeConfigs && self.operation == AlterConfigs
    }
}

/// What a client wants to do.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// The client.
    pub principal: &'a Principal,
    /// Its address.
    pub host: &'a str,
    /// The operation.
    pub operation: Operation,
    /// The kind of resource.
    pub kind: ResourceKind,
    /// The name of the resource.
    pub name: &'a str,
}

impl AccessRequest<'_> {
    /// Why no command can allow this request and nothing else. Clients choose the names of groups, and
    /// sometimes their own.
    #[must_use]
    pub(crate) fn why_not_grantable(&self) -> Option<&'static str> {
        let names = [self.principal.name(), self.name];
        // Kafka's tool removes the blanks around names.
        if names.iter().any(|name| name.trim() == ANY) {
            Some("an ACL for the name * applies to all names")
        } else if self.name.is_empty() {
            Some("an ACL can't have an empty name")
        } else if names.iter().any(|name| name.len() > MAX_GRANTED_BYTES) {
            Some("a name is too long")
        } else if names.iter().any(|name| name.contains(char::is_control)) {
            Some("a name has control characters")
        } else {
            None
        }
    }
}

impl fmt::Display for AccessRequest<'_> {
    /// Writes the arguments of `kafka-acls` that allow it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let principal = quoted(self.principal.as_str());
        write!(f, "--add --allow-principal {principal} --operation {} ", self.operation.word())?;
        match self.kind {
            ResourceKind::Cluster => f.write_str(self.kind.word()),
            // As an argument of its own, this name would be a flag.
            _ if self.name.starts_with('-') => write!(f, "{}={}", self.kind.word(), quoted(self.name)),
            _ => write!(f, "{} {}", self.kind.word(), quoted(self.name)),
        }
    }
}

/// Quotes a text for a shell. Clients choose the names of groups.
fn quoted(text: &str) -> String {
    let shortened = text.chars().take(MAX_GRANTED_BYTES + "User:".len());
    let printable: String = shortened.map(|one| if one.is_control() { '?' } else { one }).collect();
    format!("'{}'", printable.replace('\'', r"'\''"))
}

/// What the ACLs say about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// One allows it, and none denies it.
    Allowed,
    /// One denies it, or there are some for the resource and none allows it.
    Denied,
    /// There is none for the resource.
    NoAcl,
}

/// ACLs by name of their resource. Each list is sorted by principal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OfKind {
    literal: HashMap<String, Vec<Acl>>,
    prefixed: HashMap<String, Vec<Acl>>,
    /// The lengths that prefixes have, in bytes, with the number of prefixes.
    prefix_bytes: BTreeMap<usize, usize>,
}

impl OfKind {
    /// All ACLs for a resource. Looks up one name and one prefix of each length, however many ACLs there are.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Vec<Acl>> {
        let literal = [name, ANY].into_iter().filter_map(|name| self.literal.get(name));
        let lengths = self.prefix_bytes.range(..=name.len()).map(|(bytes, _)| *bytes);
        let prefixed = lengths.filter_map(|bytes| self.prefixed.get(name.get(..bytes)?));
        literal.chain(prefixed)
    }

    fn insert(&mut self, acl: &Acl) {
        let by_name = match acl.pattern {
            PatternKind::Literal => &mut self.literal,
            PatternKind::Prefixed => &mut self.prefixed,
        };
        let named = by_name.entry(acl.name.clone()).or_default();
        if named.is_empty() && acl.pattern == PatternKind::Prefixed {
            *self.prefix_bytes.entry(acl.name.len()).or_default() += 1;
        }
        named.push(acl.clone());
    }
}

/// The ACLs of a sorted list that name this user, or all users. A resource such as `*` may have thousands of
/// others.
fn of_user<'a>(sorted: &'a [Acl], user: &'a Principal) -> impl Iterator<Item = &'a Acl> {
    user.in_acls().chain([ANY_USER]).flat_map(|user| {
        let first = sorted.partition_point(|acl| acl.principal.as_str() < user);
        sorted[first..].iter().take_while(move |acl| acl.principal == user)
    })
}

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeSet<Acl>", into = "BTreeSet<Acl>")]
pub struct AclTable {
    all: BTreeSet<Acl>,
    by_kind: BTreeMap<ResourceKind, OfKind>,
}

impl From<BTreeSet<Acl>> for AclTable {
    fn from(all: BTreeSet<Acl>) -> Self {
        let mut by_kind: BTreeMap<ResourceKind, OfKind> = BTreeMap::new();
        all.iter().for_each(|acl| by_kind.entry(acl.kind).or_default().insert(acl));
        Self { all, by_kind }
    }
}

impl From<AclTable> for BTreeSet<Acl> {
    fn from(table: AclTable) -> Self {
        table.all
    }
}

impl AclTable {
    /// All ACLs, in the order of their resources.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.all.iter()
    }

    /// These ACLs without `removed` and with `added`.
    #[must_use]
    pub fn changed(&self, removed: &[Acl], added: &[Acl]) -> Self {
        let mut all = self.all.clone();
        for acl in removed {
            all.remove(acl);
        }
        all.extend(added.iter().cloned());
        all.into()
    }

    /// The ACLs for a resource, whatever their user and operation.
    pub(super) fn of_resource<'a>(
        &'a self,
        kind: ResourceKind,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        self.by_kind.get(&kind).into_iter().flat_map(|of_kind| of_kind.matching(name)).flatten()
    }

    /// What the ACLs say about a request.
    #[must_use]
    pub(crate) fn judge(&self, request: &AccessRequest<'_>) -> Verdict {
        let Some(of_kind) = self.by_kind.get(&request.kind) else { return Verdict::NoAcl };
        let mut verdict = Verdict::NoAcl;
        for acls in of_kind.matching(request.name) {
            if verdict == Verdict::NoAcl {
                verdict = Verdict::Denied;
            }
            for acl in of_user(acls, request.principal).filter(|acl| acl.is_about(request)) {
                match acl.permission {
                    Permission::Deny => return Verdict::Denied,
                    Permission::Allow => verdict = Verdict::Allowed,
                }
            }
        }
        verdict
    }

    /// Whether the client may do this with any resource of the kind. The name in the request does not count.
    #[must_use]
    pub(crate) fn allows_any(&self, request: &AccessRequest<'_>) -> bool {
        let allowing = self.all.iter().filter(|acl| {
            acl.kind == request.kind && acl.permission == Permission::Allow && acl.is_about(request)
        });
        let mut allowing = allowing.peekable();
        if allowing.peek().is_none() {
            return false;
        }
        let denying: Vec<&Acl> = self
            .all
            .iter()
            .filter(|acl| {
                acl.kind == request.kind && acl.permission == Permission::Deny && acl.is_about(request)
            })
            .collect();
        // An ACL counts unless another one denies everything that it allows.
        allowing.any(|acl| {
            !denying.iter().any(|deny| match deny.pattern {
                PatternKind::Literal => {
                    deny.name == ANY || acl.pattern == PatternKind::Literal && deny.name == acl.name
                }
                PatternKind::Prefixed => acl.name != ANY && acl.name.starts_with(&deny.name),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn acl(
        name: &str,
        pattern: PatternKind,
        principal: &str,
        operation: Operation,
        permission: Permission,
    ) -> Acl {
        let (name, principal) = (name.to_owned(), principal.to_owned());
        Acl {
            kind: ResourceKind::Topic,
            pattern,
            name,
            principal,
            host: ANY.to_owned(),
            operation,
            permission,
        }
    }

    fn request<'a>(principal: &'a Principal, operation: Operation, name: &'a str) -> AccessRequest<'a> {
        AccessRequest { principal, host: "10.0.0.1", operation, kind: ResourceKind::Topic, name }
    }

    fn table(acls: &[Acl]) -> AclTable {
        AclTable::default().changed(&[], acls)
    }

    #[test]
    fn denials_win_and_reading_includes_describing() {
        use Operation::{AlterConfigs, Describe, DescribeConfigs, Read, Write};
        use Permission::{Allow, Deny};
        let alice = Principal::user("alice");
        let acls = table(&[
            acl("orders", PatternKind::Literal, "User:alice", Read, Allow),
            acl("ord", PatternKind::Prefixed, "User:*", Write, Allow),
            acl("orders.eu", PatternKind::Literal, "User:alice", Write, Deny),
            acl("orders", PatternKind::Literal, "User:alice", AlterConfigs, Allow),
        ]);
        let judge = |operation, name| acls.judge(&request(&alice, operation, name));
        assert_eq!(judge(Read, "orders"), Verdict::Allowed);
        assert_eq!(judge(Describe, "orders"), Verdict::Allowed);
        assert_eq!(judge(DescribeConfigs, "orders"), Verdict::Allowed);
        assert_eq!(judge(Write, "orders"), Verdict::Allowed, "by its prefix");
        assert_eq!(judge(Write, "orders.eu"), Verdict::Denied);
        assert_eq!(judge(Describe, "orders.eu"), Verdict::Allowed, "denying an operation denies no other");
        assert_eq!(judge(Read, "order"), Verdict::Denied);
        assert_eq!(judge(Read, "invoices"), Verdict::NoAcl);
        let bob = Principal::user("bob");
        assert_eq!(acls.judge(&request(&bob, Read, "orders")), Verdict::Denied);
    }

    #[test]
    fn a_right_for_any_topic_is_found_unless_it_is_denied() {
        use Permission::{Allow, Deny};
        let alice = Principal::user("alice");
        let allows = |acls: &[Acl]| table(acls).allows_any(&request(&alice, Operation::Write, ""));
        let one = acl("a.b", PatternKind::Literal, "User:alice", Operation::Write, Allow);
        assert!(allows(std::slice::from_ref(&one)));
        assert!(!allows(&[one.clone(), acl("a", PatternKind::Prefixed, "User:*", Operation::All, Deny)]));
        assert!(!allows(&[one.clone(), acl("*", PatternKind::Literal, "User:*", Operation::Write, Deny)]));
        assert!(allows(&[one.clone(), acl("a", PatternKind::Literal, "User:*", Operation::Write, Deny)]));
        assert!(!allows(&[Acl { principal: "User:bob".to_owned(), ..one }]));
    }

    #[test]
    fn a_request_shows_the_command_that_allows_it() {
        let alice = Principal::user("alice");
        let shown = request(&alice, Operation::Write, "orders").to_string();
        assert_eq!(shown, "--add --allow-principal 'User:alice' --operation Write --topic 'orders'");
    }

    fn any_acl() -> impl Strategy<Value = Acl> {
        let operation = prop::sample::select(vec![Operation::All, Operation::Read, Operation::Describe]);
        let pattern = prop::sample::select(vec![PatternKind::Literal, PatternKind::Prefixed]);
        let permission = prop::sample::select(vec![Permission::Allow, Permission::Deny]);
        ("[ab]{1,3}|\\*", pattern, "User:(a|b|\\*)", operation, permission).prop_map(
            |(name, pattern, principal, operation, permission)| {
                acl(&name, pattern, &principal, operation, permission)
            },
        )
    }

    proptest! {
        /// The table finds the same ACLs as a look at each of them.
        #[test]
        fn the_index_changes_no_verdict(acls in prop::collection::vec(any_acl(), 0..12), name in "[ab]{1,4}") {
            let alice = Principal::user("a");
            for operation in [Operation::Read, Operation::Describe] {
                let request = request(&alice, operation, &name);
                let matching: Vec<&Acl> = acls.iter().filter(|acl| match acl.pattern {
                    PatternKind::Literal => acl.name == ANY || acl.name == name,
                    PatternKind::Prefixed => name.starts_with(&acl.name),
                }).collect();
                let about = |permission| matching.iter().any(|acl| acl.permission == permission && acl.is_about(&request));
                let expected = match () {
                    () if matching.is_empty() => Verdict::NoAcl,
                    () if about(Permission::Deny) || !about(Permission::Allow) => Verdict::Denied,
                    () => Verdict::Allowed,
                };
                prop_assert_eq!(table(&acls).judge(&request), expected);
            }
        }
    }
}
