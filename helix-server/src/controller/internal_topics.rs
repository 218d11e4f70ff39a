//! Internal topics.

use uuid::Uuid;

use super::image::TopicImage;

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
