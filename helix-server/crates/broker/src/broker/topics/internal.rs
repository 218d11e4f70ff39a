//! The topics in which coordinators keep their logs, ready to be created.

use std::collections::BTreeMap;

use helix_platform::config::topic::REGISTRY;
use helix_replication::controller::commands::NewTopic;
use helix_replication::controller::image::TopicImage;
use helix_replication::controller::image::internal_topics::{
    GROUPS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, TRANSACTIONS_TOPIC_ID, config_of, is_coordinated,
};

use crate::broker::Broker;

/// The number of replicas, as in Kafka, if the cluster has enough nodes.
const REPLICAS: usize = 3;

impl Broker {
    /// The topic that holds consumer groups.
    pub(super) fn groups_topic(&self) -> NewTopic {
        let config = self.config();
        self.internal_topic(
            GROUPS_TOPIC,
            config.offsets_topic_num_partitions,
            config.offsets_topic_replication_factor,
        )
    }

    /// The topic of the registry.
    pub(crate) fn schemas_topic(&self) -> NewTopic {
        let mut topic = self.internal_topic(SCHEMAS_TOPIC, 1, self.config().offsets_topic_replication_factor);
        topic.configs.insert(REGISTRY.to_owned(), "0".to_owned());
        topic
    }

    /// The topic that holds the transactions.
    pub(super) fn transactions_topic(&self) -> NewTopic {
        let config = self.config();
        let topic = self.internal_topic(
            TRANSACTIONS_TOPIC,
            config.transaction_state_log_num_partitions,
            config.transaction_state_log_replication_factor,
        );
        NewTopic { topic_id: TRANSACTIONS_TOPIC_ID, ..topic }
    }

    /// The number of replicas that an internal topic should have at least; `None` for other topics.
    pub(crate) fn internal_replicas(&self, topic: &TopicImage) -> Option<usize> {
        let configured = match topic.name.as_str() {
            _ if !is_coordinated(topic) => return None,
            GROUPS_TOPIC | SCHEMAS_TOPIC => self.config().offsets_topic_replication_factor,
            _ => self.config().transaction_state_log_replication_factor,
        };
        Some(configured.and_then(|replicas| usize::try_from(replicas).ok()).unwrap_or(REPLICAS))
    }

    /// Why an internal topic can't be created or written, as far as the metadata and the leaders tell.
    pub(crate) fn internal_obstacle(&self, name: &str) -> Option<String> {
        let (image, config) = (self.image(), self.config());
        let (prefix, replicas, minimum) = match name {
            GROUPS_TOPIC | SCHEMAS_TOPIC => {
                ("offsets.topic", config.offsets_topic_replication_factor, "its min.insync.replicas")
            }
            _ => (
                "transaction.state.log",
                config.transaction_state_log_replication_factor,
                "its min.insync.replicas or transaction.state.log.min.isr",
            ),
        };
        let Some(topic) = image.topic_named(name) else {
            let (replicas, nodes) = (usize::try_from(replicas?).ok()?, self.cluster_size());
            return (replicas > nodes).then(|| format!("It can't be created: {prefix}.replication.factor is {replicas}, and the cluster has {nodes} node(s). \
                     Lower it, or add nodes."));
        };
        if !is_coordinated(topic) {
            return Some("A client has created a topic of this name: delete it.".to_owned());
        }
        let required = config_of(topic, &config).min_insync_replicas as usize;
        let stopped = topic
            .partitions
            .iter()
            .filter(|partition| {
                let leader =
                    self.running_leader(partition.group).and_then(|_| self.leaders().get(partition.group));
                leader.is_none_or(|it| it.in_sync.len() < required.min(image.expected_in_sync(partition)))
            })
            .count();
        (stopped > 0).then(|| format!("{stopped} of its partitions have no leader, or fewer than {required} replica(s) in sync. Start the nodes \
                 that are down, or lower {minimum}."))
    }

    fn internal_topic(&self, name: &str, partitions: i32, replicas: Option<i16>) -> NewTopic {
        let config = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let usual_replicas = i16::try_from(self.cluster_size().min(REPLICAS)).unwrap_or(1);
        NewTopic {
            name: name.to_owned(),
            topic_id: self.env().random_uuid(),
            partitions,
            replication_factor: replicas.unwrap_or(usual_replicas),
            assignments: None,
            configs: BTreeMap::from([
                config("cleanup.policy", "compact"),
                config("compression.type", "producer"),
            ]),
        }
    }
}
