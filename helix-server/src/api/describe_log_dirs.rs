//! DescribeLogDirs (key 35): the disk space that this node's replicas use.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use helix_raft::GroupId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::context::Context;
use crate::broker::Broker;
use crate::controller::image::{PartitionImage, TopicImage};
use crate::ops::compaction_report::REPORT_TAG;
use crate::ops::tier_report::{STORE_TAG, TIER_TAG, TierReport, WHOLE_SIZE_TAG};
use crate::ordered::CollectOrdered;
use crate::partition::reader::{dirt, stored_bytes, trimmed_end};
use crate::versioned;

/// What only Helix's commands ask for.
struct Extra {
    compaction: bool,
    whole_size: bool,
    tiers: BTreeMap<GroupId, TierReport>,
}

pub(super) async fn handle(
    context: &mut Context,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let (broker, version) = (context.broker(), context.version);
    let image = broker.image();
    let requested = request.topics.as_deref().map(requested_partitions);
    let wants = |tag| request.unknown_tagged_fields.contains_key(&tag);
    let mut extra =
        Extra { compaction: wants(REPORT_TAG), whole_size: wants(WHOLE_SIZE_TAG), tiers: BTreeMap::new() };
    if wants(TIER_TAG) {
        let named = requested.iter().flatten().filter_map(|(name, _)| image.topic_named(name));
        let groups = named.flat_map(|topic| &topic.partitions).map(|it| it.group).collect();
        extra.tiers = broker.tier_reports(groups).await;
    }
    let topics = image.topics().filter_map(|topic| {
        let requested = match &requested {
            Some(requested) => Some(requested.get(topic.name.as_str())?),
            None => None,
        };
        let partitions = hosted(broker, topic, requested, &extra);
        (!partitions.is_empty()).then(|| {
            DescribeLogDirsTopic::default()
                .with_name(TopicName(StrBytes::from_string(topic.name.clone())))
                .with_partitions(partitions)
        })
    });
    let mut result = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(absolute(&broker.live_config().started().data_dir)))
        .with_topics(topics.collect());
    match broker.wal().disk_space() {
        Ok(space) if version >= 4 => {
            result.total_bytes = i64::try_from(space.total_bytes).unwrap_or(i64::MAX);
            result.usable_bytes = i64::try_from(space.free_bytes).unwrap_or(i64::MAX);
        }
        Ok(_) => {}
        Err(error) => {
            tracing::warn!(%error, "cannot read the size of the data directory's file system");
            result.error_code = ResponseError::KafkaStorageError.code();
        }
    }
    let store =
        wants(STORE_TAG).then(|| (STORE_TAG, versioned::encode(&broker.health().view().stores.own).into()));
    result.unknown_tagged_fields.extend(store);
    DescribeLogDirsResponse::default().with_results(vec![result])
}

fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}

/// The requested partitions by topic.
fn requested_partitions(topics: &[DescribableLogDirTopic]) -> HashMap<&str, HashSet<i32>> {
    let mut requested: HashMap<&str, HashSet<i32>> = HashMap::new();
    for topic in topics {
        requested.entry(topic.topic.as_str()).or_default().extend(&topic.partitions);
    }
    requested
}

/// Describes the replicas that this node has of the requested partitions, or of all.
fn hosted(
    broker: &Broker,
    topic: &TopicImage,
    requested: Option<&HashSet<i32>>,
    extra: &Extra,
) -> Vec<DescribeLogDirsPartition> {
    let numbered = topic.partitions.iter().zip(0i32..);
    let matching =
        numbered.filter(|(_, number)| requested.is_none_or(|requested| requested.contains(number)));
    matching.filter_map(|(partition, number)| describe(broker, partition, number, extra)).collect()
}

fn describe(
    broker: &Broker,
    partition: &PartitionImage,
    number: i32,
    extra: &Extra,
) -> Option<DescribeLogDirsPartition> {
    let view = broker.partition(partition.group)?;
    let bytes = stored_bytes(broker.wal(), &view).unwrap_or(0);
    let trimmed = if extra.whole_size { trimmed_end(broker.wal(), &view) } else { 0 };
    let bytes = bytes + view.segments().bytes_up_to(trimmed);
    let tier = extra.tiers.get(&view.group).and_then(|report| serde_json::to_vec(report).ok());
    let report = extra.compaction.then(|| dirt::report(broker.wal(), &view, broker.image().levels().helix()));
    let report = report.flatten().and_then(|report| serde_json::to_vec(&report).ok());
    Some(
        DescribeLogDirsPartition::default()
            .with_unknown_tagged_fields(
                [(REPORT_TAG, report), (TIER_TAG, tier)]
                    .into_iter()
                    .filter_map(|(tag, json)| Some((tag, json?.into())))
                    .collect_map(),
            )
            .with_partition_index(number)
            .with_partition_size(i64::try_from(bytes).unwrap_or(i64::MAX))
            .with_offset_lag((view.high_watermark() - view.log_end()).max(0)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_may_be_named_more_than_once() {
        let topic = |name: &'static str, partitions: &[i32]| {
            DescribableLogDirTopic::default()
                .with_topic(TopicName(StrBytes::from_static_str(name)))
                .with_partitions(partitions.to_vec())
        };
        let topics = [topic("a", &[0, 1, 0]), topic("b", &[]), topic("a", &[2])];
        let expected = [("a", HashSet::from([0, 1, 2])), ("b", HashSet::new())];
        assert_eq!(requested_partitions(&topics), expected.into());
    }
}
