//! Properties of a secured Kafka that Helix has no use for: those of Java, and of the brokers' logins to each
//! other. They are accepted where ignoring them opens nothing.

use super::ineffective::{self, Access};
use super::jaas::Jaas;
use super::listeners::ListenerConfig;
use crate::config::{ConfigError, Given, Note};

/// Login modules that check nothing but what Helix checks too.
const MODULES: [&str; 3] = ["ScramLoginModule", "PlainLoginModule", "OAuthBearerLoginModule"];

pub(crate) const OPEN_PEERS: &str = "Helix's nodes connect to each other on --peer-listen, which is open to everyone who \
     reaches it: set helix.peer.security=tls, with the certificates that it needs";

/// What the node protects.
pub(crate) struct Protection<'a> {
    pub(crate) listeners: &'a [ListenerConfig],
    /// The names of Kafka's controller listeners.
    pub(crate) controllers: &'a [&'a str],
    /// Whether there are other nodes, and no TLS between them.
    pub(crate) has_open_peers: bool,
}

impl Protection<'_> {
    /// What to say about a property that no listener has used. `None` if it is not one of these.
    pub(crate) fn judge(&self, given: &Given) -> Option<Result<Note, ConfigError>> {
        let Some(Access::Restricted(ineffective::UNUSED)) = ineffective::of(&given.name, &given.value) else {
            return None;
        };
        let refused = |reason: &str| {
            Err(ConfigError::Refused { place: given.place.clone(), reason: reason.to_owned() })
        };
        let ignored = |why: &str| Ok(Note::info(format!("{}: it has no effect: {why}", given.place)));
        let listener = given.name.strip_prefix("listener.name.").and_then(|rest| rest.split('.').next());
        let is_named = |name: &str| listener.is_some_and(|listener| listener.eq_ignore_ascii_case(name));
        let is_secured = |one: &ListenerConfig| one.protocol.has_login() || one.protocol.has_tls();
        let secured: Vec<_> = self.listeners.iter().filter(|one| is_secured(one)).collect();
        let is_peer_protocol = given.name == "security.inter.broker.protocol";
        if secured.is_empty() && !(is_peer_protocol && self.has_open_peers) {
            return None;
        }
        if given.name.ends_with("sasl.jaas.config")
            && let Err(error) = Jaas::check_unused(given)
        {
            return Some(Err(error));
        }
        if is_peer_protocol || self.controllers.iter().any(|name| is_named(name)) {
            let why = "helix.peer.security protects the connections between nodes";
            return Some(if self.has_open_peers { refused(OPEN_PEERS) } else { ignored(why) });
        }
        let mut meant = secured.into_iter().filter(|one| listener.is_none() || is_named(&one.name));
        if given.name.ends_with("sasl.jaas.config") {
            return meant.any(|one| one.protocol.has_login()).then(|| jaas(given));
        }
        let is_harmless = meant.next().is_some() && ineffective::is_of_java_brokers(&given.name);
        is_harmless.then(|| ignored("only Kafka's brokers need it"))
    }
}

pub(super) fn check_module(given: &Given, jaas: &Jaas) -> Result<(), ConfigError> {
    if MODULES.contains(&jaas.module.as_str()) {
        return Ok(());
    }
    let reason = format!("Helix runs no login modules, and has the rules of {} only", MODULES.join(", "));
    Err(ConfigError::Refused { place: given.place.clone(), reason })
}

fn jaas(given: &Given) -> Result<Note, ConfigError> {
    let jaas = Jaas::of(given)?;
    check_module(given, &jaas)?;
    Ok(match !jaas.users().is_empty() {
        true => Note::warning(format!(
            "{}: its users can't log in: as in Kafka, they count only in \
             listener.name.NAME.plain.sasl.jaas.config, for a listener with the mechanism PLAIN",
            given.place
        )),
        false => Note::info(format!(
            "{}: it has no effect: sasl.enabled.mechanisms chooses the logins",
            given.place
        )),
    })
}
