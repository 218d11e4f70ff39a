//! Compares the shared properties of all nodes: which values are in force, and which a new node inherits. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::HostPort;
use super::access::authorizer::AuthorizerMode;
use super::access::classes::HAS_BANS;
use super::access::listeners::ListenerConfig;
use super::log_dirs::cordons;
use super::properties::{self, BrokerConfig};
use super::restart::{lines, restricting};
use super::settings::ServerConfig;
use super::shared::{self, DURABILITY, RETENTION, Rule};
use super::topic::{self, DefaultValue, TopicProperty, defaults};
use super::value::kind::list;
use super::value::{NOT_SET, WriteDurability};
use crate::ids::NodeId;
use crate::ordered::CollectOrdered;

/// The name under which a node declares its `--http-listen`.
const HTTP_ADDRESS: &str = "http-listen";

pub type Values = BTreeMap<String, String>;
/// Values by name, each with a node that had it.
pub type Inherited = BTreeMap<String, (String, NodeId)>;

/// What a node was started with, as far as it concerns the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declared {
    pub values: Values,
    /// The values that are never inherited, the node's log directories and HTTP address, and what its next
    /// start needs to know.
    pub compared: Values,
    /// What it demands of clients. Releases compare these texts, so they never change.
    pub guards: BTreeSet<String>,
}

/// What the metadata stores of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSettings {
    pub declared: Declared,
    /// `None` while a new node has yet to inherit. Its defaults don't count until then.
    pub inherited: Option<Inherited>,
}

/// The settings of each node, with what was altered for it alone.
pub type AllSettings = BTreeMap<NodeId, (NodeSettings, Values)>;

/// A property that is not the same on all nodes.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    pub name: &'static str,
    pub nodes_by_value: BTreeMap<String, Vec<NodeId>>,
    /// `None` if each node uses its own.
    pub in_force: Option<String>,
}

/// What becomes of the values in force that only leaving nodes have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bequest {
    /// These stay in force if they are altered for all nodes.
    pub kept: Values,
    /// These end, unless the remaining nodes are started with them.
    pub ending: Values,
}

impl NodeSettings {
    /// A value of the node's own ends the inherited one.
    pub fn declare(&mut self, declared: Declared) {
        self.inherited.iter_mut().for_each(|all| all.retain(|name, _| !declared.values.contains_key(name)));
        self.declared = declared;
    }
}

impl Declared {
    pub fn of(config: &ServerConfig) -> Self {
        let (broker, defaults) = (&config.broker, BrokerConfig::default());
        let is_given = |name: &&str| config.provenance.places.contains_key(name);
        let values = shared::all().filter_map(|(name, _)| {
            let (value, is_given) = match name {
                DURABILITY => (config.write_durability.name().to_owned(), is_given(&"write-durability")),
                RETENTION => (
                    get(broker, name),
                    [name, "log.retention.minutes", "log.retention.hours"].iter().any(is_given),
                ),
                _ => (get(broker, name), is_given(&name)),
            };
            (is_given || value != get(&defaults, name)).then(|| (name.to_owned(), value))
        });
        let is_compared = |name: &str| shared::all().any(|it| it == (name, Rule::Compared));
        let (mut compared, values): (Values, Values) = values.partition(|(name, _)| is_compared(name));
        compared.extend(cordons::declared(config).chain(lines::registered(config)));
        compared.extend([restricting::registered(&restricting::all(config))]);
        compared.extend(broker.bans_addresses().then(|| (HAS_BANS.into(), true.to_string())));
        compared.insert(HTTP_ADDRESS.to_owned(), config.http_listen.to_string());
        Self { values, compared, guards: Self::guards(config) }
    }

    /// `None` for a node of 0.4.0.
    pub fn http_address(&self) -> Option<HostPort> {
        self.compared.get(HTTP_ADDRESS)?.parse().ok()
    }

    fn guards(config: &ServerConfig) -> BTreeSet<String> {
        let broker = &config.broker;
        let is_enforced = broker.authorizer.is_on() && broker.authorizer_mode == AuthorizerMode::Enforce;
        let guards = [
            (broker.authorizer.is_on(), "authorizer.class.name"),
            (broker.users_file.is_some(), "helix.users.file"),
            (broker.has_sign_on(), "helix.console.oidc.issuer"),
            (is_enforced, "helix.authorizer.mode=enforce"),
            (
                broker.authorizer.is_on() && !broker.allow_everyone_if_no_acl_found,
                "allow.everyone.if.no.acl.found=false",
            ),
            (!config.listeners.iter().any(ListenerConfig::is_open), "a login on every listener"),
        ];
        let guards = guards.into_iter().filter(|(has, _)| *has).map(|(_, guard)| guard.to_owned());
        let closed = config.listeners.iter().filter(|listener| !listener.is_open());
        let logins = closed.flat_map(|listener| {
            let name = listener.name.to_uppercase();
            let ways =
                listener.mechanisms.iter().map(move |way| format!("{} on listener {name}", way.name()));
            ways.chain([login_guard(&listener.name)])
        });
        guards.chain(logins).collect()
    }
}

/// The guard of a listener whose clients must prove who they are.
pub fn login_guard(listener: &str) -> String {
    format!("a login on listener {}", listener.to_uppercase())
}

/// The nodes of a cluster at one moment.
pub(super) struct Comparison<'a> {
    pub(super) nodes: &'a AllSettings,
    /// What was altered for all nodes.
    pub(super) everywhere: &'a Values,
    pub(super) defaults: BrokerConfig,
}

