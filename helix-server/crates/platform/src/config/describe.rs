//! The data of DescribeConfigs: every configuration with its value, its source, and the values that it
//! overrides.

use super::BrokerConfig;
use super::group::table::{GROUP_PROPERTIES, GroupProperty, Values};
use super::live::{Altered, LiveConfig, Overrides, Shown, find, shown};
use super::topic::{
    DefaultValue, MIRROR_REPORT, OF_MIRRORS, REGISTRY, TOPIC_PROPERTIES, TopicConfig, TopicProperty,
};
use super::value::kind::ConfigKind;

/// The source of a value, with its number in DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set for the topic.
    DynamicTopic = 1,
    /// Altered for this broker.
    DynamicBroker = 2,
    /// Altered for all brokers.
    DynamicDefaultBroker = 3,
    /// Set when the node was started.
    StaticBroker = 4,
    /// Not set anywhere.
    Default = 5,
    /// Set for the group.
    DynamicGroup = 8,
}

/// A configuration as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// Its name.
    pub name: &'static str,
    /// The value in force.
    pub value: Option<String>,
    /// Its type.
    pub kind: ConfigKind,
    /// The source of the value.
    pub source: ConfigSource,
    /// Whether it can only be set when the node starts.
    pub read_only: bool,
    /// What it does.
    pub doc: &'static str,
    /// All values that are set, the one in force first.
    pub synonyms: Vec<ConfigSynonym>,
}

/// A value that would be in force without those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// Name of the configuration that sets it.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The source of the value.
    pub source: ConfigSource,
}

/// The configuration of a topic with these overrides, on a broker with these alterations.
pub fn topic(live: &LiveConfig, own: &Overrides, altered: Altered<'_>) -> Vec<ConfigEntry> {
    let of_node = live.under(altered);
    let config = live.agreed(of_node.clone(), altered);
    let is_shown = |property: &&TopicProperty| {
        property.default != DefaultValue::Retired
            || (own.contains_key(property.name) && property.name != MIRROR_REPORT)
    };
    let shown = TOPIC_PROPERTIES.iter().filter(is_shown);
    let (is_overruled, source) = (config != of_node, ConfigSource::StaticBroker);
    let entry = |property: &TopicProperty| {
        let mut entry = topic_entry(live, &config, property, own, altered);
        if is_overruled && entry.value != topic_entry(live, &of_node, property, own, altered).value {
            // It comes from another node.
            let name = entry.synonyms.first().map_or(entry.name, |first| first.name);
            entry
                .synonyms
                .insert(0, ConfigSynonym { name, value: entry.value.clone().unwrap_or_default(), source });
            entry.source = source;
        }
        entry
    };
    shown.map(entry).collect()
}

fn topic_entry(
    live: &LiveConfig,
    config: &BrokerConfig,
    property: &TopicProperty,
    own: &Overrides,
    altered: Altered<'_>,
) -> ConfigEntry {
    let default = match property.default {
        DefaultValue::Broker("log.retention.ms") => Some(config.retention_ms().to_string()),
        // `flush.messages` can set it too.
        DefaultValue::Broker(name @ "helix.write.durability") => TopicConfig::resolve(own, config)
            .write_durability
            .map(|durability| durability.name().to_owned())
            .or_else(|| find(name).and_then(|shown| live.value(config, shown))),
        DefaultValue::Broker(name) => find(name).and_then(|shown| live.value(config, shown)),
        DefaultValue::Literal { value, .. } => {
            Some(config.topic_defaults.get(property).unwrap_or(value).to_owned())
        }
        DefaultValue::Retired => None,
    };
    let own = own.get(property.name);
    let given = own.map(|value| ConfigSynonym {
        name: property.name,
        value: property.shown(value),
        source: ConfigSource::DynamicTopic,
    });
    let of_broker = match property.default {
        DefaultValue::Broker(name) => Some(name),
        DefaultValue::Literal { brokers, .. } => brokers.name(),
        DefaultValue::Retired => None,
    };
    let of_broker = of_broker.into_iter().flat_map(|name| broker_synonyms(live, name, altered));
    let synonyms: Vec<_> = given.into_iter().chain(of_broker).collect();
    ConfigEntry {
        name: property.name,
        value: own.map(|value| property.shown(value)).or(default),
        kind: property.kind,
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        read_only: OF_MIRRORS.contains(&property.name) || property.name == REGISTRY,
        doc: property.doc,
        synonyms,
    }
}

