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
use crate::entry::ToWal;
use crate::log_dirs::{Location, LogDir};
use crate::ops::compaction_report::REPORT_TAG;
use crate::ops::move_report::DEVICE_TAG;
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
    let topics = |dir: &LogDir| {
        Vec::from_iter(image.topics().filter_map(|topic| {
            let requested = match &requested {
                Some(requested) => Some(requested.get(topic.name.as_str())?),
                None => None,
            };
            let partitions = hosted(broker, dir, topic, requested, &extra);
            (!partitions.is_empty()).then(|| {
                DescribeLogDirsTopic::default()
                    .with_name(TopicName(StrBytes::from_string(topic.name.clone())))
                    .with_partitions(partitions)
            })
        }))
    };
    let device = |dir: &LogDir| {
        wants(DEVICE_TAG).then(|| (DEVICE_TAG, dir.device.to_string().into())).into_iter().collect_map()
    };
    let online = broker.dirs().online().map(|dir| {
        of_directory(dir, version).with_unknown_tagged_fields(device(dir)).with_topics(topics(dir))
    });
    let offline = broker
        .dirs()
        .offline()
        .into_iter()
        .map(|dir| named(&dir.path).with_error_code(ResponseError::KafkaStorageError.code()));
    let mut results = Vec::from_iter(online.chain(offline));
    let store =
        wants(STORE_TAG).then(|| (STORE_TAG, versioned::encode(&broker.health().view().stores.own).into()));
    results[0].unknown_tagged_fields.extend(store);
    DescribeLogDirsResponse::default().with_results(results)
}

fn named(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path.display().to_string()))
}

fn of_directory(dir: &LogDir, version: i16) -> DescribeLogDirsResult {
    let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
    // The node must outlive a hang of the others.
    let space = if dir.is_primary() {
        dir.wal.disk_space()
    } else {
        dir.usage().space.ok_or(std::io::ErrorKind::Other.into())
    };
    match space {
        Ok(space) if version >= 4 => named(&dir.path)
            .with_total_bytes(signed(space.total_bytes))
            .with_usable_bytes(signed(space.free_bytes)),
        Ok(_) => named(&dir.path),
        Err(error) => {
            tracing::warn!(%error, path = %dir.path.display(), "cannot read the size of a file system");
            named(&dir.path).with_error_code(ResponseError::KafkaStorageError.code())
        }
    }
}

/// The requested partitions by topic.
fn requested_partitions(topics: &[DescribableLogDirTopic]) -> HashMap<&str, HashSet<i32>> {
    let mut requested: HashMap<&str, HashSet<i32>> = HashMap::new();
    for topic in topics {
        requested.entry(topic.topic.as_str()).or_default().extend(&topic.partitions);
    }
    requested
}

/// Describes the replicas that a directory has of the requested partitions, or of all.
fn hosted(
    broker: &Broker,
    dir: &LogDir,
    topic: &TopicImage,
    requested: Option<&HashSet<i32>>,
    extra: &Extra,
) -> Vec<DescribeLogDirsPartition> {
    let numbered = topic.partitions.iter().zip(0i32..);
    let matching =
        numbered.filter(|(_, number)| requested.is_none_or(|requested| requested.contains(number)));
    matching.filter_map(|(partition, number)| describe(broker, dir, partition, number, extra)).collect()
}

fn describe(
    broker: &Broker,
    dir: &LogDir,
    partition: &PartitionImage,
    number: i32,
    extra: &Extra,
) -> Option<DescribeLogDirsPartition> {
    let is_future = broker.dirs().future_of(partition.group) == Some(dir.id);
    let view = broker.partition(partition.group);
    if view.as_ref().is_none_or(|it| it.dir() != dir.number) {
        // A replica is closed for a moment at the end of its move.
        let is_closed = broker.dirs().locate(partition.group) == Location::Online(dir.number)
            && dir.has_entries(partition.group)
            && !broker.dirs().is_single();
        (is_future || is_closed).then(|| broker.hosted().find(partition.group).map(drop))??;
        let (bytes, end) =
            dir.wal.bounds(partition.group.to_wal()).map_or((0, 0), |it| (it.bytes, it.next_offset.0));
        let copy =
            DescribeLogDirsPartition::default().with_partition_index(number).with_is_future_key(is_future);
        return Some(
            copy.with_partition_size(bytes as i64)
                .with_offset_lag(view.map_or(0, |it| (it.log_end() - end as i64).max(0))),
        );
    }
    let view = view?;
    let bytes = stored_bytes(broker.wal(&view), &view).unwrap_or(0);
    let trimmed = if extra.whole_size { trimmed_end(broker.wal(&view), &view) } else { 0 };
    let bytes = bytes + view.segments().bytes_up_to(trimmed);
    let tier = extra.tiers.get(&view.group).and_then(|report| serde_json::to_vec(report).ok());
    let report =
        extra.compaction.then(|| dirt::report(broker.wal(&view), &view, broker.image().levels().helix()));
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
