//! The identity of a client.

use std::fmt;
use std::sync::Arc;

/// A user, as Kafka writes it in ACLs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    spelled: Arc<str>,
    /// Another spelling of a certificate's user. Rules with either one apply.
    alias: Option<Arc<str>>,
    /// The groups whose ACLs apply too, as `Group:NAME`. Only the console's single sign-on gives any.
    groups: Option<Arc<[String]>>,
}

pub(super) const GROUP_TYPE: &str = "Group:";
/// The principal of an ACL for the members of any group.
const ANY_GROUP: &str = "Group:*";
/// Separates a name and its groups between nodes. No user or group of the console can have it in its name.
const SEPARATOR: &str = "\0";

impl Principal {
    /// The user of this name.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { spelled: format!("User:{name}").into(), alias: None, groups: None }
    }

    /// The same user, whom rules may also name by this alias.
    #[must_use]
    pub fn with_alias(self, alias: &str) -> Self {
        Self { alias: (alias != self.name()).then(|| Self::user(alias).spelled), ..self }
    }

    /// The same user as a member of these groups.
    pub fn in_groups<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Self {
        let groups: Arc<[String]> = names.into_iter().map(|name| format!("{GROUP_TYPE}{name}")).collect();
        Self { groups: (!groups.is_empty()).then_some(groups), ..self }
    }

    /// The names of its groups.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.spelled_groups().map(|spelled| &spelled[GROUP_TYPE.len()..])
    }

    fn spelled_groups(&self) -> impl Iterator<Item = &str> {
        self.groups.iter().flat_map(|groups| groups.iter().map(String::as_str))
    }

    /// The principals of all ACLs that apply to it.
    pub(super) fn in_acls(&self) -> impl Iterator<Item = &str> {
        self.spellings().chain(self.spelled_groups()).chain(self.groups.as_ref().map(|_| ANY_GROUP))
    }

    /// How a node names a user of its console to another node.
    pub fn to_forwarded(&self) -> String {
        let names = Vec::from_iter([self.name()].into_iter().chain(self.groups()));
        assert!(!names.iter().any(|name| name.contains(SEPARATOR)), "logins refuse such names");
        names.join(SEPARATOR)
    }

    /// The reverse of [`Self::to_forwarded`].
    pub fn of_forwarded(text: &str) -> Self {
        let mut names = text.split(SEPARATOR);
        Self::user(names.next().unwrap_or_default()).in_groups(names)
    }

    /// The user as ACLs write it.
    #[must_use]
    pub(crate) fn as_str(&self) -> &str {
        &self.spelled
    }

    /// The name without its type.
    #[must_use]
    pub fn name(&self) -> &str {
        without_type(&self.spelled)
    }

    /// All ways in which ACLs write this user.
    pub(crate) fn spellings(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&*self.spelled).chain(self.alias.as_deref())
    }

    /// The same without their type.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.spellings().map(without_type)
    }
}

fn without_type(spelled: &str) -> &str {
    spelled.strip_prefix("User:").unwrap_or(spelled)
}

impl Default for Principal {
    /// A client that has neither logged in nor shown a certificate.
    fn default() -> Self {
        Self::user("ANONYMOUS")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.spelled)
    }
}
