//! Tells whether the operator has named a value, or whether it is only in force because a line is missing.
//! Pure.
//!
//! A missing line may uncover another one, such as `log.retention.hours=168` of Kafka's sample file. So a
//! node registers which lines were overridden, and those name nothing at its next start.

use std::collections::BTreeMap;

use crate::config::access::listeners::ListenerConfig;
use crate::config::settings::ServerConfig;
use crate::config::shared::RETENTION;
use crate::config::sources::given::{Given, Source};

pub(super) const AUTHORIZER: &str = "authorizer.class.name";
pub(super) const AUTHORIZER_MODE: &str = "helix.authorizer.mode";
pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
pub(super) const LISTENERS: &str = "listeners";
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub(crate) const PEER_SECURITY: &str = "helix.peer.security";
pub(super) const PER_ADDRESS: &str = "max.connections.per.ip";
pub(super) const OF_ADDRESSES: &str = "max.connections.per.ip.overrides";
pub(super) const HTTP_KEYSTORE: &str = "helix.http.ssl.keystore.location";
pub(super) const CONSOLE: &str = "helix.console.enable";
pub(super) const SIGN_ON_CLIENT: &str = "helix.console.oidc.client.id";
pub(super) const ALLOWED_GROUPS: &str = "helix.console.oidc.allowed.groups";
pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(super) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
const INLINE_TRUSTSTORE: &str = "ssl.truststore.certificates";
/// Each listener may have its own line for these.
const OF_LISTENERS: [&str; 3] = [CLIENT_AUTH, MAPPING_RULES, TRUSTSTORE];

/// The properties whose default may delete what another value has kept. The defaults of
/// `log.retention.bytes`, the local retention and the maximum compaction lag have no limit, so their absence
/// deletes nothing.
pub(crate) const KEEPING: [&str; 11] = [
    RETENTION,
    "log.cleanup.policy",
    "log.cleaner.enable",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.roll.ms",
    "log.segment.bytes",
    "offsets.retention.minutes",
    "producer.id.expiration.ms",
    "transactional.id.expiration.ms",
];
const GUARDING: [&str; 12] = [
    AUTHORIZER,
    AUTHORIZER_MODE,
    ALLOW_EVERYONE,
    LISTENERS,
    PROTOCOL_MAP,
    PEER_SECURITY,
    PER_ADDRESS,
    OF_ADDRESSES,
    HTTP_KEYSTORE,
    CONSOLE,
    SIGN_ON_CLIENT,
    ALLOWED_GROUPS,
];
/// An empty value of these ends a guard by name. Other empty values set nothing.
const ENDED_BY_EMPTY: [&str; 5] = [AUTHORIZER, OF_ADDRESSES, HTTP_KEYSTORE, SIGN_ON_CLIENT, ALLOWED_GROUPS];
/// A property, and a name that counts if it is not set. In descending order of precedence.
const FALLBACKS: [(&str, &str); 3] = [
    (RETENTION, "log.retention.minutes"),
    (RETENTION, "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
];

/// Among the registered values: the overridden lines. Releases up to 0.4.0 don't register it.
const OVERRIDDEN: &str = "overridden lines";
/// Among the registered values: those of [`CLOSING`] that the node had.
const CLOSED_BY: &str = "closed by";
/// Values that close a node, and are not among the guards that all nodes must share.
const CLOSING: [(&str, &str); 3] = [(PEER_SECURITY, "tls"), (PER_ADDRESS, "0"), (CONSOLE, "false")];

/// What a node registers besides the values that new nodes inherit.
pub(super) type Registered = BTreeMap<String, String>;

/// Picks the lines whose absence matters.
pub(crate) fn watched(given: &[Given]) -> Vec<Given> {
    let is_watched = |name: &str| {
        KEEPING.contains(&name)
            || GUARDING.contains(&name)
            || FALLBACKS.iter().any(|(_, fallback)| *fallback == name)
            || OF_LISTENERS
                .iter()
                .chain([&INLINE_TRUSTSTORE])
                .any(|end| name.to_ascii_lowercase().ends_with(end))
    };
    let counts = |line: &&Given| {
        is_watched(&line.name) && (ENDED_BY_EMPTY.contains(&&*line.name) || !line.value.trim().is_empty())
    };
    given.iter().filter(counts).cloned().collect()
}

/// The lines for one property, in descending order of precedence.
pub(super) struct Lines<'a> {
    /// The name that overrides all others.
    pub(super) name: String,
    lines: Vec<&'a Given>,
}

impl<'a> Lines<'a> {
    pub(super) fn of(config: &'a ServerConfig, name: &str) -> Self {
        let fallbacks = FALLBACKS.iter().filter(|(of, _)| *of == name).map(|(_, fallback)| *fallback);
        Self::named(config, name.to_owned(), &Vec::from_iter(fallbacks))
    }

