//! The broker's configuration in force (KIP-226): the values with which the node was started, overridden by
//! those altered since for all brokers, and by those for this one. Where nodes disagree, `shared.rs` decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, Ordering};

use arc_swap::ArcSwap;
use thiserror::Error;

use super::access::listeners::ListenerConfig;
use super::access::{connection_limits, ineffective};
use super::agreement::{
    self, AllSettings, Bequest, Comparison, Declared, Difference, Inherited, NodeSettings,
};
use super::properties::CLUSTER_REPLICAS;
use super::sources::inert::{self, Inert};
use super::sources::suggest;
use super::topic::{DefaultValue, OnBrokers, TOPIC_PROPERTIES, TopicConfigError, TopicProperty};
use super::value::address::HostPort;
use super::value::kind::{ConfigKind, Valid, parse};
use super::{BrokerConfig, PROPERTIES, Property, ServerConfig};
use crate::ids::NodeId;
use crate::log_limit::LogOnce;

/// Configurations that were altered, by name.
pub type Overrides = BTreeMap<String, String>;

pub(super) const DEFAULT_REPLICAS: &str = "default.replication.factor";

/// The three names of the retention time, in order of precedence.
const RETENTION_TIMES: [&str; 3] = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];

/// The broker configurations that clients have altered.
#[derive(Debug, Clone, Copy)]
pub struct Altered<'a> {
    /// For all brokers.
    pub everywhere: &'a Overrides,
    /// For this broker; overrides `everywhere`.
    pub here: &'a Overrides,
}

/// The configuration of this node. It changes when clients alter it.
#[derive(Debug)]
pub struct LiveConfig {
    started: Arc<ServerConfig>,
    in_force: ArcSwap<BrokerConfig>,
    /// The default of `default.replication.factor`, which depends on the cluster.
    default_replicas: AtomicI16,
    declared: ArcSwap<Declared>,
    nodes: ArcSwap<AllSettings>,
}

/// Why a change of a broker's configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BrokerConfigError {
    /// The name is unknown.
    #[error("Unknown broker config name: {name}{}", suggest::hint(*.nearest))]
    UnknownName {
        /// The name in the request.
        name: String,
        /// The most similar valid name.
        nearest: Option<&'static str>,
    },
    /// It can only be set when the node starts.
    #[error("Cannot update these configs dynamically: Set({name}): restart the node with another value")]
    ReadOnly {
        /// The name in the request.
        name: String,
    },
    /// It restricts access, which Helix cannot do.
    #[error("{name} is not supported: {why}")]
    Restricted {
        /// Name of the configuration.
        name: String,
        /// The reason.
        why: &'static str,
    },
    /// The value is invalid.
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    BadValue {
        /// Name of the configuration.
        name: String,
        /// The value in the request.
        value: String,
        /// The valid values.
        reason: String,
    },
}

