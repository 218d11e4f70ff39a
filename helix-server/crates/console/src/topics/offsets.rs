//! Finds offsets of partitions: on this node if it has a replica, else on the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use helix_broker::broker::fetch::lookup;
use helix_broker::coordinator::lag;
use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::view::PartitionView;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

const LIST_OFFSETS_VERSION: i16 = 6;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A place in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spot {
    /// The first record.
    Oldest,
    /// After the last committed record.
    Newest,
    /// Before the first open transaction, or else the same.
    Stable,
    /// The first record with at least this timestamp, in milliseconds since 1970.
    Time(i64),
}

/// Partitions by topic.
pub(crate) type Partitions = BTreeMap<String, BTreeSet<i32>>;
/// Offsets by topic and partition.
pub(crate) type Offsets = BTreeMap<(String, i32), i64>;

/// A replica on this node that knows what is committed.
pub(crate) fn local(viewer: &Viewer, group: GroupId) -> Option<Arc<PartitionView>> {
    let view = viewer.broker().partition(group)?;
    view.is_current().then_some(view)
}

/// The node that can serve a partition: this one if possible, else the leader.
///
/// # Errors
/// If there is none.
pub(crate) fn source(viewer: &Viewer, group: GroupId) -> Result<NodeId, Refusal> {
    if local(viewer, group).is_some() {
        return Ok(viewer.node());
    }
    viewer.broker().live_leader(group).ok_or_else(Refusal::no_leader)
}

/// The offsets at a spot. Partitions that can't be asked are missing.
pub(crate) async fn find(viewer: &Viewer, wanted: &Partitions, spot: Spot) -> Offsets {
    let mut found = Offsets::new();
    let mut elsewhere: BTreeMap<NodeId, Partitions> = BTreeMap::new();
    for (name, numbers) in wanted {
        for number in numbers {
            let Some(group) = group_of(viewer, name, *number) else { continue };
            if let Some(view) = local(viewer, group) {
                if let Some(offset) = look_up(viewer, &view, spot).await {
                    found.insert((name.clone(), *number), offset);
                }
            } else if let Ok(node) = source(viewer, group) {
                elsewhere.entry(node).or_default().entry(name.clone()).or_default().insert(*number);
            }
        }
    }
    let asked = elsewhere.into_iter().map(|(node, partitions)| ask(viewer, node, partitions, spot));
    found.extend(join_all(asked).await.into_iter().flatten());
    found
}

/// The same within one topic, by partition.
pub(crate) async fn in_topic(
    viewer: &Viewer,
    topic: &str,
    numbers: &BTreeSet<i32>,
    spot: Spot,
) -> BTreeMap<i32, i64> {
    let found = find(viewer, &Partitions::from([(topic.to_owned(), numbers.clone())]), spot).await;
    found.into_iter().map(|((_, number), offset)| (number, offset)).collect_map()
}

/// The numbers of a topic's partitions.
pub(crate) fn numbers(topic: &TopicImage) -> BTreeSet<i32> {
    (0..).take(topic.partitions.len()).collect()
}

/// The partition that the user has named, or else all.
pub(crate) fn chosen(topic: &TopicImage, named: Option<i32>) -> Result<BTreeSet<i32>, Refusal> {
    match named {
        None => Ok(numbers(topic)),
        Some(number) if usize::try_from(number).is_ok_and(|at| at < topic.partitions.len()) => {
            Ok([number].into())
        }
        Some(number) => Err(Refusal::unknown(format!("topic {} has no partition {number}", topic.name))),
    }
}

/// The Raft group of a partition.
fn group_of(viewer: &Viewer, topic: &str, number: i32) -> Option<GroupId> {
    Some(viewer.image.topic_named(topic)?.partitions.get(usize::try_from(number).ok()?)?.group)
}

/// Moves the ends of partitions back to their last records, up to which lag counts.
pub(crate) async fn records_ends(viewer: &Viewer, mut ends: Offsets) -> Offsets {
    let group = |(topic, number): &(String, i32)| group_of(viewer, topic, *number);
    let empty = lag::empty_ends(viewer.broker(), ends.keys().filter_map(group).collect()).await;
    for (key, end) in &mut ends {
        *end = group(key).and_then(|group| empty.get(&group)).map_or(*end, |empty| empty.start.min(*end));
    }
    ends
}

async fn look_up(viewer: &Viewer, view: &Arc<PartitionView>, spot: Spot) -> Option<i64> {
    match spot {
        Spot::Oldest => Some(view.log_start()),
        Spot::Newest => Some(view.high_watermark()),
        Spot::Stable => Some(view.last_stable()),
        Spot::Time(target_ms) => {
            let found = lookup::first_at_or_after(viewer.broker(), view, target_ms).await.ok()?;
            Some(found.map_or_else(|| view.high_watermark(), |found| found.offset))
        }
    }
}

/// Asks the leader of these partitions.
async fn ask(viewer: &Viewer, node: NodeId, partitions: Partitions, spot: Spot) -> Offsets {
    let mut found = request(viewer, node, &partitions, spot).await;
    if matches!(spot, Spot::Time(_)) {
        // Nothing is that new.
        let missing = found.iter().filter(|(_, offset)| **offset < 0).map(|(key, _)| key.clone());
        let missing: Vec<(String, i32)> = missing.collect();
        if !missing.is_empty() {
            let ends = request(viewer, node, &partitions, Spot::Newest).await;
            found.extend(missing.into_iter().filter_map(|key| ends.get(&key).map(|end| (key, *end))));
        }
    }
    found.retain(|_, offset| *offset >= 0);
    found
}

async fn request(viewer: &Viewer, node: NodeId, partitions: &Partitions, spot: Spot) -> Offsets {
    let timestamp = match spot {
        Spot::Oldest => EARLIEST,
        Spot::Newest | Spot::Stable => LATEST,
        Spot::Time(target_ms) => target_ms.max(0),
    };
    let partition = |number: &i32| {
        ListOffsetsPartition::default().with_partition_index(*number).with_timestamp(timestamp)
    };
    let topics = partitions.iter().map(|(name, numbers)| {
        ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.clone())))
            .with_partitions(numbers.iter().map(partition).collect())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level((spot == Spot::Stable).into())
        .with_topics(topics.collect());
    let Ok(response) = viewer.call_on(node, LIST_OFFSETS_VERSION, &request).await else {
        return Offsets::new();
    };
    let answered = response.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| (name.clone(), partition))
    });
    answered
        .filter(|(_, partition)| partition.error_code == 0)
        .map(|(name, partition)| ((name, partition.partition_index), partition.offset))
        .collect_map()
}
