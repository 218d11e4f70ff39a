//! Translates Kafka's settings into Helix's: the identity of a broker, its addresses, and the nodes of the
//! cluster.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::restrictions;
use crate::config::access::credentials::Credentials;
use crate::config::access::java_security::{OPEN_PEERS, Protection};
use crate::config::access::listeners::{ListenerConfig, SecurityProtocol};
use crate::config::access::security::ListenerProperties;
use crate::config::log_dirs::primary_dir;
use crate::config::value::address::{HostPort, parse_peers};
use crate::config::value::units::Quantity;
use crate::config::{ConfigError, Given, Note};
use crate::security::login::Mechanism;
use crate::security::tls::principal_rules::PrincipalRules;

/// Kafka's names, and what they become in Helix.
pub(crate) const TRANSLATED: &[(&str, &str)] = &[
    ("advertised.listeners", "the same; that of a single `PLAINTEXT` listener is `--advertise`"),
    ("broker.id", "`--node-id`"),
    ("broker.rack", "`--rack`"),
    ("controller.listener.names", "selects the one of `listeners` that is `--peer-listen`"),
    (
        "controller.quorum.bootstrap.servers",
        "ignored if it names one server; for several, set `controller.quorum.voters`",
    ),
    ("controller.quorum.voters", "`--peers`, if it names several nodes"),
    ("inter.broker.listener.name", "none: nodes connect to each other on `--peer-listen`"),
    ("listener.security.protocol.map", "the same; a secured controller listener needs `helix.peer.security`"),
    (
        "listeners",
        "the same for clients: `--listen` is a single `PLAINTEXT` listener; the controller listener is `--peer-listen`",
    ),
    ("log.dir", "`--data-dir`"),
    ("log.dirs", "`--data-dir`, or [several directories](disks.md)"),
    (
        "log.message.timestamp.difference.max.ms",
        "`log.message.timestamp.before.max.ms` and `log.message.timestamp.after.max.ms`",
    ),
    ("log.roll.hours", "`log.roll.ms`"),
    ("log.roll.jitter.hours", "`log.roll.jitter.ms`"),
    ("node.id", "`--node-id`"),
    ("process.roles", "none: every node is broker and controller"),
];

/// The host of an address without a host.
const ALL_ADDRESSES: &str = "0.0.0.0";
const KAFKA_PORT: u16 = 9092;

/// Kafka's settings under Helix's names.
#[derive(Debug, Default)]
pub(super) struct Translation {
    pub(super) secondary_dirs: Vec<PathBuf>,
    pub(super) credentials: Credentials,
    pub(super) given: Vec<Given>,
    pub(super) notes: Vec<Note>,
    pub(super) problems: Vec<ConfigError>,
    /// Listeners that `--listen` can't describe.
    pub(super) listeners: Vec<ListenerConfig>,
    /// The name of the listener that `--listen` describes, if it has one.
    pub(super) listener_name: Option<String>,
    /// Names of properties that the listeners have used.
    pub(super) used: BTreeSet<String>,
}

pub(super) fn is_translated(name: &str) -> bool {
    TRANSLATED.iter().any(|(known, _)| *known == name)
}

/// Names of listeners ignore case.
fn is_among(listener: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(listener))
}

/// Translates Kafka's settings. `given` is in ascending order of precedence.
pub(super) fn translate(given: &[Given], is_in_image: bool) -> Translation {
    let mut translator = Translator { given, is_in_image, out: Translation::default() };
    translator.identity();
    translator.directories();
    translator.listeners();
    translator.out.credentials.read_node(given, &mut translator.out.used);
    translator.java_security();
    translator.voters();
    translator.roles();
    translator.times();
    translator.out
}

struct Translator<'a> {
    given: &'a [Given],
    /// In the container image, no setting that restricts access is ignored.
    is_in_image: bool,
    out: Translation,
}

/// An entry of `listeners`.
struct Listener<'a> {
    name: &'a str,
    protocol: SecurityProtocol,
    /// `None` for all addresses of the machine.
    host: Option<String>,
    port: u16,
}