/// A broker configuration that clients can see.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shown {
    /// One of the properties.
    Property(&'static Property),
    /// A setting, under Kafka's name.
    Setting(&'static ShownSetting),
    /// The default of a topic configuration without a property of its own. `value` is the default if it is
    /// not set.
    TopicDefault { name: &'static str, value: Option<&'static str>, topic: &'static TopicProperty },
    /// One of Kafka's properties that has no effect, with the reason.
    Inert(&'static Inert, &'static str),
}

/// A setting under the name that Kafka's clients know.
#[derive(Debug)]
pub(super) struct ShownSetting {
    pub(super) name: &'static str,
    pub(super) kind: ConfigKind,
    pub(super) doc: &'static str,
    /// The flag that sets it.
    flag: &'static str,
    value: fn(&ServerConfig) -> Option<String>,
}

/// The listeners as Kafka writes them.
fn addresses(config: &ServerConfig, address: impl Fn(&ListenerConfig) -> &HostPort) -> String {
    let listeners = config.listeners.iter().map(|one| format!("{}://{}", one.name, address(one)));
    listeners.collect::<Vec<_>>().join(",")
}

static SHOWN_SETTINGS: &[ShownSetting] = &[
    ShownSetting {
        name: "advertised.listeners",
        kind: ConfigKind::List,
        doc: "The address that clients are told to connect to (`--advertise`).",
        flag: "advertise",
        value: |config| Some(addresses(config, |listener| &listener.advertise)),
    },
    ShownSetting {
        name: "broker.id",
        kind: ConfigKind::Int,
        doc: "Number of this node (`--node-id`).",
        flag: "node-id",
        value: |config| Some(config.node_id.to_string()),
    },
    ShownSetting {
        name: "broker.rack",
        kind: ConfigKind::String,
        doc: "The rack or zone of this node (`--rack`).",
        flag: "rack",
        value: |config| config.rack.clone(),
    },
    ShownSetting {
        name: "listeners",
        kind: ConfigKind::List,
        doc: "Where Kafka clients connect (`--listen`).",
        flag: "listen",
        value: |config| Some(addresses(config, |listener| &listener.listen)),
    },
    ShownSetting {
        name: "log.dirs",
        kind: ConfigKind::List,
        doc: "Where everything is stored (`--data-dir`).",
        flag: "data-dir",
        value: |config| Some(Vec::from_iter(config.log_dirs().map(|it| it.to_string_lossy())).join(",")),
    },
    ShownSetting {
        name: "node.id",
        kind: ConfigKind::Int,
        doc: "Number of this node (`--node-id`).",
        flag: "node-id",
        value: |config| Some(config.node_id.to_string()),
    },
    ShownSetting {
        name: "helix.write.durability",
        kind: ConfigKind::String,
        doc: "What an acknowledgement of `acks=all` means (`--write-durability`). Topics can override it.",
        flag: "write-durability",
        value: |config| Some(config.write_durability.name().to_owned()),
    },
];

/// All broker configurations that clients can see.
pub(super) fn shown() -> impl Iterator<Item = Shown> {
    let of_topics = TOPIC_PROPERTIES.iter().filter_map(|topic| match topic.default {
        DefaultValue::Literal { value, brokers: OnBrokers::Same(name) } => {
            Some(Shown::TopicDefault { name, value: Some(value), topic })
        }
        DefaultValue::Literal { brokers: OnBrokers::NotSet(name), .. } => {
            Some(Shown::TopicDefault { name, value: None, topic })
        }
        DefaultValue::Literal { brokers: OnBrokers::Nothing, .. }
        | DefaultValue::Broker(_)
        | DefaultValue::Retired => None,
    });
    let effective = PROPERTIES
        .iter()
        .map(Shown::Property)
        .chain(SHOWN_SETTINGS.iter().map(Shown::Setting))
        .chain(of_topics);
    effective.chain(inert::all().map(|(inert, why)| Shown::Inert(inert, why)))
}

/// Whether brokers have a configuration of this name.
pub fn is_known(name: &str) -> bool {
    find(name).is_some()
}

/// Whether a setting of brokers can be changed while they run.
pub(super) fn is_alterable(name: &str) -> bool {
    find(name).is_some_and(Shown::is_dynamic)
}

/// Whether Helix accepts a setting of brokers, and ignores it.
pub fn is_inert(name: &str) -> bool {
    matches!(find(name), Some(Shown::Inert(..)))
}

pub(super) fn find(name: &str) -> Option<Shown> {
    shown().find(|shown| shown.name() == name)
}

impl Shown {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Property(property) => property.name,
            Self::Setting(setting) => setting.name,
            Self::TopicDefault { name, .. } => name,
            Self::Inert(inert, _) => inert.name,
        }
    }

    pub(super) fn kind(self) -> ConfigKind {
        match self {
            Self::Property(property) => property.kind(),
            Self::Setting(setting) => setting.kind,
            Self::TopicDefault { topic, .. } => topic.kind,
            Self::Inert(inert, _) => inert.kind,
        }
    }

    pub(super) fn doc(self) -> &'static str {
        match self {
            Self::Property(property) => property.doc.trim(),
            Self::Setting(setting) => setting.doc,
            Self::TopicDefault { topic, .. } => topic.doc,
            Self::Inert(_, why) => why,
        }
    }

    pub(super) fn is_dynamic(self) -> bool {
        match self {
            Self::Property(property) => property.dynamic,
            Self::Setting(_) => false,
            Self::TopicDefault { .. } => true,
            Self::Inert(inert, _) => inert.dynamic,
        }
    }

    /// All names of the same configuration, this one included.
    pub(super) fn synonyms(name: &'static str) -> Vec<&'static str> {
        if RETENTION_TIMES.contains(&name) { RETENTION_TIMES.to_vec() } else { vec![name] }
    }
}

