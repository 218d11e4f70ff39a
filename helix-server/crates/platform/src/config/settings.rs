//! The settings, which have flags of their own: the identity and addresses of a node.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::access::authorizer::{AuthorizerMode, PeerSecurity};
use super::access::credentials::Credentials;
use super::access::listeners::{ListenerConfig, SecurityProtocol};
use super::error::ConfigError;
use super::note::Note;
use super::properties::BrokerConfig;
use super::sources::given::Given;
use super::topic::compaction::HeadSizes;
use super::value::address::{HostPort, Peer, parse_node_id, parse_peers};
use super::value::{
    DISK_REPLACEMENTS, DURABILITIES, DiskReplacement, LOG_FORMATS, LogFormat, WriteDurability, log_filter,
    read_word,
};
use crate::ids::{ClusterId, NodeId, ParseClusterIdError};
use crate::levels::SupportedLevels;
use crate::security::login::Mechanism;

pub(super) const DEFAULT_DATA_DIR: &str = "./helix-data";
/// The property that `--registry-listen` sets.
pub const REGISTRY_LISTEN: &str = "helix.registry.listen";

/// The configuration with which a server starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerConfig {
    /// `--node-id`.
    pub node_id: NodeId,
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// The entries of `log.dirs` except the data directory.
    pub secondary_dirs: Vec<PathBuf>,
    /// The data directory of the container image, if the configuration file has chosen the one in force.
    pub image_data_dir: Option<PathBuf>,
    /// The listeners for clients, the usual one first: those of `listeners`, or else that of `--listen` and
    /// `--advertise`.
    pub listeners: Vec<ListenerConfig>,
    /// `--peer-listen`, or else this node's address in `--peers`, if there are peers.
    pub peer_listen: Option<HostPort>,
    /// `--peer-advertise`, or else this node's address in `--peers`, or else `--peer-listen`. `None` without
    /// peers.
    pub peer_advertise: Option<HostPort>,
    /// `--peers` in ascending order of ids; empty for a single node.
    pub peers: Vec<Peer>,
    /// Whether this node never founds a cluster: it has `--join` or `--cluster-id`, or `--peers` lacks it.
    pub only_joins: bool,
    /// `--cluster-id`.
    pub cluster_id: Option<ClusterId>,
    /// `--cluster-id-file`.
    pub cluster_id_file: Option<PathBuf>,
    /// `--http-listen`.
    pub http_listen: HostPort,
    /// `--rack`.
    pub rack: Option<String>,
    /// `--write-durability`.
    pub write_durability: WriteDurability,
    /// `--replace-disk`.
    pub replace_disk: DiskReplacement,
    /// `--log-level`, as a filter.
    pub log_level: String,
    /// `--log-format`.
    pub log_format: LogFormat,
    /// The properties.
    pub broker: BrokerConfig,
    /// The passwords in the configuration.
    pub credentials: Credentials,
    /// Whether the variables of Kafka's images count.
    pub takes_kafka_variables: bool,
    /// Where the values come from.
    pub provenance: Provenance,
    /// The feature levels that this node supports. Tests lower them to get a node of an earlier release.
    pub levels: SupportedLevels,
    /// The highest version of the messages between nodes. Only tests set it, for the same purpose.
    pub highest_protocol: Option<u16>,
    /// The sizes in which compacted records are stored. Tests lower them.
    pub head_sizes: HeadSizes,
}

impl ServerConfig {
    /// The data directory, and then the other entries of `log.dirs`.
    pub fn log_dirs(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.data_dir].into_iter().chain(&self.secondary_dirs)
    }

    /// Whether clients need a login or rights.
    #[must_use]
    pub fn is_secured(&self) -> bool {
        let is_open = |listener: &ListenerConfig| listener.protocol == SecurityProtocol::Plaintext;
        self.broker.authorizer.is_on() || !self.listeners.iter().all(is_open)
    }

    /// Whether new nodes are refused: they would get all credentials, and nothing proves who they are.
    pub fn refuses_new_nodes(&self) -> bool {
        let has_login = self.listeners.iter().any(|one| one.protocol.has_login() || !one.is_open());
        (has_login || self.broker.authorizer.is_on()) && self.broker.peer_security != PeerSecurity::Tls
    }

    /// Whether metrics and console need a login on every address. Otherwise metrics need none, and the console
    /// needs none on the addresses of open listeners.
    #[must_use]
    pub fn has_http_login(&self) -> bool {
        self.broker.authorizer.is_on() || !self.listeners.iter().any(ListenerConfig::is_open)
    }

    /// The shortest limit for a login with a password, on any listener; 0 if there is none.
    pub fn shortest_password_login_ms(&self) -> i64 {
        let own = self.listeners.iter().flat_map(|listener| &listener.reauth_limits_ms);
        let own =
            own.filter(|(mechanism, _)| *mechanism != Mechanism::OauthBearer).map(|(_, limit_ms)| *limit_ms);
        own.chain([self.broker.connections_max_reauth_ms]).filter(|limit_ms| *limit_ms > 0).min().unwrap_or(0)
    }

    /// The ways in, and whether each is open to everyone. `broker` has the values in force.
    #[must_use]
    pub fn open_ways(&self, broker: &BrokerConfig) -> [(&'static str, bool); 3] {
        let has_peers = !self.peers.is_empty();
        [
            ("listeners", self.listeners.iter().any(ListenerConfig::is_open)),
            ("rights", !broker.authorizer.is_on() || broker.authorizer_mode == AuthorizerMode::Report),
            ("peers", has_peers && broker.peer_security != PeerSecurity::Tls),
        ]
    }

    /// The first listener, which tools and other nodes use unless they ask for another one.
    #[must_use]
    pub fn usual_listener(&self) -> &ListenerConfig {
        &self.listeners[0]
    }
}