/// The configuration of a group with these overrides.
pub fn group(live: &LiveConfig, own: &Overrides, altered: Altered<'_>) -> Vec<ConfigEntry> {
    let config = live.under(altered);
    let entry = |property: &GroupProperty| {
        let (name, source) = (property.name, ConfigSource::DynamicGroup);
        let given = own.get(name).map(|value| ConfigSynonym { name, value: value.clone(), source });
        let (kind, doc, inherited) = match property.values {
            Values::Number { of_broker, .. } => (
                ConfigKind::Int,
                find(of_broker).map_or("", |shown| shown.doc()),
                broker_synonyms(live, of_broker, altered),
            ),
            Values::Text { kind, doc, default, .. } => (
                kind,
                doc,
                vec![ConfigSynonym { name, value: default.to_owned(), source: ConfigSource::Default }],
            ),
        };
        let synonyms: Vec<_> = given.into_iter().chain(inherited).collect();
        ConfigEntry {
            name,
            value: Some(property.in_force(&config, own)),
            kind,
            source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
            read_only: false,
            doc,
            synonyms,
        }
    };
    GROUP_PROPERTIES.iter().map(entry).collect()
}

/// The configuration of this broker.
pub fn broker(live: &LiveConfig, altered: Altered<'_>) -> Vec<ConfigEntry> {
    let config = live.under(altered);
    let entry = |shown: Shown| {
        let synonyms = broker_synonyms(live, shown.name(), altered);
        let value = match shown {
            // It has no effect, so it is shown only if it is set.
            Shown::Inert(..) => Some(synonyms.first()?.value.clone()),
            _ => live.value(&config, shown),
        };
        Some(ConfigEntry {
            name: shown.name(),
            value,
            kind: shown.kind(),
            source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
            read_only: !shown.is_dynamic(),
            doc: shown.doc(),
            synonyms,
        })
    };
    shown().filter_map(entry).collect()
}

/// The configurations that were altered for all brokers.
pub fn all_brokers(everywhere: &Overrides) -> Vec<ConfigEntry> {
    let source = ConfigSource::DynamicDefaultBroker;
    let altered = everywhere.iter().filter_map(|(name, value)| Some((find(name)?, value)));
    altered
        .map(|(shown, value)| ConfigEntry {
            name: shown.name(),
            value: Some(value.clone()),
            kind: shown.kind(),
            source,
            read_only: !shown.is_dynamic(),
            doc: shown.doc(),
            synonyms: vec![ConfigSynonym { name: shown.name(), value: value.clone(), source }],
        })
        .collect()
}