impl LiveConfig {
    /// Creates the configuration of a node that was started with these values.
    pub fn new(started: Arc<ServerConfig>) -> Self {
        let in_force = ArcSwap::from_pointee(started.broker.clone());
        let default_replicas = AtomicI16::new(BrokerConfig::default().default_replication_factor);
        Self {
            declared: ArcSwap::from_pointee(Declared::of(&started)),
            started,
            in_force,
            default_replicas,
            nodes: ArcSwap::default(),
        }
    }

    /// Sets the defaults that depend on the size of the cluster.
    pub fn join(&self, nodes: usize, has_newer_defaults: bool) {
        self.resize(nodes, has_newer_defaults);
        self.in_force.store(Arc::new(self.unaltered()));
        let is_given = self.started.provenance.places.contains_key(DEFAULT_REPLICAS);
        if nodes >= CLUSTER_REPLICAS as usize && !has_newer_defaults && !is_given {
            tracing::warn!(
                "new topics get one replica by default, because an earlier release founded this cluster: set \
                 {DEFAULT_REPLICAS}=3, so that they survive the loss of a node"
            );
        }
    }

    /// The cluster has this many nodes now. The next [`Self::alter`] applies that.
    pub fn resize(&self, nodes: usize, has_newer_defaults: bool) {
        let is_large = nodes >= CLUSTER_REPLICAS as usize && has_newer_defaults;
        let usual = if is_large { CLUSTER_REPLICAS } else { 1 };
        self.default_replicas.store(usual, Ordering::Relaxed);
    }

    fn unaltered(&self) -> BrokerConfig {
        let mut config = self.started.broker.clone();
        if !self.started.provenance.places.contains_key(DEFAULT_REPLICAS) {
            let of_cluster = self.default_replicas.load(Ordering::Relaxed);
            config.default_replication_factor = config.default_replication_factor.max(of_cluster);
        }
        self.inherited().iter().for_each(|(name, (value, _))| agreement::put(&mut config, name, value));
        self.declared().kept().for_each(|(name, value)| agreement::put(&mut config, name, value));
        config
    }

    /// The metadata has these settings now. The next [`Self::alter`] applies that.
    pub fn follow(&self, mut nodes: AllSettings) {
        // They may be those of an earlier process.
        if let Some((own, _)) = nodes.get_mut(&self.started.node_id) {
            own.declare(Declared::clone(&self.declared()));
        }
        self.nodes.store(Arc::new(nodes));
    }

    /// What this process tells the other nodes of its settings.
    pub fn declared(&self) -> Arc<Declared> {
        self.declared.load_full()
    }

    /// Sets that, with the values that the node keeps of its last start. [`Self::join`] applies them.
    pub fn declare(&self, declared: Declared) {
        self.declared.store(Arc::new(declared));
    }

    /// Ends the kept values that were altered since, and keeps those of a former disk. `registered` must be
    /// from current metadata.
    pub fn revise(&self, registered: &NodeSettings, is_altered: impl Fn(&str) -> bool) {
        let declared = self.declared();
        if declared.may_change() {
            let earlier = NodeSettings {
                declared: Declared::clone(&declared),
                inherited: registered.inherited.clone(),
            };
            self.declare(Declared::after(&self.started, &earlier, is_altered));
        }
    }

    pub fn inherited(&self) -> Inherited {
        self.nodes
            .load()
            .get(&self.started.node_id)
            .and_then(|(own, _)| own.inherited.clone())
            .unwrap_or_default()
    }