/// Where the values of a configuration come from, and notes about them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provenance {
    /// Where each setting and property was set. Defaults are missing.
    pub(crate) places: BTreeMap<&'static str, String>,
    /// Properties of Kafka's brokers that have no effect, with their values.
    pub(crate) inert: BTreeMap<&'static str, String>,
    /// The lines whose absence could delete records or open the node, in ascending order of precedence.
    pub lines: Vec<Given>,
    /// Notes for the operator.
    pub notes: Vec<Note>,
}

/// A setting.
#[derive(Debug)]
pub struct Setting {
    /// The name of its flag, without the dashes.
    pub name: &'static str,
    /// The form of the value.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    pub(crate) value_name: &'static str,
    /// A description of the default.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    pub(crate) default: &'static str,
    /// What it does, in Markdown.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    pub(crate) doc: &'static str,
    pub(super) set: fn(&mut RawSettings, &str) -> Result<(), String>,
    /// The value in force, if there is one.
    pub(super) show: fn(&ServerConfig) -> Option<String>,
}

/// The settings so far.
#[derive(Debug, Default)]
pub(super) struct RawSettings {
    /// The listeners that `--listen` cannot describe; empty if it can.
    pub(super) listeners: Vec<ListenerConfig>,
    /// The name of the listener of `--listen`, if `listeners` gives it one.
    pub(super) listener_name: Option<String>,
    pub(super) image_data_dir: Option<PathBuf>,
    pub(super) secondary_dirs: Vec<PathBuf>,
    pub(super) credentials: Credentials,
    pub(super) takes_kafka_variables: bool,
    node_id: Option<NodeId>,
    data_dir: Option<PathBuf>,
    listen: Option<HostPort>,
    advertise: Option<HostPort>,
    peer_listen: Option<HostPort>,
    peer_advertise: Option<HostPort>,
    join: bool,
    cluster_id: Option<ClusterId>,
    cluster_id_file: Option<PathBuf>,
    pub(super) peers: Option<Vec<Peer>>,
    http_listen: Option<HostPort>,
    rack: Option<String>,
    write_durability: Option<WriteDurability>,
    log_level: Option<String>,
    log_format: LogFormat,
    replace_disk: DiskReplacement,
}

fn read_address(text: &str) -> Result<Option<HostPort>, String> {
    text.parse().map(Some).map_err(|error: super::AddressError| error.to_string())
}

fn read_nonempty(text: &str) -> Result<&str, String> {
    if text.trim().is_empty() { Err("it must not be empty".to_owned()) } else { Ok(text) }
}