/// The values of a broker configuration, in order of precedence. As in Kafka, values under a synonym are
/// listed only after one under this name.
fn broker_synonyms(live: &LiveConfig, name: &'static str, altered: Altered<'_>) -> Vec<ConfigSynonym> {
    use ConfigSource::{Default, DynamicBroker, DynamicDefaultBroker, StaticBroker};
    let mut found = Vec::new();
    let names = Shown::synonyms(name);
    for source in [DynamicBroker, DynamicDefaultBroker, StaticBroker, Default] {
        for name in &names {
            let value = match source {
                DynamicBroker => altered.here.get(*name).cloned(),
                DynamicDefaultBroker => altered.everywhere.get(*name).cloned(),
                StaticBroker => find(name).and_then(|shown| live.given_value(shown)),
                _ => find(name).and_then(|shown| live.default_value(shown)),
            };
            found.extend(value.map(|value| ConfigSynonym { name, value, source }));
        }
    }
    found.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::{Given, resolve};

    fn live(values: &[(&str, &str)]) -> LiveConfig {
        let given = |(name, value): &(&str, &str)| Given::by_set(name, value);
        LiveConfig::new(Arc::new(resolve(values.iter().map(given).collect()).unwrap()))
    }

    fn one(name: &str, value: &str) -> Overrides {
        [(name.to_owned(), value.to_owned())].into()
    }

    fn shown_as(entry: &ConfigEntry) -> String {
        let value = entry.value.as_deref().unwrap_or("null");
        let synonyms = entry.synonyms.iter().map(|s| format!("{}={}:{:?}", s.name, s.value, s.source));
        format!("{value} {:?} {}", entry.source, synonyms.collect::<Vec<_>>().join(","))
    }

    fn topic_shown(live: &LiveConfig, name: &str, own: &Overrides, altered: Altered<'_>) -> String {
        shown_as(topic(live, own, altered).iter().find(|entry| entry.name == name).unwrap())
    }

    // The expected values are Apache Kafka 4.1's in the same situation. Altered values are shown before they
    // are in force.
    #[test]
    fn topic_configurations_show_the_sources_of_their_values() {
        let (none, live) = (Overrides::new(), live(&[("log.retention.hours", "100")]));
        let untouched = Altered { everywhere: &none, here: &none };
        assert_eq!(
            topic_shown(&live, "cleanup.policy", &none, untouched),
            "delete Default log.cleanup.policy=delete:Default"
        );
        assert_eq!(topic_shown(&live, "segment.ms", &none, untouched), "604800000 Default ");
        assert_eq!(topic_shown(&live, "retention.ms", &none, untouched), "360000000 Default ");
        let live = self::live(&[("log.retention.hours", "100"), ("log.roll.ms", "60000")]);
        assert_eq!(
            topic_shown(&live, "segment.ms", &none, untouched),
            "60000 StaticBroker log.roll.ms=60000:StaticBroker"
        );
        let own = one("retention.ms", "12345");
        assert_eq!(
            topic_shown(&live, "retention.ms", &own, untouched),
            "12345 DynamicTopic retention.ms=12345:DynamicTopic"
        );
        let everywhere = one("log.retention.ms", "777777");
        let altered = Altered { everywhere: &everywhere, here: &none };
        assert_eq!(
            topic_shown(&live, "retention.ms", &own, altered),
            "12345 DynamicTopic retention.ms=12345:DynamicTopic,log.retention.ms=777777:DynamicDefaultBroker,\
             log.retention.hours=100:StaticBroker,log.retention.hours=168:Default"
        );
        assert!(
            topic_shown(&live, "retention.ms", &none, altered).starts_with("777777 DynamicDefaultBroker")
        );
    }

    #[test]
    fn broker_configurations_show_the_sources_of_their_values() {
        let (none, live) = (Overrides::new(), live(&[("log.retention.hours", "100"), ("node-id", "7")]));
        let here = one("message.max.bytes", "999999");
        let altered = Altered { everywhere: &none, here: &here };
        let all = broker(&live, altered);
        let described = |name: &str| {
            let entry = all.iter().find(|entry| entry.name == name).unwrap();
            format!("{} {}", shown_as(entry), if entry.read_only { "read-only" } else { "dynamic" })
        };
        assert_eq!(
            described("message.max.bytes"),
            "999999 DynamicBroker message.max.bytes=999999:DynamicBroker,message.max.bytes=1048588:Default dynamic"
        );
        assert_eq!(
            described("log.retention.hours"),
            "100 StaticBroker log.retention.hours=100:StaticBroker,log.retention.hours=168:Default read-only"
        );
        assert_eq!(described("log.retention.ms"), "null Default  dynamic");
        assert_eq!(described("node.id"), "7 StaticBroker node.id=7:StaticBroker read-only");
        assert_eq!(described("broker.rack"), "null Default  read-only");
    }

    #[test]
    fn all_brokers_show_only_altered_configurations() {
        let everywhere = one("log.retention.ms", "88888");
        let entries = all_brokers(&everywhere);
        assert_eq!(entries.len(), 1);
        assert_eq!(
            shown_as(&entries[0]),
            "88888 DynamicDefaultBroker log.retention.ms=88888:DynamicDefaultBroker"
        );
    }
}
