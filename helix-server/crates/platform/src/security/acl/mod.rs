//! ACLs: who may do what, by Kafka's rules.

pub mod audience;
pub mod authorizer;
pub mod host;
mod table;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::table::AclTable;
pub(crate) use self::table::Verdict;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_shows_the_command_that_allows_it() {
        let request = AccessRequest {
            principal: &Principal::user("alice"),
            host: "10.0.0.1",
            operation: Operation::Write,
            kind: ResourceKind::Topic,
            name: "orders",
        };
        assert_eq!(
            request.to_string(),
            "--add --allow-principal 'User:alice' --operation Write --topic 'orders'"
        );
    }
}
