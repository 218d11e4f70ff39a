//! Internal topics.

use std::borrow::Cow;
use std::collections::BTreeMap;

use uuid::Uuid;

use super::image::TopicImage;
use crate::config::BrokerConfig;
use crate::config::topic::TopicConfig;

/// The topic that holds consumer groups and their offsets, named as in Kafka.
pub(crate) const GROUPS_TOPIC: &str = "__consumer_offsets";
/// The topic that holds the transactions, named as in Kafka.
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// Clients of earlier releases may have created a topic of that name, so the id tells which one is internal.
/// No random id has this version.
pub(crate) const TRANSACTIONS_TOPIC_ID: Uuid = Uuid::from_u128(0x4865_6c69_7854_8078_8000_0000_0000_0001);

/// Whether a topic is internal: clients may not write to it, and metadata responses mark it.
pub(crate) fn is_internal(topic: &TopicImage) -> bool {
    topic.name == GROUPS_TOPIC || topic.topic_id == TRANSACTIONS_TOPIC_ID
}

/// The configuration in force for a topic, internal or not.
pub(crate) fn config_of(topic: &TopicImage, broker: &BrokerConfig) -> TopicConfig {
    let config = TopicConfig::resolve(&own_configs(topic, broker), broker);
    if is_internal(topic) { config.of_coordinator(broker.coordinator_log_bytes) } else { config }
}

/// What a topic sets, and what the brokers set for this topic alone.
pub(crate) fn own_configs<'a>(
    topic: &'a TopicImage,
    broker: &BrokerConfig,
) -> Cow<'a, BTreeMap<String, String>> {
    let mut configs = Cow::Borrowed(&topic.configs);
    if let Some(count) = broker.transactions_min_isr().filter(|_| topic.topic_id == TRANSACTIONS_TOPIC_ID) {
        configs.to_mut().entry("min.insync.replicas".to_owned()).or_insert(count.to_string());
    }
    configs
}