/// Every setting, in the order of the documentation.
pub static SETTINGS: &[Setting] = &[
    Setting {
        name: "node-id",
        value_name: "N",
        default: "1",
        doc: "Id of this node, 0 or more. Clients see it as the broker id. It must never change.",
        set: |raw, text| {
            raw.node_id = Some(parse_node_id(text).map_err(|error| error.to_string())?);
            Ok(())
        },
        show: |config| Some(config.node_id.to_string()),
    },
    Setting {
        name: "data-dir",
        value_name: "DIR",
        default: "./helix-data",
        doc: "Where the node stores all its data. Nodes can't share a directory.",
        set: |raw, text| {
            raw.data_dir = Some(read_nonempty(text)?.into());
            Ok(())
        },
        show: |config| Some(config.data_dir.display().to_string()),
    },
    Setting {
        name: "listen",
        value_name: "HOST:PORT",
        default: "127.0.0.1:9092",
        doc: "Address for Kafka clients.",
        set: |raw, text| {
            raw.listen = read_address(text)?;
            Ok(())
        },
        show: |config| Some(config.usual_listener().listen.to_string()),
    },
    Setting {
        name: "advertise",
        value_name: "HOST:PORT",
        default: "the address of `--listen`",
        doc: "Address that clients are told to use. Required if `--listen` is 0.0.0.0 or [::].",
        set: |raw, text| {
            raw.advertise = read_address(text)?;
            Ok(())
        },
        show: |config| Some(config.usual_listener().advertise.to_string()),
    },
    Setting {
        name: "peer-listen",
        value_name: "HOST:PORT",
        default: "this node's address in `--peers`",
        doc: "Address for the other nodes of the cluster. Whoever reaches it can act as a node, unless `helix.peer.security` is `tls`.",
        set: |raw, text| {
            raw.peer_listen = read_address(text)?;
            Ok(())
        },
        show: |config| config.peer_listen.as_ref().map(ToString::to_string),
    },
    Setting {
        name: "peer-advertise",
        value_name: "HOST:PORT",
        default: "this node's address in `--peers`, or else that of `--peer-listen`",
        doc: "Address to advertise to nodes whose `--peers` does not list this node.",
        set: |raw, text| {
            raw.peer_advertise = read_address(text)?;
            Ok(())
        },
        show: |config| config.peer_advertise.as_ref().map(ToString::to_string),
    },
    Setting {
        name: "peers",
        value_name: "ID@HOST:PORT,...",
        default: "none: a single node",
        doc: "The initial voters, which bootstrap the cluster. They need the same list. A node with a new \
              id joins through any node of the list.",
        set: |raw, text| {
            raw.peers = Some(parse_peers(text).map_err(|error| error.to_string())?);
            Ok(())
        },
        show: |config| {
            (!config.peers.is_empty())
                .then(|| config.peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
        },
    },
    Setting {
        name: "join",
        value_name: "true|false",
        default: "false",
        doc: "Never bootstrap a new cluster, even with a blank data directory. Set it once the cluster has \
              nodes that `--peers` lacks. The flag needs no value.",
        set: |raw, text| {
            raw.join = read_word(text, &[("true", true), ("false", false)])?;
            Ok(())
        },
        show: |config| Some(config.only_joins.to_string()),
    },
    Setting {
        name: "cluster-id",
        value_name: "ID",
        default: "none",
        doc: "Run only in this cluster, and never bootstrap a new one. `helix-server cluster` shows the id.",
        set: |raw, text| {
            raw.cluster_id = Some(text.parse().map_err(|error: ParseClusterIdError| error.to_string())?);
            Ok(())
        },
        show: |config| config.cluster_id.as_ref().map(ToString::to_string),
    },
    Setting {
        name: "cluster-id-file",
        value_name: "FILE",
        default: "none",
        doc: "A file outside the data directory's volume, in which the node keeps its cluster's id. While it \
              exists, a [blank directory](lost-disks.md#blank-volumes) bootstraps no new cluster.",
        set: |raw, text| {
            raw.cluster_id_file = Some(read_nonempty(text)?.into());
            Ok(())
        },
        show: |config| config.cluster_id_file.as_ref().map(|path| path.display().to_string()),
    },
    Setting {
        name: "http-listen",
        value_name: "HOST:PORT",
        default: "127.0.0.1:9644",
        doc: "Address for `/metrics`, `/health/...` and the console. The node's own user can also reach the first two through `admin.sock` in the data directory.",
        set: |raw, text| {
            raw.http_listen = read_address(text)?;
            Ok(())
        },
        show: |config| Some(config.http_listen.to_string()),
    },
    Setting {
        name: "rack",
        value_name: "NAME",
        default: "none",
        doc: "Rack or zone of this node. Replicas are spread over racks, and clients see it.",
        set: |raw, text| {
            raw.rack = Some(read_nonempty(text)?.to_owned());
            Ok(())
        },
        show: |config| config.rack.clone(),
    },
    Setting {
        name: "write-durability",
        value_name: "replication-only|fsync",
        default: "`replication-only`, but `fsync` for a partition with one replica",
        doc: "When a write with `acks=all` succeeds: once a majority of replicas has it in the page cache, or once a \
              majority has synced it to disk.",
        set: |raw, text| {
            raw.write_durability = Some(read_word(text, DURABILITIES)?);
            Ok(())
        },
        show: |config| config.named_durability().map(|mode| mode.name().to_owned()),
    },
    Setting {
        name: "replace-disk",
        value_name: "wait|now",
        default: "wait",
        doc: "When a node with a replaced, empty data directory joins. With `wait`, it joins once no \
              partition is changing its replicas on other nodes. That keeps the cluster from abandoning \
              disks that are only missing for a while. With `now`, it joins at once.",
        set: |raw, text| {
            raw.replace_disk = read_word(text, DISK_REPLACEMENTS)?;
            Ok(())
        },
        show: |config| Some(config.replace_disk.name().to_owned()),
    },
    Setting {
        name: "log-level",
        value_name: "LEVEL",
        default: "info",
        doc: "`error`, `warn`, `info`, `debug`, `trace` or `off`, or a filter like `info,helix_server::coordinator=debug`. Without it, \
              `RUST_LOG` applies.",
        set: |raw, text| {
            log_filter::filter(text)?;
            raw.log_level = Some(text.to_owned());
            Ok(())
        },
        show: |config| Some(config.log_level.clone()),
    },
    Setting {
        name: "log-format",
        value_name: "text|json",
        default: "text",
        doc: "Format of log messages on standard error: plain lines, or one JSON object per line.",
        set: |raw, text| {
            raw.log_format = read_word(text, LOG_FORMATS)?;
            Ok(())
        },
        show: |config| Some(config.log_format.name().to_owned()),
    },
];

/// The setting of that name.
pub(super) fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

impl RawSettings {
    /// Fills in defaults and checks how the settings fit together.
    pub(super) fn resolve(
        self,
        broker: BrokerConfig,
        provenance: Provenance,
    ) -> Result<ServerConfig, ConfigError> {
        let node_id = self.node_id.unwrap_or(NodeId(1));
        let listen = self.listen.unwrap_or_else(|| HostPort::new("127.0.0.1", 9092));
        let peers = self.peers.unwrap_or_default();
        let own_peer = peers.iter().find(|peer| peer.node == node_id).map(|peer| peer.address.clone());
        let only_joins =
            self.join || ((own_peer.is_none() || self.cluster_id.is_some()) && !peers.is_empty());
        let peer_listen =
            self.peer_listen.or_else(|| own_peer.clone()).or_else(|| self.peer_advertise.clone());
        let peer_advertise = self.peer_advertise.or_else(|| own_peer.clone()).or_else(|| peer_listen.clone());
        if only_joins && peers.is_empty() {
            return Err(ConfigError::Contradiction(
                "--join needs the addresses of the cluster: name some of its nodes with --peers".to_owned(),
            ));
        }
        if only_joins && own_peer.is_none() && peer_advertise.as_ref().is_none_or(HostPort::is_unspecified) {
            return Err(ConfigError::Contradiction(format!(
                "--peers does not list this node: add {node_id}@HOST:PORT to it, or set --node-id to one of its ids. \
                 To join the cluster as a new node, set --peer-advertise HOST:PORT"
            )));
        }
        let listeners = match self.listeners {
            given if !given.is_empty() => given,
            _ => {
                let only = ListenerConfig::plaintext(listen.clone(), advertised(self.advertise, &listen)?);
                vec![ListenerConfig { name: self.listener_name.unwrap_or(only.name), ..only }]
            }
        };
        Ok(ServerConfig {
            node_id,
            listeners,
            data_dir: self.data_dir.unwrap_or_else(|| DEFAULT_DATA_DIR.into()),
            secondary_dirs: self.secondary_dirs,
            image_data_dir: self.image_data_dir,
            peer_listen,
            peer_advertise: peer_advertise.filter(|_| !peers.is_empty()),
            only_joins,
            cluster_id: self.cluster_id,
            cluster_id_file: self.cluster_id_file,
            peers,
            http_listen: self.http_listen.unwrap_or_else(|| HostPort::new("127.0.0.1", 9644)),
            rack: self.rack,
            write_durability: self.write_durability.unwrap_or(WriteDurability::ReplicationOnly),
            replace_disk: self.replace_disk,
            log_level: self.log_level.unwrap_or_else(|| "info".to_owned()),
            log_format: self.log_format,
            broker,
            credentials: self.credentials,
            takes_kafka_variables: self.takes_kafka_variables,
            provenance,
            levels: SupportedLevels::default(),
            highest_protocol: None,
            head_sizes: HeadSizes::default(),
        })
    }
}

fn advertised(given: Option<HostPort>, listen: &HostPort) -> Result<HostPort, ConfigError> {
    let advertised = given.unwrap_or_else(|| listen.clone());
    if advertised.is_unspecified() {
        return Err(ConfigError::Contradiction(format!(
            "clients can't connect to {advertised}: set --advertise HOST:PORT to an address that they can reach"
        )));
    }
    Ok(advertised)
}
