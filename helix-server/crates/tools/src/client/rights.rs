//! Asks what the user may do, for requests that a command can do without. Brokers would log them as denied.

use std::collections::BTreeSet;

use helix_platform::security::acl::Operation;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

use super::cluster::{Cluster, topic_name};
use super::topics::TopicPartition;

impl Cluster {
    /// Leaves out what the user may not read.
    pub(crate) async fn readable(&mut self, mut partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        let names = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        let denied = self.denied(names, Operation::Read).await;
        partitions.retain(|(topic, _)| !denied.contains(topic));
        partitions
    }

    /// Those of the topics for which the user lacks a right.
    pub(crate) async fn denied(&mut self, names: BTreeSet<&str>, operation: Operation) -> BTreeSet<String> {
        let topics =
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        // Brokers without these versions refuse the request itself instead.
        let topics = self.any(&request, 8..=9).await.map(|response| response.topics).unwrap_or_default();
        let denied =
            topics.iter().filter(|topic| topic.topic_authorized_operations & (1 << operation.code()) == 0);
        denied.filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect()
    }
}
