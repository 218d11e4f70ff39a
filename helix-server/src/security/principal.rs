//! The identity of a client.

use std::fmt;
use std::sync::Arc;

/// A user, as Kafka writes it in ACLs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    spelled: Arc<str>,
    /// Another spelling of a certificate's user. Rules with either one apply.
    alias: Option<Arc<str>>,
}

impl Principal {
    /// The user of this name.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { spelled: format!("User:{name}").into(), alias: None }
    }

    /// The same user, whom rules may also name by this alias.
    #[must_use]
    pub fn with_alias(self, alias: &str) -> Self {
        Self { alias: (alias != self.name()).then(|| Self::user(alias).spelled), ..self }
    }

    /// The user as ACLs write it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.spelled
    }

    /// The name without its type.
    #[must_use]
    pub fn name(&self) -> &str {
        without_type(&self.spelled)
    }

    /// All ways in which ACLs write this user.
    pub fn spellings(&self) -> impl Iterator<Item = &str> {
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
