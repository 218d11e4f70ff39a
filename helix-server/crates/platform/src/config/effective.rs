//! The values in force when a node starts, for `helix-server check` and for the log.

use super::live::DEFAULT_REPLICAS;
use super::properties::CLUSTER_REPLICAS;
use super::topic::{DefaultValue, defaults};
use super::{BrokerConfig, PROPERTIES, SETTINGS, ServerConfig};
use crate::secrets;

/// A value in force.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveValue {
    /// Name of the setting or property.
    pub name: &'static str,
    /// The value; `None` if it is not set.
    pub value: Option<String>,
    /// Where it was set; `None` for a default.
    pub place: Option<String>,
    /// Whether it differs from the default.
    pub(crate) is_changed: bool,
}

impl ServerConfig {
    /// With the defaults that follow from the number of peers. A running node counts its cluster's nodes
    /// instead.
    #[must_use]
    pub fn for_new_cluster(mut self) -> Self {
        if self.peers.len() >= CLUSTER_REPLICAS as usize
            && !self.provenance.places.contains_key(DEFAULT_REPLICAS)
        {
            self.broker.default_replication_factor = CLUSTER_REPLICAS;
        }
        self
    }
}

/// All values in force when the node starts: settings first, each table in its order.
pub fn effective(config: &ServerConfig) -> Vec<EffectiveValue> {
    let entry = |name, value: Option<String>, default: Option<String>| {
        let place = config.provenance.places.get(name).cloned();
        let is_changed = place.is_some() && value != default;
        EffectiveValue { name, is_changed, value: value.as_deref().map(secrets::hidden_in_value), place }
    };
    let untouched = super::resolve(Vec::new()).ok();
    let settings = SETTINGS.iter().map(|setting| {
        let default = untouched.as_ref().and_then(setting.show);
        entry(setting.name, (setting.show)(config), default)
    });
    let defaults = BrokerConfig::default();
    let properties = PROPERTIES
        .iter()
        .map(|property| entry(property.name, property.value(&config.broker), property.value(&defaults)));
    // Defaults for topics are listed only if they were set.
    let of_topics = defaults::all().filter(|(name, _)| config.provenance.places.contains_key(name)).map(
        |(name, topic)| {
            let default = match topic.default {
                DefaultValue::Literal { value, .. } => Some(value.to_owned()),
                DefaultValue::Broker(_) | DefaultValue::Retired => None,
            };
            entry(name, config.broker.topic_defaults.get(topic).map(str::to_owned), default)
        },
    );
    settings.chain(properties).chain(of_topics).collect()
}
