//! Answers nodes of 0.4.0 and earlier, which ask before each cleaner run what consumers have yet to read.

use std::collections::BTreeSet;

use helix_broker::coordinator::node_call::UnreadOnNode;
use helix_platform::config::BrokerConfig;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, config_of, is_internal};
use helix_replication::controller::image::{ClusterImage, TopicImage};

/// Declares all records unread. The caller limits that by `segment.bytes` and `segment.ms`, so it spares what
/// this release does. It would leave no room under `retention.bytes`, so those topics are left out, like
/// internal ones.
pub(super) fn everything(
    image: &ClusterImage,
    broker: &BrokerConfig,
    mut groups: BTreeSet<GroupId>,
) -> UnreadOnNode {
    let is_asked = |topic: &TopicImage| topic.partitions.iter().any(|it| groups.contains(&it.group));
    let is_left_out =
        |topic: &TopicImage| is_internal(topic) || config_of(topic, broker).retention_bytes >= 0;
    let left_out = Vec::from_iter(image.topics().filter(|topic| is_asked(topic) && is_left_out(topic)));
    for partition in left_out.iter().flat_map(|topic| &topic.partitions) {
        groups.remove(&partition.group);
    }
    UnreadOnNode {
        first: groups.into_iter().map(|group| (group, 0)).collect_map(),
        // With fewer, the caller would wait for the others, and hold up internal topics too.
        coordinators: image.topic_named(GROUPS_TOPIC).map_or(0, |topic| topic.partitions.len()),
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::NodeId;
    use helix_raft::{Incarnation, ReplicaId};
    use helix_replication::controller::commands::{BaseCommand, BrokerRegistration, NewTopic};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn topics_that_delete_by_size_are_left_out() {
        let mut image = ClusterImage::empty();
        let node = BrokerRegistration {
            node: NodeId(1),
            replica: ReplicaId(1),
            incarnation: Incarnation(1),
            host: "h".into(),
            port: 9092,
            rack: None,
        };
        image.apply(BaseCommand::RegisterBroker(node)).unwrap();
        let topics = [("compact,delete", "1000"), ("compact,delete", "-1"), ("compact", "1000")];
        let groups = topics.map(|(policy, bytes)| {
            let (name, configs) = (
                format!("t{}", image.topics().count()),
                [("cleanup.policy", policy), ("retention.bytes", bytes)],
            );
            let topic = NewTopic {
                name: name.clone(),
                topic_id: Uuid::new_v4(),
                partitions: 1,
                replication_factor: 1,
                assignments: None,
                configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            };
            image.apply(BaseCommand::CreateTopic(topic)).unwrap();
            image.topic_named(&name).unwrap().partitions[0].group
        });
        let unread = everything(&image, &BrokerConfig::default(), groups.into());
        assert_eq!(groups.map(|group| unread.first.get(&group).copied()), [None, Some(0), Some(0)]);
    }
}
