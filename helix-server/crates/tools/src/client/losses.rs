//! Asks which offsets recoveries have lost. That needs only the right to describe their topics.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ops::reports::losses::{Extent, Lost, RECOVERIES_TAG};
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

use super::cluster::{Cluster, topic_name};
use super::error::ClientError;
use super::topics::TopicPartition;

#[derive(Default)]
pub(crate) struct Losses(BTreeMap<TopicPartition, Vec<Lost>>);

impl Losses {
    pub(crate) fn of(&self, partition: &TopicPartition) -> &[Lost] {
        self.0.get(partition).map_or(&[], Vec::as_slice)
    }
}

impl Cluster {
    /// The losses in the topics of these partitions.
    pub(crate) async fn losses(&mut self, partitions: &[TopicPartition]) -> Result<Losses, ClientError> {
        let names = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic));
        let topics =
            names.into_iter().map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(it))));
        let mut all = BTreeMap::new();
        for topic in self.any(&request(topics.collect()), 4..=9).await?.topics {
            all.extend(topic.partitions.iter().filter_map(|it| {
                let losses = Extent::named_in(&it.unknown_tagged_fields)?.losses;
                Some(((topic.name.as_ref()?.to_string(), it.partition_index), losses))
            }));
        }
        Ok(Losses(all))
    }

    /// Whether retention and compaction wait for the operator.
    pub(crate) async fn is_holding(&mut self) -> Result<bool, ClientError> {
        Ok(self.any(&request(Vec::new()), 4..=9).await?.unknown_tagged_fields.contains_key(&RECOVERIES_TAG))
    }
}

fn request(topics: Vec<MetadataRequestTopic>) -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(Some(topics))
        .with_allow_auto_topic_creation(false)
        .with_unknown_tagged_field(RECOVERIES_TAG, Default::default())
}