    fn compare<'a>(&self, nodes: &'a AllSettings, everywhere: &'a Overrides) -> Comparison<'a> {
        let default_replication_factor = self.default_replicas.load(Ordering::Relaxed);
        Comparison {
            nodes,
            everywhere,
            defaults: BrokerConfig { default_replication_factor, ..BrokerConfig::default() },
        }
    }

    /// What this node inherits from these. What is altered for all may be unset again, so it doesn't count.
    pub fn inheritance(&self, nodes: &AllSettings) -> Inherited {
        self.compare(nodes, &Overrides::new()).inheritance(&self.declared())
    }

    pub fn differences(&self, nodes: &AllSettings, everywhere: &Overrides) -> Vec<Difference> {
        self.compare(nodes, everywhere).differences()
    }

    pub fn bequest(
        &self,
        nodes: &AllSettings,
        leaving: &BTreeSet<NodeId>,
        everywhere: &Overrides,
    ) -> Bequest {
        let (now, mut staying) = (self.compare(nodes, everywhere), nodes.clone());
        staying.retain(|node, _| !leaving.contains(node));
        let mut kept = now.changed_in(&self.compare(&staying, everywhere));
        kept.retain(|name, _| find(name).is_some_and(Shown::is_dynamic));
        let mut altered = everywhere.clone();
        altered.extend(kept.clone());
        let ending = now.changed_in(&self.compare(&staying, &altered));
        kept.retain(|name, _| !ending.contains_key(name));
        Bequest { kept, ending }
    }

    /// This node's configuration with the values that bind all nodes.
    pub(super) fn agreed(&self, mut config: BrokerConfig, altered: Altered<'_>) -> BrokerConfig {
        let mut nodes = AllSettings::clone(&self.nodes.load());
        nodes.entry(self.started.node_id).and_modify(|(_, here)| here.clone_from(altered.here));
        self.compare(&nodes, altered.everywhere).impose(&mut config);
        config
    }

    /// The values with which the node was started.
    pub fn started(&self) -> &ServerConfig {
        &self.started
    }

    /// The configuration in force.
    pub fn get(&self) -> Arc<BrokerConfig> {
        self.in_force.load_full()
    }

    /// Applies the altered values. Returns whether the configuration changes.
    pub fn alter(&self, altered: Altered<'_>) -> bool {
        let (own, refused) = self.with(altered);
        let next = self.agreed(own, altered);
        for (_, error) in refused {
            tracing::warn!(%error, "ignoring an invalid stored broker configuration");
        }
        log_if_ignored(altered);
        let changed = *self.in_force.load_full() != next;
        if changed {
            for contradiction in next.contradictions() {
                tracing::warn!("{contradiction}");
            }
            self.in_force.store(Arc::new(next));
        }
        changed
    }

    /// Checks the altered values whose names are `new`.
    ///
    /// # Errors
    /// If a name is unknown or cannot be altered while the node runs, or if a value is invalid.
    pub fn check(&self, altered: Altered<'_>, new: impl Fn(&str) -> bool) -> Result<(), BrokerConfigError> {
        let (config, refused) = self.with(altered);
        if let Some((_, refused)) = refused.into_iter().find(|(name, _)| new(name)) {
            return Err(refused);
        }
        if let Some(name) = connection_limits::NAMES.into_iter().find(|name| new(name)) {
            config.check_connection_limits().map_err(|reason| BrokerConfigError::BadValue {
                name: name.to_owned(),
                value: agreement::get(&config, name),
                reason,
            })?;
        }
        let lags = ["log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"];
        let Some(name) = lags.into_iter().find(|name| new(name)) else { return Ok(()) };
        super::topic::check_lags(&Overrides::new(), &config, |_| true).map_err(|reason| {
            BrokerConfigError::BadValue {
                name: name.to_owned(),
                value: agreement::get(&config, name),
                reason,
            }
        })
    }

