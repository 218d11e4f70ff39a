//! Lets the cases that name topics also run in the versions that send topic ids.

use std::any::Any;

use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest, TopicName, TxnOffsetCommitRequest};
use uuid::Uuid;

use super::variables::Variables;

/// Gives each topic of a request about offsets its saved id, or else an id that no topic has. The encoder
/// writes the name or the id, as the version requires.
pub(super) fn add(request: &mut dyn Any, vars: &Variables) {
    let id = |name: &TopicName| vars.id(&format!("id of {}", name.as_str())).unwrap_or(Uuid::max());
    if let Some(request) = request.downcast_mut::<OffsetCommitRequest>() {
        request.topics.iter_mut().for_each(|it| it.topic_id = id(&it.name));
    } else if let Some(request) = request.downcast_mut::<TxnOffsetCommitRequest>() {
        request.topics.iter_mut().for_each(|it| it.topic_id = id(&it.name));
    } else if let Some(request) = request.downcast_mut::<OffsetFetchRequest>() {
        let topics = request.groups.iter_mut().flat_map(|group| group.topics.iter_mut().flatten());
        topics.for_each(|it| it.topic_id = id(&it.name));
    }
}
