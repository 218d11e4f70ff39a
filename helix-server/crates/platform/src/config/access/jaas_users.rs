//! The PLAIN users of `sasl.jaas.config`. Earlier releases ignored them, so their passwords may be long out
//! of date. They count only on a node that founded its cluster with them, or if the operator says so.

use std::collections::BTreeSet;
use std::fmt;

use super::jaas::Jaas;
use super::listeners::ListenerConfig;
use super::security::{ListenerProperties, bad_value};
use crate::config::error::ConfigError;
use crate::config::note::Note;
use crate::config::value::read_word;
use crate::security::login::Mechanism;

pub(super) const ENABLE: &str = "helix.sasl.jaas.users.enable";
/// A file in a data directory that began with such users.
pub const MARK: &str = "jaas-users";
/// Kafka's brokers read the users only from this property, with the prefix of a listener.
const PROPERTY: &str = "plain.sasl.jaas.config";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasUsers(Vec<OfListener>);

#[derive(Clone, PartialEq, Eq)]
struct OfListener {
    listener: String,
    place: String,
    is_opted_in: bool,
    /// Names and passwords.
    users: Vec<(String, String)>,
}

impl fmt::Debug for OfListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} users of {}", self.users.len(), self.listener)
    }
}

impl JaasUsers {
    pub(super) fn read(
        &mut self,
        listener: &ListenerConfig,
        properties: &mut ListenerProperties<'_>,
    ) -> Result<(), ConfigError> {
        let is_enabled = properties.find(ENABLE).map(|given| {
            read_word(given.value.trim(), &[("true", true), ("false", false)])
                .map_err(|expected| bad_value(given, expected))
        });
        let is_enabled = is_enabled.transpose()?;
        let has_plain = listener.protocol.has_login() && listener.mechanisms.contains(&Mechanism::Plain);
        let Some(given) = has_plain.then(|| properties.find_own(PROPERTY)).flatten() else { return Ok(()) };
        let jaas = Jaas::of(given)?;
        super::java_security::check_module(given, &jaas)?;
        let users = if jaas.module == "PlainLoginModule" { jaas.users() } else { Vec::new() };
        if is_enabled != Some(false) && !users.is_empty() {
            let (listener, place) = (listener.name.clone(), given.place.clone());
            self.0.push(OfListener { listener, place, is_opted_in: is_enabled.is_some(), users });
        }
        Ok(())
    }

    /// The names and passwords of one listener's users.
    pub(crate) fn of(&self, listener: &str) -> &[(String, String)] {
        self.0.iter().find(|it| it.listener == listener).map_or(&[], |it| &it.users)
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        names.extend(self.0.iter().flat_map(|it| &it.users).map(|(name, _)| name.clone()));
        names
    }

    /// Whether users count only because the node began with them, which its next start has to know.
    pub fn need_mark(&self) -> bool {
        self.0.iter().any(|it| !it.is_opted_in)
    }

    pub(crate) fn is_opted_in(&self, listener: &str) -> bool {
        self.0.iter().any(|it| it.listener == listener && it.is_opted_in)
    }

    /// Drops the users whose password is a placeholder, with which anyone who has seen the file could log in.
    pub(crate) fn drop_placeholders(&mut self) -> Vec<Note> {
        let is_placeholder = |password: &str| password.split_once("${").is_some_and(|it| it.1.contains('}'));
        let mut notes = Vec::new();
        for OfListener { place, users, .. } in &mut self.0 {
            notes.extend(users.extract_if(.., |(_, password)| is_placeholder(password)).map(|(name, _)| {
                Note::warning(format!(
                    "{place}: {name:?} can't log in, because Helix replaces no placeholder in a password: \
                     write the password itself, or use helix.users.file"
                ))
            }));
        }
        notes
    }

    /// Drops the users that need an opt-in, and returns a warning for each listener that had some.
    pub(crate) fn drop_dormant(&mut self) -> Vec<Note> {
        let warning = |dormant: OfListener| {
            Note::warning(format!(
                "{}: its users can't log in, because this node or its cluster may have run without them. If their \
                 passwords are still meant to work, set {ENABLE}=true",
                dormant.place
            ))
        };
        self.0.extract_if(.., |it| !it.is_opted_in).map(warning).collect()
    }
}
