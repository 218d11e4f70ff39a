//! Internal topics.

use std::borrow::Cow;
use std::collections::BTreeMap;

use helix_platform::config::BrokerConfig;
use helix_platform::config::topic::{REGISTRY, TopicConfig};
use helix_platform::security::acl::{AccessRequest, CLUSTER, Operation, ResourceKind};
use uuid::Uuid;

use super::{ClusterImage, TopicImage};

/// The topic that holds consumer groups and their offsets, named as in Kafka.
pub const GROUPS_TOPIC: &str = "__consumer_offsets";
/// The topic that holds the transactions, named as in Kafka.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// Clients of earlier releases may have created a topic of that name, so the id tells which one is internal.
/// No random id has this version.
pub const TRANSACTIONS_TOPIC_ID: Uuid = Uuid::from_u128(0x4865_6c69_7854_8078_8000_0000_0000_0001);

/// The topic of the schema registry. Clients see an ordinary one, so mirrors and backups carry it.
pub const SCHEMAS_TOPIC: &str = "_schemas";

impl TopicImage {
    /// `None` unless Helix's registry owns this topic.
    pub fn registry_gaps(&self) -> Option<i32> {
        (self.name == SCHEMAS_TOPIC).then(|| self.configs.get(REGISTRY)?.parse().ok())?
    }

    pub fn is_registry(&self) -> bool {
        self.registry_gaps().is_some()
    }
}

impl ClusterImage {
    /// The right that a request really needs. The registry's topic has the schemas of all others.
    pub fn needed<'a>(&self, request: AccessRequest<'a>) -> AccessRequest<'a> {
        let is_guarded = request.name == SCHEMAS_TOPIC
            && request.kind == ResourceKind::Topic
            && matches!(request.operation, Operation::Read | Operation::AlterConfigs)
            && self.topic_named(SCHEMAS_TOPIC).is_some_and(|it| it.is_registry());
        if is_guarded {
            AccessRequest {
                operation: Operation::Alter,
                kind: ResourceKind::Cluster,
                name: CLUSTER,
                ..request
            }
        } else {
            request
        }
    }
}

/// Whether only a coordinator writes a topic.
pub fn is_coordinated(topic: &TopicImage) -> bool {
    is_internal(topic) || topic.is_registry()
}

/// Whether a topic is internal: clients may not write to it, and metadata responses mark it.
pub fn is_internal(topic: &TopicImage) -> bool {
    topic.name == GROUPS_TOPIC || topic.topic_id == TRANSACTIONS_TOPIC_ID
}

/// The configuration in force for a topic, internal or not.
pub fn config_of(topic: &TopicImage, broker: &BrokerConfig) -> TopicConfig {
    let mut config = TopicConfig::resolve(&own_configs(topic, broker), broker);
    // A longer log would make a coordinator load slowly.
    config.compaction.spares_newest = !is_internal(topic);
    if is_coordinated(topic) { config.of_coordinator(broker.coordinator_log_bytes) } else { config }
}

/// What a topic sets, and what the brokers set for this topic alone.
pub fn own_configs<'a>(topic: &'a TopicImage, broker: &BrokerConfig) -> Cow<'a, BTreeMap<String, String>> {
    let mut configs = Cow::Borrowed(&topic.configs);
    if topic.is_registry() {
        configs.to_mut().insert("helix.write.durability".to_owned(), "fsync".to_owned());
    }
    if let Some(count) =
        broker.transaction_state_log_min_isr.filter(|_| topic.topic_id == TRANSACTIONS_TOPIC_ID)
    {
        configs.to_mut().entry("min.insync.replicas".to_owned()).or_insert(count.to_string());
    }
    configs
}