    pub(super) fn of_listener(config: &'a ServerConfig, listener: &ListenerConfig, property: &str) -> Self {
        let own = |property| format!("listener.name.{}.{property}", listener.name.to_ascii_lowercase());
        match property {
            TRUSTSTORE => {
                Self::named(config, own(property), &[&own(INLINE_TRUSTSTORE), property, INLINE_TRUSTSTORE])
            }
            _ => Self::named(config, own(property), &[property]),
        }
    }

    fn named(config: &'a ServerConfig, name: String, fallbacks: &[&str]) -> Self {
        let mut lines = Vec::new();
        for spelling in [name.as_str()].iter().chain(fallbacks) {
            let all = config.provenance.lines.iter().rev();
            lines.extend(all.filter(|line| line.name.eq_ignore_ascii_case(spelling)));
        }
        Self { name, lines }
    }

    pub(super) fn in_force(&self) -> Option<&'a Given> {
        self.lines.first().copied()
    }

    /// Whether the line in force would give way to another name.
    pub(super) fn is_fallback(&self) -> bool {
        self.in_force().is_some_and(|line| !line.name.eq_ignore_ascii_case(&self.name))
    }

    /// Whether a line is in force that was not overridden at the `earlier` start. If that start didn't
    /// register its lines, any fallback may have been.
    pub(super) fn names_value(&self, earlier: &Registered) -> bool {
        self.in_force().is_some_and(|line| match earlier.get(OVERRIDDEN) {
            Some(overridden) => !overridden.lines().any(|it| it == text(line)),
            None => !self.is_fallback(),
        })
    }

    /// Registers that the first line is not in force either.
    pub(super) fn set_aside(&self, registered: &mut Registered) {
        let lines = self.in_force().map(|line| text(line) + "\n");
        registered.entry(OVERRIDDEN.to_owned()).or_default().extend(lines);
    }

    /// A line is overridden unless it only repeats the one in force.
    fn overridden(&self) -> impl Iterator<Item = String> {
        let in_force = self.in_force().map(text);
        self.lines.iter().map(|line| text(line)).filter(move |line| Some(line) != in_force.as_ref())
    }
}

/// A line without its place, which changes when a file is edited.
pub(super) fn text(line: &Given) -> String {
    let source = match line.source {
        Source::Image | Source::Environment => "variable",
        Source::File => "file",
        Source::Set | Source::Flag => "flag",
    };
    let (name, value) = (&line.name, line.value.trim());
    // Certificates are too long for the metadata.
    match name.to_ascii_lowercase().ends_with(INLINE_TRUSTSTORE) {
        true => format!("{source} {name}={:08x}", crc32c::crc32c(value.as_bytes())),
        false => format!("{source} {name}={}", value.escape_debug()),
    }
}

/// What the next start needs to know of this one's lines.
pub(crate) fn registered(config: &ServerConfig) -> [(String, String); 2] {
    let of_node = KEEPING.into_iter().chain(GUARDING).map(|name| Lines::of(config, name));
    let of_listeners = config
        .listeners
        .iter()
        .flat_map(|it| OF_LISTENERS.map(|property| Lines::of_listener(config, it, property)));
    let mut overridden = String::new();
    for lines in of_node.chain(of_listeners) {
        overridden.extend(lines.overridden().map(|line| line + "\n"));
    }
    let closing = CLOSING.into_iter().filter(|(name, _)| closes(config, name));
    let closing = closing.map(|(name, _)| format!("{name}\n")).collect();
    [(OVERRIDDEN.to_owned(), overridden), (CLOSED_BY.to_owned(), closing)]
}

pub(super) fn has_overridden(registered: &Registered) -> bool {
    registered.get(OVERRIDDEN).is_some_and(|lines| !lines.is_empty())
}

/// Whether one of [`CLOSING`] had its closing value at the `earlier` start, and has lost it.
pub(super) fn has_opened(config: &ServerConfig, name: &str, earlier: &Registered) -> bool {
    earlier.get(CLOSED_BY).is_some_and(|names| names.lines().any(|it| it == name)) && !closes(config, name)
}

/// Whether the `earlier` start has registered which of [`CLOSING`] it had. Releases up to 0.4.0 don't.
pub(super) fn knows_closing(earlier: &Registered) -> bool {
    earlier.contains_key(CLOSED_BY)
}

fn closes(config: &ServerConfig, name: &str) -> bool {
    let value = Lines::of(config, name).in_force().map(|line| line.value.trim().to_ascii_lowercase());
    value.is_some_and(|value| CLOSING.contains(&(name, value.as_str())))
}
