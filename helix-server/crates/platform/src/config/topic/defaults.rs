//! A broker's defaults for topic configurations that have no property of their own in the broker's table.

use std::collections::BTreeMap;

use super::{DefaultValue, TOPIC_PROPERTIES, TopicConfigError, TopicProperty};

/// The name of a topic configuration's default on Kafka's brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnBrokers {
    /// Kafka has no such default.
    Nothing,
    /// This name. If it is not set, it shows the topics' default.
    Same(&'static str),
    /// This name, which is not set by default: the topics' default comes from a property in another unit.
    NotSet(&'static str),
}

impl OnBrokers {
    pub(crate) fn name(self) -> Option<&'static str> {
        match self {
            Self::Nothing => None,
            Self::Same(name) | Self::NotSet(name) => Some(name),
        }
    }
}

/// Valid values by the names of the topic configurations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicDefaults {
    values: BTreeMap<&'static str, String>,
}

impl TopicDefaults {
    /// Sets the value for all topics that do not set it themselves.
    ///
    /// # Errors
    /// As for a topic.
    pub(crate) fn set(&mut self, of: &'static TopicProperty, value: &str) -> Result<(), TopicConfigError> {
        of.check(value)?;
        self.values.insert(of.name, of.shown(value));
        Ok(())
    }

    pub(crate) fn get(&self, of: &TopicProperty) -> Option<&str> {
        self.values.get(of.name).map(String::as_str)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (*name, value.as_str()))
    }
}

/// The topic configuration whose default has that name on brokers, with the name.
pub(crate) fn find(name: &str) -> Option<(&'static str, &'static TopicProperty)> {
    all().find(|(known, _)| *known == name)
}

pub(crate) fn all() -> impl Iterator<Item = (&'static str, &'static TopicProperty)> {
    let on_brokers = |property: &TopicProperty| match property.default {
        DefaultValue::Literal { brokers, .. } => brokers.name(),
        DefaultValue::Broker(_) | DefaultValue::Retired => None,
    };
    TOPIC_PROPERTIES.iter().filter_map(move |property| Some((on_brokers(property)?, property)))
}

/// The names of these defaults on brokers.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    all().map(|(name, _)| name)
}
