//! The types of the properties about rights, and about the trust between nodes.

use std::ops::RangeInclusive;

use crate::config::value::kind::ConfigKind;
use crate::config::value::{Value, read_word};
use crate::security::principal::Principal;

/// Whether there is an authorizer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AuthorizerClass {
    /// None: every client may do anything.
    #[default]
    None,
    /// Kafka's rules.
    Standard,
}

impl AuthorizerClass {
    const NAME: &'static str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

    /// Whether clients need rights.
    #[must_use]
    pub fn is_on(self) -> bool {
        self == Self::Standard
    }
}

impl Value for AuthorizerClass {
    const TYPE: &'static str =
        "empty, or `StandardAuthorizer` with or without `org.apache.kafka.metadata.authorizer.`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        // The second is the one of clusters with ZooKeeper, which has the same rules.
        let words = [
            (Self::NAME, Self::Standard),
            ("kafka.security.authorizer.AclAuthorizer", Self::Standard),
            ("StandardAuthorizer", Self::Standard),
            ("", Self::None),
        ];
        read_word(text.trim(), &words)
            .map_err(|_| format!("Helix has only Kafka's own rules: write {}, or leave it empty", Self::NAME))
    }

    fn show(&self) -> String {
        match self {
            Self::None => String::new(),
            Self::Standard => Self::NAME.to_owned(),
        }
    }
}

/// What happens to a request without the right for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AuthorizerMode {
    /// It is denied.
    #[default]
    Enforce,
    /// It is allowed and logged.
    Report,
}

impl Value for AuthorizerMode {
    const TYPE: &'static str = "`enforce` or `report`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, &[("enforce", Self::Enforce), ("report", Self::Report)])
    }

    fn show(&self) -> String {
        match self {
            Self::Enforce => "enforce".to_owned(),
            Self::Report => "report".to_owned(),
        }
    }
}

/// Users who may do anything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SuperUsers(Vec<Principal>);

impl SuperUsers {
    /// Whether a user is among them.
    #[must_use]
    pub fn contains(&self, user: &Principal) -> bool {
        user.spellings().any(|spelled| self.0.iter().any(|known| known.as_str() == spelled))
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(Principal::name)
    }

    /// Whether there are none.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Value for SuperUsers {
    const TYPE: &'static str = "`User:NAME;User:NAME`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let names = text.split(';').map(str::trim).filter(|name| !name.is_empty());
        let user = |name: &str| match name.strip_prefix("User:") {
            Some(name) if !name.is_empty() => Ok(Principal::user(name)),
            _ => Err(format!("{name:?} is not a user: write User:NAME, and a semicolon between two")),
        };
        names.map(user).collect::<Result<_, _>>().map(Self)
    }

    fn show(&self) -> String {
        self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(";")
    }
}

/// How nodes talk to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PeerSecurity {
    /// Without encryption.
    #[default]
    Plain,
    /// With TLS where the other node can, for the time in which a cluster is changed over.
    Both,
    /// With TLS alone.
    Tls,
}

impl Value for PeerSecurity {
    const TYPE: &'static str = "`plain`, `both` or `tls`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, &[("plain", Self::Plain), ("both", Self::Both), ("tls", Self::Tls)])
    }

    fn show(&self) -> String {
        match self {
            Self::Plain => "plain".to_owned(),
            Self::Both => "both".to_owned(),
            Self::Tls => "tls".to_owned(),
        }
    }
}
