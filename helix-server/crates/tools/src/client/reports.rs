//! Asks the leaders of partitions how their compaction or tiering is doing. Only Helix knows.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use serde::de::DeserializeOwned;

use super::cluster::{Cluster, topic_name};
use super::topics::{Topic, TopicPartition};

impl Cluster {
    /// A partition is missing if it has no report with this tag, or if its leader can't or may not tell.
    pub(crate) async fn reports<T: DeserializeOwned>(
        &mut self,
        tag: i32,
        topics: &[&Topic],
    ) -> BTreeMap<TopicPartition, T> {
        self.reports_and_leaders(tag, topics).await.0
    }

    /// Also returns the leaders that have answered.
    pub(crate) async fn reports_and_leaders<T: DeserializeOwned>(
        &mut self,
        tag: i32,
        topics: &[&Topic],
    ) -> (BTreeMap<TopicPartition, T>, Vec<i32>) {
        let mut led: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for topic in topics {
            for (leader, index) in topic.partitions.iter().filter_map(|it| Some((it.leader?, it.index))) {
                led.entry(leader).or_default().entry(&topic.name).or_default().push(index);
            }
        }
        let (mut reports, mut leaders) = (BTreeMap::new(), Vec::new());
        for (node, topics) in led {
            let Ok(response) = self.node(node, &request(tag, topics), 2..=4).await else { continue };
            leaders.extend((response.error_code == 0).then_some(node));
            for topic in response.results.iter().flat_map(|disk| &disk.topics) {
                reports.extend(topic.partitions.iter().filter_map(|partition| {
                    let report = serde_json::from_slice(partition.unknown_tagged_fields.get(&tag)?).ok()?;
                    Some(((topic.name.as_str().to_owned(), partition.partition_index), report))
                }));
            }
        }
        (reports, leaders)
    }
}

fn request(tag: i32, topics: BTreeMap<&str, Vec<i32>>) -> DescribeLogDirsRequest {
    let topic = |(name, partitions)| {
        DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(partitions)
    };
    DescribeLogDirsRequest::default()
        .with_topics(Some(topics.into_iter().map(topic).collect()))
        .with_unknown_tagged_field(tag, Bytes::new())
}