impl Comparison<'_> {
    /// The value of each node; none at all if no node has one of its own.
    fn values(&self, name: &str) -> Vec<(NodeId, String)> {
        let own = |(settings, here): &'_ (NodeSettings, Values)| {
            let inherited = || Some(&settings.inherited.as_ref()?.get(name)?.0);
            here.get(name)
                .or(self.everywhere.get(name))
                .or(settings.declared.values.get(name))
                .or(settings.declared.compared.get(name))
                .or_else(inherited)
                .cloned()
        };
        if self.nodes.values().all(|node| own(node).is_none()) {
            return Vec::new();
        }
        let counted = self.nodes.iter().filter(|(_, node)| node.0.inherited.is_some() || own(node).is_some());
        let value = |node| {
            // Values may be spelled in several ways.
            let mut config = self.defaults.clone();
            own(node).inspect(|value| put(&mut config, name, value));
            get(&config, name)
        };
        counted.map(|(id, node)| (*id, value(node))).collect()
    }

    /// The cluster's value, and the first node that has it.
    fn chosen(&self, name: &str, rule: Rule) -> Option<(String, NodeId)> {
        let values = self.values(name);
        let chosen = rule.choose(&Vec::from_iter(values.iter().map(|(_, value)| value.as_str())))?;
        let origin = values.iter().find(|(_, value)| *value == chosen).or(values.first())?.0;
        Some((chosen, origin))
    }

    /// Gives a node's configuration the values that bind all nodes.
    pub(super) fn impose(&self, config: &mut BrokerConfig) {
        for (name, rule) in shared::all().filter(|(_, rule)| rule.binds() && self.nodes.len() > 1) {
            if let Some((value, _)) = self.chosen(name, rule).filter(|(value, _)| *value != get(config, name))
            {
                put(config, name, &value);
            }
        }
    }

    /// The values that bind these nodes, where others bind the nodes of `later`.
    pub(super) fn changed_in(&self, later: &Comparison<'_>) -> Values {
        let in_force = |nodes: &Comparison<'_>, name, rule| {
            nodes.chosen(name, rule).map_or_else(|| get(&nodes.defaults, name), |(value, _)| value)
        };
        let changed = |(name, rule): (&'static str, Rule)| {
            let value = in_force(self, name, rule);
            (value != in_force(later, name, rule)).then(|| (name.to_owned(), value))
        };
        shared::all().filter(|(_, rule)| rule.binds()).filter_map(changed).collect_map()
    }

    /// What a new node gets besides these values of its own.
    pub(super) fn inheritance(&self, own: &Declared) -> Inherited {
        let open =
            shared::all().filter(|(name, rule)| *rule != Rule::Compared && !own.values.contains_key(*name));
        // Lists may have nothing in common, and that must not outlast the difference.
        let real = |name, rule| {
            self.chosen(name, rule).filter(|it| !it.0.is_empty()).or_else(|| self.chosen(name, Rule::Usual))
        };
        let chosen = open.filter_map(|(name, rule)| Some((name.to_owned(), real(name, rule)?)));
        chosen.filter(|(name, (value, _))| *value != get(&self.defaults, name)).collect_map()
    }

    pub(super) fn differences(&self) -> Vec<Difference> {
        let difference = |(name, rule): (&'static str, Rule)| {
            let mut nodes_by_value: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
            self.values(name)
                .into_iter()
                .for_each(|(node, value)| nodes_by_value.entry(value).or_default().push(node));
            let in_force = self.chosen(name, rule).filter(|_| rule.binds()).map(|(value, _)| value);
            (nodes_by_value.len() > 1).then_some(Difference { name, nodes_by_value, in_force })
        };
        shared::all().filter_map(difference).collect()
    }
}

fn of_topics(name: &str) -> Option<&'static TopicProperty> {
    if name == DURABILITY { topic::find(name) } else { defaults::find(name).map(|(_, property)| property) }
}

/// The value of a shared property.
pub(super) fn get(config: &BrokerConfig, name: &str) -> String {
    if name == RETENTION {
        return config.retention_ms().to_string();
    }
    let Some(property) = of_topics(name) else {
        return properties::find(name).map_or_else(|| NOT_SET.to_owned(), |property| property.show(config));
    };
    let default = match property.default {
        DefaultValue::Literal { value, .. } => value,
        _ => WriteDurability::ReplicationOnly.name(),
    };
    let words = BTreeSet::from_iter(list(config.topic_defaults.get(property).unwrap_or(default)));
    Vec::from_iter(words).join(",")
}

/// Sets a shared property. Ignores a name or value that only a later release knows.
pub(super) fn put(config: &mut BrokerConfig, name: &str, value: &str) {
    if let Some(property) = of_topics(name) {
        let _ignored = config.topic_defaults.set(property, value);
    } else if let Some(property) = properties::find(name) {
        let _ignored = property.set(config, value);
    }
}

#[test]
fn guards_name_the_authorizer_and_each_login() {
    let given = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:9092"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("helix.authorizer.mode", "report"),
    ];
    let config = super::resolve(given.map(|(name, value)| super::Given::by_set(name, value)).into()).unwrap();
    let expected = [
        "SCRAM-SHA-512 on listener SASL_PLAINTEXT",
        "a login on every listener",
        "a login on listener SASL_PLAINTEXT",
        "allow.everyone.if.no.acl.found=false",
        "authorizer.class.name",
    ];
    assert_eq!(Vec::from_iter(Declared::of(&config).guards), expected);
}