impl<'a> Translator<'a> {
    /// The value in force for a name. An empty value counts as not set.
    fn find(&self, name: &str) -> Option<&'a Given> {
        self.given.iter().rfind(|given| given.name == name).filter(|given| !given.value.trim().is_empty())
    }

    fn set(&mut self, from: &Given, name: &str, value: impl Into<String>) {
        self.out.given.push(from.renamed(name, value));
    }

    fn refuse(&mut self, from: &Given, reason: impl Into<String>) {
        self.out.problems.push(ConfigError::Refused { place: from.place.clone(), reason: reason.into() });
    }

    fn note(&mut self, from: &Given, text: &str) {
        self.out.notes.push(Note::warning(format!("{}: {text}", from.place)));
    }

    fn identity(&mut self) {
        let (node, broker) = (self.find("node.id"), self.find("broker.id"));
        if let (Some(node), Some(broker)) = (node, broker)
            && node.value != broker.value
        {
            self.refuse(broker, format!("it must be the same as node.id, which is {}", node.value));
        }
        match node.or(broker) {
            Some(given) if given.value == "-1" => {
                self.note(given, "ids are not generated: this node has id 1 unless --node-id sets another");
            }
            Some(given) => self.set(given, "node-id", &given.value),
            None => {}
        }
        if let Some(rack) = self.find("broker.rack") {
            self.set(rack, "rack", &rack.value);
        }
    }

    fn directories(&mut self) {
        let Some(given) = self.find("log.dirs").or_else(|| self.find("log.dir")) else { return };
        let mut directories = Vec::from_iter(crate::config::log_dirs::entries(&given.value));
        match directories[..] {
            [directory] if !given.value.contains(',') => self.set(given, "data-dir", directory),
            _ if self.find("data-dir").is_some() => self.note(given, "ignored, because --data-dir is set"),
            [] => self.refuse(given, "name at least one directory"),
            _ => {
                let wanted = self.find(primary_dir::METADATA_LOG_DIR).map(|it| it.value.trim());
                let primary = primary_dir::choose(&directories, wanted);
                self.set(given, "data-dir", directories.remove(primary));
                self.out.secondary_dirs = directories.into_iter().map(PathBuf::from).collect();
            }
        }
    }

    fn listeners(&mut self) {
        let Some(given) = self.find("listeners") else {
            if let Some(unused) = restrictions::without_listeners(self.given).filter(|_| self.is_in_image) {
                let reason = "it secures a listener, but the node's listener stays open until `listeners` names \
                              it: set that too, or remove this";
                return self.refuse(unused, reason);
            }
            if let Some(advertised) = self.find("advertised.listeners") {
                self.advertised(advertised, None);
                // As in Kafka.
                if self.find("listen").is_none() {
                    self.set(advertised, "listen", HostPort::new(ALL_ADDRESSES, KAFKA_PORT).to_string());
                }
            }
            return;
        };
        let Some(all) = self.parse(given) else { return };
        let controllers: Vec<&str> = self.controllers();
        let (peers, clients): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|listener| is_among(listener.name, &controllers));
        let is_open = |listener: &Listener<'_>| listener.protocol == SecurityProtocol::Plaintext;
        if !peers.iter().all(is_open) && self.has_open_peers() {
            return self.refuse(given, format!("the controller listener is secured, but {OPEN_PEERS}"));
        }
        if let (Some(listener), Some(_)) = (peers.first(), self.several_voters()) {
            self.set(given, "peer-listen", listener.address(ALL_ADDRESSES));
        }
        match &clients[..] {
            [] => {
                self.refuse(
                    given,
                    "no listener is for clients, and every Helix node serves clients: add one",
                );
            }
            [listener] if is_open(listener) => {
                self.out.listener_name = Some(listener.name.to_owned());
                self.set(given, "listen", listener.address(ALL_ADDRESSES));
                if let Some(advertised) = self.find("advertised.listeners") {
                    self.advertised(advertised, Some(listener.name));
                } else if listener.host.is_none() && self.find("listen").is_none() {
                    // As in Kafka.
                    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
                    self.set(given, "advertise", listener.address(&host));
                }
            }
            open if open.iter().all(is_open) && self.find("listen").is_some() => {}
            all => self.client_listeners(given, all),
        }
    }

    /// Reads several listeners, or one that asks something of its clients.
    fn client_listeners(&mut self, given: &'a Given, all: &[Listener<'a>]) {
        if let Some(flag) = self.find("listen").or_else(|| self.find("advertise")) {
            return self.refuse(flag, format!("{} sets the addresses: remove this", given.place));
        }
        let advertised = match self.find("advertised.listeners") {
            Some(advertised) => match self.parse(advertised) {
                Some(listeners) => listeners,
                None => return,
            },
            None => Vec::new(),
        };
        let mut names = BTreeSet::new();
        for listener in all {
            if !names.insert(listener.name.to_ascii_lowercase()) {
                return self.refuse(given, format!("the listener {} is there twice", listener.name));
            }
            match self.client_listener(given, listener, &advertised) {
                Ok(listener) => self.out.listeners.push(listener),
                Err(problem) => self.out.problems.push(problem),
            }
        }
    }

    fn client_listener(
        &mut self,
        given: &'a Given,
        listener: &Listener<'a>,
        advertised: &[Listener<'_>],
    ) -> Result<ListenerConfig, ConfigError> {
        let advertised = advertised.iter().find(|one| one.name.eq_ignore_ascii_case(listener.name));
        let own_host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
        let told = advertised.unwrap_or(listener);
        let host = told.host.clone().or_else(|| listener.host.clone()).unwrap_or_else(own_host);
        let advertise = HostPort::new(host, told.port);
        if advertise.is_unspecified() {
            let reason = format!(
                "clients can't connect to {advertise}: name an address of {} in advertised.listeners",
                listener.name
            );
            return Err(ConfigError::Refused { place: given.place.clone(), reason });
        }
        let protocol = listener.protocol;
        let mut properties = ListenerProperties::new(self.given, listener.name, &mut self.out.used);
        let tls = if protocol.has_tls() { Some(properties.tls(given)?) } else { None };
        let also_plain = protocol.has_tls() && properties.also_plain()?;
        let principal_rules =
            if protocol.has_tls() { properties.principal_rules()? } else { PrincipalRules::default() };
        let mechanisms =
            if protocol.has_login() { properties.mechanisms(given, protocol.has_tls())? } else { Vec::new() };
        let has_tokens = mechanisms.contains(&Mechanism::OauthBearer);
        let oauth = if has_tokens { Some(properties.oauth(given)?) } else { None };
        let keys_token_file = oauth.as_ref().map_or(Ok(None), |oauth| properties.keys_token_file(oauth))?;
        let reauth_limits_ms = properties.reauth_limits_ms(&mechanisms)?;
        if protocol == SecurityProtocol::SaslSsl {
            self.out.notes.extend(properties.inherited_client_auth());
        }
        let host = listener.host.clone().unwrap_or_else(|| ALL_ADDRESSES.to_owned());
        let listen = HostPort::new(host, listener.port);
        let config = ListenerConfig {
            name: listener.name.to_owned(),
            protocol,
            listen,
            advertise,
            tls,
            mechanisms,
            also_plain,
            principal_rules,
            oauth,
            keys_token_file,
            reauth_limits_ms,
        };
        self.out.credentials.read_listener(&config, &mut properties)?;
        let needs_users = config.mechanisms.iter().any(|mechanism| *mechanism != Mechanism::OauthBearer)
            && self.out.credentials.jaas_users.of(listener.name).is_empty();
        if needs_users && self.find("helix.users.file").is_none() {
            let text = "without helix.users.file, only users that the cluster stores already can log in; \
                        `helix-server user NAME` prints a line of that file";
            self.note(given, text);
        }
        Ok(config)
    }

    /// Whether there are other nodes, and no TLS between them.
    fn has_open_peers(&self) -> bool {
        let peers = self.find("peers").or_else(|| self.several_voters());
        let security = self.find("helix.peer.security").map(|given| given.value.trim());
        peers.is_some_and(|peers| peers.value.contains(','))
            && security.is_none_or(|security| security.eq_ignore_ascii_case("plain"))
    }

    /// Accepts what a secured Kafka needs besides its listeners.
    fn java_security(&mut self) {
        let (controllers, has_open_peers) = (self.controllers(), self.has_open_peers());
        let protection =
            Protection { listeners: &self.out.listeners, controllers: &controllers, has_open_peers };
        let unused = self.given.iter().filter(|given| !self.out.used.contains(&given.name));
        let judged: Vec<_> = unused.filter_map(|given| Some((given, protection.judge(given)?))).collect();
        for (given, verdict) in judged {
            self.out.used.insert(given.name.clone());
            match verdict {
                Ok(note) => self.out.notes.push(note),
                Err(problem) => self.out.problems.push(problem),
            }
        }
        let is_secured = |name: &Given| {
            self.protocol(name.value.trim()).is_ok_and(|protocol| protocol != SecurityProtocol::Plaintext)
        };
        let between_brokers = self.find("inter.broker.listener.name").filter(|name| is_secured(name));
        if let Some(given) = between_brokers.filter(|_| has_open_peers && self.is_in_image) {
            self.refuse(given, format!("it secures replication, but {OPEN_PEERS}; or remove this"));
        } else if let Some(given) = between_brokers.or_else(|| {
            self.find("sasl.mechanism.inter.broker.protocol")
                .filter(|given| self.out.used.contains(&given.name))
        }) && has_open_peers
        {
            self.note(given, OPEN_PEERS);
        }
    }

    /// Translates the address for clients: that of the listener `name`, or else of the first one that is not
    /// a controller's.
    fn advertised(&mut self, given: &'a Given, name: Option<&str>) {
        let Some(all) = self.parse(given) else { return };
        let controllers = self.controllers();
        let is_meant = |listener: &&Listener<'_>| match name {
            Some(name) => listener.name.eq_ignore_ascii_case(name),
            None => !is_among(listener.name, &controllers),
        };
        let meant = all.iter().find(is_meant).map(|listener| (listener.host.is_some(), listener.address("")));
        match meant {
            Some((true, address)) => self.set(given, "advertise", address),
            Some((false, _)) => {
                self.refuse(given, "the address for clients needs a host: write NAME://HOST:PORT");
            }
            None => self.refuse(
                given,
                format!("it has no address for the listener {}", name.unwrap_or("of clients")),
            ),
        }
    }

    fn controllers(&self) -> Vec<&'a str> {
        let names = self.find("controller.listener.names");
        names.map(|given| given.value.split(',').map(str::trim).collect()).unwrap_or_default()
    }

    /// Parses listeners. Refuses all of them if one is invalid.
    fn parse(&mut self, given: &'a Given) -> Option<Vec<Listener<'a>>> {
        let mut listeners = Vec::new();
        for text in given.value.split(',').map(str::trim) {
            match Listener::parse(text, |name| self.protocol(name)) {
                Ok(listener) => listeners.push(listener),
                Err(reason) => {
                    self.refuse(given, reason);
                    return None;
                }
            }
        }
        Some(listeners)
    }

    fn protocol(&self, listener: &str) -> Result<SecurityProtocol, String> {
        let map = self.find("listener.security.protocol.map");
        let mapped = map.and_then(|map| {
            let pairs = map.value.split(',').filter_map(|pair| pair.split_once(':'));
            let mut pairs = pairs.map(|(name, protocol)| (name.trim(), protocol.trim()));
            pairs.find(|(name, _)| name.eq_ignore_ascii_case(listener))
        });
        match mapped {
            Some((_, protocol)) => SecurityProtocol::named(protocol).ok_or_else(|| {
                format!("the listener {listener} uses {protocol}: it must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
            }),
            None if map.is_none() && is_among(listener, &self.controllers()) => Ok(SecurityProtocol::Plaintext),
            None => SecurityProtocol::named(listener)
                .ok_or_else(|| format!("listener.security.protocol.map has no protocol for {listener}")),
        }
    }

    fn several_voters(&self) -> Option<&'a Given> {
        self.find("controller.quorum.voters").filter(|given| given.value.contains(','))
    }

    fn voters(&mut self) {
        if let Some(voters) = self.several_voters() {
            match parse_peers(&voters.value) {
                Ok(_) => self.set(voters, "peers", &voters.value),
                Err(error) => self.refuse(voters, error.to_string()),
            }
        } else if let Some(voters) = self.find("controller.quorum.voters")
            && self.find("peers").is_none()
        {
            self.only_voter(voters);
        } else if let Some(servers) = self.find("controller.quorum.bootstrap.servers")
            && servers.value.contains(',')
            && self.find("peers").is_none()
        {
            self.refuse(
                servers,
                "Helix needs the nodes' ids too: set controller.quorum.voters, or --peers, to ID@HOST:PORT,...",
            );
        }
        if let Some(zookeeper) = self.find("zookeeper.connect")
            && self.several_voters().or_else(|| self.find("peers")).is_none()
        {
            self.note(zookeeper, "Helix needs no ZooKeeper. This node is a cluster of its own; name the nodes of a larger one with --peers");
        }
    }

    /// Checks a single voter, which must be this node.
    fn only_voter(&mut self, voters: &'a Given) {
        let node = ["node-id", "node.id", "broker.id"].into_iter().find_map(|name| self.find(name));
        let voter = voters.value.split('@').next().unwrap_or_default().trim();
        if let Some(node) = node.filter(|node| node.value.trim() != voter) {
            let reason = format!(
                "this is node {}, and every node of Helix votes: list all of them, as ID@HOST:PORT,...",
                node.value.trim()
            );
            self.refuse(voters, reason);
        }
    }

    fn roles(&mut self) {
        if let Some(roles) = self.find("process.roles")
            && roles.value.split(',').all(|role| role.trim() == "controller")
        {
            self.refuse(roles, "every node of Helix is broker and controller: a node that is only a controller is not needed");
        } else if let Some(roles) = self.find("process.roles")
            && !roles.value.contains("controller")
            && self.several_voters().or_else(|| self.find("peers")).is_none()
        {
            self.note(roles, "this node is a cluster of its own, and its own controller; name the nodes of a larger one with --peers");
        }
    }

    /// Translates settings that Helix has in another unit, or under two names.
    fn times(&mut self) {
        for (hours, ms) in
            [("log.roll.hours", "log.roll.ms"), ("log.roll.jitter.hours", "log.roll.jitter.ms")]
        {
            if let (Some(given), None) = (self.find(hours), self.find(ms)) {
                let plain = Quantity::by(hours).and_then(|quantity| quantity.plain(&given.value).ok());
                match plain.unwrap_or_default().parse::<i32>() {
                    Ok(count) => self.set(given, ms, (i64::from(count) * 3_600_000).to_string()),
                    Err(_) => self.refuse(given, format!("{:?} is not a number of hours", given.value)),
                }
            }
        }
        if let Some(given) = self.find("log.message.timestamp.difference.max.ms") {
            for name in ["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"] {
                if self.find(name).is_none() {
                    self.set(given, name, &given.value);
                }
            }
        }
    }
}

impl<'a> Listener<'a> {
    fn parse(
        text: &'a str,
        protocol: impl Fn(&str) -> Result<SecurityProtocol, String>,
    ) -> Result<Self, String> {
        let expected = || format!("{text:?} is not a listener: write NAME://HOST:PORT");
        let (name, address) = text.split_once("://").ok_or_else(expected)?;
        let protocol = protocol(name)?;
        if let Some(port) = address.strip_prefix(':') {
            return Ok(Self { name, protocol, host: None, port: port.parse().map_err(|_| expected())? });
        }
        let address: HostPort =
            address.parse().map_err(|error: crate::config::AddressError| error.to_string())?;
        Ok(Self { name, protocol, host: Some(address.host), port: address.port })
    }

    fn address(&self, otherwise: &str) -> String {
        HostPort::new(self.host.as_deref().unwrap_or(otherwise), self.port).to_string()
    }
}