    fn with<'a>(&self, altered: Altered<'a>) -> (BrokerConfig, Vec<(&'a str, BrokerConfigError)>) {
        let mut config = self.unaltered();
        let mut refused = Vec::new();
        for (name, value) in altered.everywhere.iter().chain(altered.here) {
            refused.extend(set(&mut config, name, value).err().map(|error| (name.as_str(), error)));
        }
        (config, refused)
    }

    /// This node's own configuration once these values are altered.
    pub fn under(&self, altered: Altered<'_>) -> BrokerConfig {
        self.with(altered).0
    }

    /// The value of a broker configuration in `config`.
    pub(super) fn value(&self, config: &BrokerConfig, shown: Shown) -> Option<String> {
        match shown {
            Shown::Property(property) => property.value(config),
            Shown::Setting(setting) => self.given_value(shown).or_else(|| (setting.value)(&self.started)),
            Shown::TopicDefault { value, topic, .. } => {
                config.topic_defaults.get(topic).or(value).map(str::to_owned)
            }
            Shown::Inert(..) => None,
        }
    }

    /// The value with which the node was started, if it was set, kept or inherited.
    pub(super) fn given_value(&self, shown: Shown) -> Option<String> {
        let provenance = &self.started.provenance;
        let given = |name| provenance.places.contains_key(name);
        if let Some((_, value)) = self.declared().kept().find(|(name, _)| *name == shown.name()) {
            return Some(value.to_owned());
        }
        match shown {
            Shown::Property(property) if given(property.name) => property.value(&self.started.broker),
            Shown::Setting(setting) if given(setting.flag) => (setting.value)(&self.started),
            Shown::TopicDefault { name, topic, .. } if given(name) => {
                self.started.broker.topic_defaults.get(topic).map(str::to_owned)
            }
            Shown::Inert(inert, _) => provenance.inert.get(inert.name).cloned(),
            _ => self.inherited().remove(shown.name()).map(|(value, _)| value),
        }
    }

    /// The value in force if it is not set.
    pub(super) fn default_value(&self, shown: Shown) -> Option<String> {
        match shown {
            Shown::Property(property) if property.name == DEFAULT_REPLICAS => {
                Some(self.default_replicas.load(Ordering::Relaxed).to_string())
            }
            Shown::Property(property) => property.value(&BrokerConfig::default()),
            Shown::Setting(setting) if setting.name == "helix.write.durability" => {
                Some(super::WriteDurability::ReplicationOnly.name().to_owned())
            }
            Shown::Setting(_) | Shown::Inert(..) => None,
            Shown::TopicDefault { value, .. } => value.map(str::to_owned),
        }
    }
}

/// Logs configurations that have no effect, once per name.
fn log_if_ignored(altered: Altered<'_>) {
    static LOGGED: LogOnce = LogOnce::new();
    for (name, value) in altered.everywhere.iter().chain(altered.here) {
        let ignored = match find(name) {
            Some(Shown::Inert(inert, why)) => Some((inert.name, why)),
            Some(Shown::TopicDefault { name, topic, .. }) => {
                topic.ignored_because(value).map(|why| (name, why))
            }
            _ => None,
        };
        if let Some((name, why)) = ignored
            && LOGGED.admit(name)
        {
            tracing::warn!("the broker configuration {name}={value} is stored, but has no effect: {why}");
        }
    }
}

