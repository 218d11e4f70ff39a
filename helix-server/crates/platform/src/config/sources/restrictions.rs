//! Finds the settings that a node in the container image must not ignore, because they restrict access. Pure.

use std::net::IpAddr;

use super::given::{Given, Source};
use crate::config::access::ineffective::{self, Access};
use crate::config::access::listeners::SecurityProtocol;
use crate::config::properties::{self, BrokerConfig};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// The beginnings of the properties that can restrict access, each with the value that restricts least. The
/// first that fits counts.
const PROPERTIES: [(&str, Option<&str>); 17] = [
    ("allow.everyone.if.no.acl.found", Some("true")),
    ("authorizer.", None),
    ("connection.failed.authentication.delay.ms", Some("0")),
    ("connections.max.reauth.ms", Some("0")),
    ("delete.topic.enable", Some("true")),
    ("helix.authorizer.mode", Some("report")),
    ("helix.console.changes", Some("true")),
    ("helix.console.open", Some("true")),
    ("helix.console.", None),
    ("helix.http.ssl.", None),
    ("helix.peer.security", Some("plain")),
    ("helix.peer.ssl.", None),
    ("helix.registry.listen", None),
    ("helix.users.", None),
    ("max.connection.creation.rate", None),
    ("max.connections", None),
    ("super.users", None),
];

/// Those of the `ignored` settings without which a node with the settings `in_force` may be more open.
pub(super) fn among<'a>(ignored: &'a [Given], in_force: &[Given]) -> Vec<&'a Given> {
    let settings = Settings { ignored, in_force };
    ignored.iter().filter(|it| !settings.is_replaced(it) && settings.restricts(it)).collect()
}

/// The setting that secures a listener although `listeners` is not set, so that the node's listener is open.
pub(super) fn without_listeners(in_force: &[Given]) -> Option<&Given> {
    let settings = Settings { ignored: &[], in_force };
    let unused = [PROTOCOL_MAP, ADVERTISED].into_iter().filter_map(|name| last(in_force, name));
    unused.filter(|_| last(in_force, LISTENERS).is_none()).find(|it| settings.restricts(it))
}

struct Settings<'a> {
    ignored: &'a [Given],
    in_force: &'a [Given],
}

impl Settings<'_> {
    /// Whether the setting would change nothing if it counted.
    fn is_replaced(&self, setting: &Given) -> bool {
        match last(self.in_force, &setting.name) {
            Some(own) => own.source >= setting.source || own.value == setting.value,
            None => properties::find(&setting.name)
                .and_then(|property| property.value(&BrokerConfig::default()))
                .is_some_and(|default| default.eq_ignore_ascii_case(&setting.value)),
        }
    }

    fn restricts(&self, setting: &Given) -> bool {
        let (name, value) = (setting.name.as_str(), setting.value.as_str());
        match name {
            LISTENERS => {
                entries(value, "://").any(|it| self.is_secured(it.0)) || self.binds_fewer_addresses(setting)
            }
            ADVERTISED => {
                self.meant(LISTENERS).is_none() && entries(value, "://").any(|it| self.is_secured(it.0))
            }
            "inter.broker.listener.name" => self.is_secured(value) && self.has_open_peers(),
            PROTOCOL_MAP => entries(value, ":").any(|(listener, protocol)| {
                !protocol.eq_ignore_ascii_case(SecurityProtocol::Plaintext.name())
                    && self.has_listener(listener)
            }),
            _ if value.is_empty() || ineffective::is_of_java_brokers(name) => false,
            _ if matches!(ineffective::of(name, value), Some(Access::Restricted(_))) => true,
            _ => PROPERTIES
                .iter()
                .find(|(start, _)| name.starts_with(start))
                .is_some_and(|(_, open)| open.is_none_or(|open| !open.eq_ignore_ascii_case(value))),
        }
    }

    /// The value that would be in force if nothing were ignored.
    fn meant(&self, name: &str) -> Option<&str> {
        let both = [last(self.ignored, name), last(self.in_force, name)];
        both.into_iter().flatten().max_by_key(|it| it.source).map(|it| it.value.as_str())
    }

    /// Whether the node would have a listener of this name. Many maps also name others.
    fn has_listener(&self, name: &str) -> bool {
        let listeners = self.meant(LISTENERS).or_else(|| self.meant(ADVERTISED)).unwrap_or("PLAINTEXT://");
        entries(listeners, "://").any(|it| it.0.eq_ignore_ascii_case(name))
            || (self.has_open_peers() && self.is_controller(name))
    }

    fn is_secured(&self, listener: &str) -> bool {
        let mut map = entries(self.meant(PROTOCOL_MAP).unwrap_or_default(), ":");
        let protocol = map.find(|it| it.0.eq_ignore_ascii_case(listener)).map_or(listener, |it| it.1);
        SecurityProtocol::named(protocol).is_some_and(|it| it != SecurityProtocol::Plaintext)
    }

    fn has_open_peers(&self) -> bool {
        let peers = self.meant("peers").or_else(|| self.meant("controller.quorum.voters"));
        peers.is_some_and(|it| it.contains(','))
            && self.meant("helix.peer.security").is_none_or(|it| it.eq_ignore_ascii_case("plain"))
    }

    fn is_controller(&self, listener: &str) -> bool {
        let mut names = self.meant("controller.listener.names").unwrap_or_default().split(',');
        names.any(|it| it.trim().eq_ignore_ascii_case(listener))
    }

    /// Whether the node listens on an address on which none of these listeners for clients would.
    fn binds_fewer_addresses(&self, listeners: &Given) -> bool {
        let of_clients = |listeners| {
            entries(listeners, "://").filter(|(name, _)| !self.is_controller(name)).map(|it| host(it.1))
        };
        let bound = match (last(self.in_force, "listen"), last(self.in_force, LISTENERS)) {
            (Some(listen), _) if listen.source >= listeners.source => Vec::new(),
            (Some(listen), own) if own.is_none() || listen.source > Source::Image => {
                vec![host(&listen.value)]
            }
            (_, own) => own.into_iter().flat_map(|it| of_clients(&it.value)).collect(),
        };
        let allowed = Vec::from_iter(of_clients(&listeners.value));
        !allowed.is_empty() && !allowed.contains(&None) && bound.iter().any(|it| !allowed.contains(it))
    }
}

/// The value with the highest precedence, unless it is empty.
fn last<'a>(all: &'a [Given], name: &str) -> Option<&'a Given> {
    all.iter()
        .filter(|it| it.name == name)
        .max_by_key(|it| it.source)
        .filter(|it| !it.value.trim().is_empty())
}

/// The names in a list, each with what follows it.
fn entries<'a>(list: &'a str, separator: &'static str) -> impl Iterator<Item = (&'a str, &'a str)> {
    list.split(',')
        .filter_map(move |it| it.split_once(separator))
        .map(|(name, rest)| (name.trim(), rest.trim()))
}

/// The host of `HOST:PORT`; `None` for all addresses.
fn host(address: &str) -> Option<&str> {
    let host = address.rsplit_once(':').map_or(address, |it| it.0).trim_matches(['[', ']']);
    let is_any = host.is_empty() || host.parse::<IpAddr>().is_ok_and(|it| it.is_unspecified());
    (!is_any).then_some(if host == "localhost" { "127.0.0.1" } else { host })
}
