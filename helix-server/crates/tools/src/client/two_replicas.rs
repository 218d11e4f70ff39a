//! Advice for new topics with two replicas.

use helix_platform::config::topic::ISR_SHRINK;
use helix_platform::config::topic::tier::is_true;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;

/// What to do if a topic has two replicas and stops without either.
pub(crate) fn advice(topic: &CreatableTopicResult) -> Option<String> {
    let value = |name: &str| topic.configs.iter().flatten().find(|it| &*it.name == name)?.value.as_deref();
    let min_isr = value("min.insync.replicas").and_then(|it| it.parse::<u32>().ok());
    let why = match min_isr {
        _ if topic.replication_factor != 2 => return None,
        Some(count @ 2..) => format!("{ISR_SHRINK} has no effect with min.insync.replicas={count}"),
        _ if value(ISR_SHRINK).is_some_and(is_true) => return None,
        // This is also true for a user who may not see the configuration.
        _ => format!("unlike Kafka, unless the topic has {ISR_SHRINK}=true"),
    };
    Some(format!("Helix needs both ({why}); three replicas survive the loss of a node"))
}
