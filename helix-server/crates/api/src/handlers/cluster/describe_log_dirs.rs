//! DescribeLogDirs (key 35): the disk space that this node's replicas use.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::take;
use std::path::Path;
use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_platform::entry::ToWal;
use helix_platform::ops::reports::compaction::REPORT_TAG;
use helix_platform::ops::reports::moves::{DEVICE_TAG, USABLE_SIZE_TAG};
use helix_platform::ops::reports::tier::{
    DescribedTier, FORGOTTEN_TAG, STORE_TAG, TIER_TAG, TierReport, WHOLE_SIZE_TAG,
};
use helix_platform::ordered::CollectOrdered;
use helix_platform::versioned;
use helix_raft::GroupId;
use helix_replication::controller::image::ClusterImage;
use helix_replication::log_dirs::{Location, LogDir, Usage};
use helix_replication::partition::reader::{dirt, stored_bytes, trimmed_end};
use helix_replication::partition::view::PartitionView;
use helix_wal::DiskSpace;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;

/// What only Helix's commands ask for.
struct Extra {
    compaction: bool,
    whole_size: bool,
    tiers: BTreeMap<GroupId, TierReport>,
}

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let (broker, version) = (&Arc::clone(&context.services.broker), context.version);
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
    let count = requested.as_ref().map(|topics| topics.values().map(HashSet::len).sum());
    context.reserve_for(count.unwrap_or_else(|| image.partition_count())).await;
    let mut topics = by_directory(broker, &image, requested.as_ref(), &extra).await;
    let device = |dir: &LogDir| {
        wants(DEVICE_TAG).then(|| (DEVICE_TAG, dir.device.to_string().into())).into_iter().collect_map()
    };
    let online = broker.dirs().online().map(|dir| {
        of_directory(dir, version, wants(USABLE_SIZE_TAG))
            .with_unknown_tagged_fields(device(dir))
            .with_topics(take(&mut topics[dir.number]))
    });
    let offline = broker
        .dirs()
        .offline()
        .into_iter()
        .map(|dir| named(&dir.path).with_error_code(ResponseError::KafkaStorageError.code()));
    let mut results = Vec::from_iter(online.chain(offline));
    for result in &mut results {
        result.is_cordoned = broker.config().is_cordoned(Path::new(result.log_dir.as_str()));
    }
    let store =
        wants(STORE_TAG).then(|| (STORE_TAG, versioned::encode(&broker.health().view().stores.own).into()));
    let forgotten =
        wants(FORGOTTEN_TAG).then(|| (FORGOTTEN_TAG, versioned::encode(image.forgotten_groups()).into()));
    results[0].unknown_tagged_fields.extend(store.into_iter().chain(forgotten));
    DescribeLogDirsResponse::default().with_results(results)
}

fn named(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path.display().to_string()))
}

fn of_directory(dir: &LogDir, version: i16, only_usable: bool) -> DescribeLogDirsResult {
    let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
    let space = match (dir.is_primary(), only_usable) {
        (true, true) => dir.wal.usable_space(),
        (true, false) => dir.wal.disk_space(),
        // The node must outlive a hang of a secondary directory.
        (false, _) => {
            let Usage { space, raw_bytes, .. } = dir.usage();
            let sized =
                |space| if only_usable { space } else { DiskSpace { total_bytes: raw_bytes, ..space } };
            space.map(sized).ok_or(std::io::ErrorKind::Other.into())
        }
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

/// Describes the replicas of the requested partitions, or of all, by the numbers of their directories.
async fn by_directory(
    broker: &Broker,
    image: &ClusterImage,
    requested: Option<&HashMap<&str, HashSet<i32>>>,
    extra: &Extra,
) -> Vec<Vec<DescribeLogDirsTopic>> {
    let mut all = vec![Vec::new(); broker.dirs().numbers().len()];
    for topic in image.topics() {
        tokio::task::consume_budget().await;
        let numbers = match requested.map(|requested| requested.get(topic.name.as_str())) {
            Some(None) => continue,
            numbers => numbers.flatten(),
        };
        let mut partitions = vec![Vec::new(); all.len()];
        for (partition, number) in topic.partitions.iter().zip(0..) {
            if numbers.is_none_or(|numbers| numbers.contains(&number)) {
                for (dir, copy) in copies(broker, partition.group, extra).into_iter().flatten() {
                    partitions[dir].push(copy.with_partition_index(number));
                }
            }
        }
        for (topics, partitions) in all.iter_mut().zip(partitions).filter(|(_, found)| !found.is_empty()) {
            let name = TopicName(StrBytes::from_string(topic.name.clone()));
            topics.push(DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions));
        }
    }
    all
}

/// The current and the future replica of a partition, each with the number of its directory. One look decides
/// both, because a move may end at any moment.
fn copies(broker: &Broker, group: GroupId, extra: &Extra) -> [Option<(usize, DescribeLogDirsPartition)>; 2] {
    let (dirs, view) = (broker.dirs(), broker.partition(group));
    if dirs.is_single() || broker.hosted().find(group).is_none() {
        return [view.map(|view| (view.dir(), describe(broker, &view, extra))), None];
    }
    let current = match (&view, dirs.locate(group)) {
        (Some(view), _) => Some((view.dir(), describe(broker, view, extra))),
        // A replica is closed for a moment at the end of its move.
        (None, Location::Online(dir)) => Some((dir, describe_files(dirs.get(dir), group, None))),
        (None, _) => None,
    };
    let is_elsewhere = |dir: &&Arc<LogDir>| current.as_ref().is_none_or(|(number, _)| *number != dir.number);
    let future = dirs.future_of(group).and_then(|id| dirs.with_id(id)).filter(is_elsewhere);
    let future =
        future.map(|dir| (dir.number, describe_files(dir, group, view.as_deref()).with_is_future_key(true)));
    [current, future]
}

/// Describes a copy that doesn't serve. Its lag counts the offsets that only the `serving` replica has.
fn describe_files(dir: &LogDir, group: GroupId, serving: Option<&PartitionView>) -> DescribeLogDirsPartition {
    let (bytes, end) = dir.wal.bounds(group.to_wal()).map_or((0, 0), |it| (it.bytes, it.next_offset.0));
    DescribeLogDirsPartition::default()
        .with_partition_size(bytes as i64)
        .with_offset_lag(serving.map_or(0, |it| (it.log_end() - end as i64).max(0)))
}

fn describe(broker: &Broker, view: &Arc<PartitionView>, extra: &Extra) -> DescribeLogDirsPartition {
    let wal = broker.wal(view);
    let trimmed = if extra.whole_size { trimmed_end(wal, view) } else { 0 };
    let bytes = stored_bytes(wal, view).unwrap_or(0) + view.segments().bytes_up_to(trimmed);
    let tier = extra.tiers.get(&view.group).cloned().and_then(|report| {
        let uploaded_end = Some(view.segments().last().map_or(0, |it| it.end));
        serde_json::to_vec(&DescribedTier { report, uploaded_end }).ok()
    });
    let report = extra.compaction.then(|| dirt::report(wal, view));
    let report = report.flatten().and_then(|report| serde_json::to_vec(&report).ok());
    let fields = [(REPORT_TAG, report), (TIER_TAG, tier)].into_iter();
    DescribeLogDirsPartition::default()
        .with_unknown_tagged_fields(fields.filter_map(|(tag, json)| Some((tag, json?.into()))).collect_map())
        .with_partition_size(i64::try_from(bytes).unwrap_or(i64::MAX))
        .with_offset_lag((view.high_watermark() - view.log_end()).max(0))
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