fn set(config: &mut BrokerConfig, name: &str, value: &str) -> Result<(), BrokerConfigError> {
    let (name_, value_) = (name.to_owned(), value.to_owned());
    if let Some(ineffective::Access::Restricted(why)) = ineffective::of(name, value) {
        return Err(BrokerConfigError::Restricted { name: name_, why });
    }
    match find(name) {
        Some(Shown::Property(property)) if property.dynamic => property
            .set(config, value.trim())
            .map_err(|reason| BrokerConfigError::BadValue { name: name_, value: value_, reason }),
        Some(Shown::Inert(inert, _)) if inert.dynamic => parse(inert.kind, Valid::Any, value)
            .map(drop)
            .map_err(|reason| BrokerConfigError::BadValue { name: name_, value: value_, reason }),
        Some(Shown::Property(_) | Shown::Setting(_) | Shown::Inert(..)) => {
            Err(BrokerConfigError::ReadOnly { name: name_ })
        }
        Some(Shown::TopicDefault { topic, .. }) => {
            config.topic_defaults.set(topic, value).map_err(|error| match error {
                TopicConfigError::BadValue { value, reason, .. } => {
                    BrokerConfigError::BadValue { name: name_, value, reason }
                }
                TopicConfigError::UnknownName { name, nearest } => {
                    BrokerConfigError::UnknownName { name, nearest }
                }
            })
        }
        None => {
            let nearest = suggest::nearest(name, shown().map(Shown::name));
            Err(BrokerConfigError::UnknownName { name: name_, nearest })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic::TopicConfig;
    use crate::config::{Given, WriteDurability, resolve};

    fn started(values: &[(&str, &str)]) -> LiveConfig {
        let given = |(name, value): &(&str, &str)| Given::by_set(name, value);
        LiveConfig::new(Arc::new(resolve(values.iter().map(given).collect()).unwrap()))
    }

    fn overrides(values: &[(&str, &str)]) -> Overrides {
        values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn altered_values_override_the_start_and_this_broker_overrides_all() {
        let live = started(&[("message.max.bytes", "1000"), ("log.retention.hours", "1")]);
        let everywhere = overrides(&[("message.max.bytes", "2000"), ("min.insync.replicas", "2")]);
        let here = overrides(&[("message.max.bytes", "3000"), ("log.retention.ms", "5")]);
        assert!(live.alter(Altered { everywhere: &everywhere, here: &here }));
        let config = live.get();
        assert_eq!((config.message_max_bytes, config.min_insync_replicas), (3000, 2));
        assert_eq!(config.retention_ms(), 5);
        assert!(!live.alter(Altered { everywhere: &everywhere, here: &here }), "nothing new");
        let none = Overrides::new();
        assert!(live.alter(Altered { everywhere: &none, here: &none }));
        assert_eq!((live.get().message_max_bytes, live.get().retention_ms()), (1000, 3_600_000));
    }

    #[test]
    fn changes_that_cannot_be_made_are_refused() {
        let live = started(&[]);
        let none = Overrides::new();
        let refusal = |name, value| {
            let here = overrides(&[(name, value)]);
            live.check(Altered { everywhere: &none, here: &here }, |_| true).expect_err("refused").to_string()
        };
        assert!(
            refusal("num.partitions", "3")
                .starts_with("Cannot update these configs dynamically: Set(num.partitions)")
        );
        assert!(refusal("node.id", "3").contains("Set(node.id)"));
        assert!(refusal("message.max.byte", "3").contains("did you mean message.max.bytes"));
        assert!(
            refusal("message.max.bytes", "x")
                .starts_with("Invalid value x for configuration message.max.bytes")
        );
        assert_eq!(
            refusal("log.preallocate", "perhaps"),
            "Invalid value perhaps for configuration log.preallocate: Expected value to be either true or false"
        );
        assert!(refusal("num.io.threads", "many").contains("Not a number of type INT"));
        assert!(refusal("ssl.keystore.location", "/x").contains("protect nothing"));
        assert!(refusal("queued.max.requests", "5").contains("Set(queued.max.requests)"));
    }

    #[test]
    fn configurations_without_effect_are_accepted() {
        let live = started(&[]);
        let none = Overrides::new();
        let altered = overrides(&[
            ("leader.replication.throttled.rate", "1000000"),
            ("log.flush.interval.ms", "1000"),
            ("message.max.bytes", "200000000"),
            ("num.io.threads", "16"),
            ("unclean.leader.election.enable", "true"),
        ]);
        live.check(Altered { everywhere: &altered, here: &none }, |_| true).expect("all valid");
    }

    #[test]
    fn retention_can_be_unlimited_in_several_ways() {
        let live = started(&[("log.retention.hours", "2147483647")]);
        assert_eq!(live.get().retention_ms(), 2_147_483_647 * 3_600_000);
        let (here, none) = (overrides(&[("log.retention.ms", "9223372036854775807")]), Overrides::new());
        assert!(live.alter(Altered { everywhere: &none, here: &here }));
        assert_eq!(live.get().retention_ms(), i64::MAX);
    }

    #[test]
    fn topics_follow_altered_broker_defaults() {
        let live = started(&[("log.segment.bytes", "3000000")]);
        let resolved = || {
            let config = TopicConfig::resolve(&Overrides::new(), &live.get());
            (config.deletes, config.segment_bytes)
        };
        assert_eq!(resolved(), (true, 3_000_000));
        let everywhere = overrides(&[("log.cleanup.policy", "compact"), ("log.segment.bytes", "4000000")]);
        let here = overrides(&[("log.segment.bytes", "5000000"), ("log.roll.ms", "1000")]);
        let altered = Altered { everywhere: &everywhere, here: &here };
        live.check(altered, |_| true).expect("all valid");
        assert!(live.alter(altered));
        assert_eq!(resolved(), (false, 5_000_000));
        let none = Overrides::new();
        assert!(live.alter(Altered { everywhere: &none, here: &none }));
        assert_eq!(resolved(), (true, 3_000_000));
    }

    fn member(values: &[(&str, &str)]) -> (NodeSettings, Overrides) {
        (
            NodeSettings { declared: Declared::of(started(values).started()), inherited: Some([].into()) },
            [].into(),
        )
    }

    #[test]
    fn a_topic_is_the_same_on_nodes_that_disagree() {
        let keeping = [
            ("log.retention.hours", "-1"),
            ("write-durability", "fsync"),
            ("log.cleanup.policy", "compact,delete"),
        ];
        let deleting = [("node-id", "2"), ("log.retention.bytes", "5"), ("min.insync.replicas", "2")];
        let (none, nodes) =
            (Overrides::new(), [(NodeId(1), member(&keeping)), (NodeId(2), member(&deleting))]);
        let topic = |values, everywhere| {
            let live = started(values);
            live.follow(nodes.clone().into());
            live.alter(Altered { everywhere, here: &none });
            TopicConfig::resolve(&none, &live.get())
        };
        let agreed = topic(&deleting, &none);
        assert_eq!(agreed, topic(&keeping, &none));
        assert_eq!((agreed.retention_ms, agreed.retention_bytes, agreed.compacts), (-1, -1, false));
        assert_eq!((agreed.min_insync_replicas, agreed.write_durability), (2, Some(WriteDurability::Fsync)));
        assert_eq!(topic(&deleting, &overrides(&[("log.retention.ms", "7")])).retention_ms, 7);
    }

    #[test]
    fn values_of_leaving_nodes_are_kept_if_they_can_be_altered() {
        let own =
            [("log.retention.ms", "-1"), ("offsets.retention.minutes", "99999"), ("num.partitions", "7")];
        let nodes = AllSettings::from([(NodeId(1), member(&own)), (NodeId(2), member(&[]))]);
        let bequest = |node| started(&[]).bequest(&nodes, &[NodeId(node)].into(), &Overrides::new());
        assert_eq!(bequest(1), Bequest { kept: overrides(&own[..1]), ending: overrides(&own[1..2]) });
        assert_eq!(bequest(2), Bequest::default());
    }

    #[test]
    fn a_new_node_inherits_what_it_does_not_set() {
        let old = [
            ("log.retention.minutes", "1"),
            ("num.partitions", "6"),
            ("helix.shards", "3"),
            ("helix.election.timeout.ms", "900"),
        ];
        let new = started(&[("node-id", "2"), ("num.partitions", "1")]);
        let nodes = [(NodeId(1), member(&old)), (NodeId(2), Default::default())].into();
        assert_eq!(
            new.inheritance(&nodes),
            [("log.retention.ms".to_owned(), ("60000".to_owned(), NodeId(1)))].into()
        );
    }

    #[test]
    fn a_new_node_inherits_a_policy_that_some_node_has() {
        let nodes = [(NodeId(2), member(&[("log.cleanup.policy", "compact")])), (NodeId(3), member(&[]))];
        assert_eq!(started(&[]).inheritance(&nodes.into())["log.cleanup.policy"].0, "compact");
    }

    #[test]
    fn names_are_shown_once() {
        let mut names: Vec<_> = shown().map(Shown::name).collect();
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
