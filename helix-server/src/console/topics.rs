//! Topics with their partitions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alarms::Alarm;
use super::configs::{self, Config};
use super::health::Nodes;
use super::pages::{Page, Wanted};
use super::refusal::Refusal;
use super::transactions;
use super::viewer::Viewer;
use crate::controller::image::TopicImage;
use crate::controller::internal_topics;
use crate::ids::NodeId;
use crate::ops::compaction_report::CompactionReport;
use crate::partition::reader::{dirt, stored_bytes};
use crate::security::acl::Operation;

/// A topic in the list.
#[derive(Debug, Default, Serialize)]
pub(super) struct TopicRow {
    name: String,
    is_internal: bool,
    partitions: usize,
    replicas: usize,
    /// Records and bytes of the partitions that have a replica on this node.
    records: i64,
    /// `records` also counts offsets without one, because of compaction or transactions.
    has_gaps: bool,
    /// `None` if the user may not see the state of the nodes.
    bytes: Option<u64>,
    /// Partitions without a replica on this node.
    elsewhere: usize,
    without_leader: usize,
    lacking_replicas: usize,
}

/// All topics that the user may see.
pub(super) fn list(viewer: &Viewer, wanted: &Wanted) -> Page<TopicRow> {
    let mut named: Vec<&Arc<TopicImage>> =
        viewer.topics().filter(|topic| wanted.names(&topic.name)).collect();
    named.sort_by_key(|&topic| (internal_topics::is_internal(topic), topic.name.as_str()));
    let (nodes, sees_cluster) = (Nodes::of(viewer), viewer.sees_cluster());
    Page::of(named, wanted.page).map(|topic| row(viewer, &nodes, topic, sees_cluster))
}

fn row(viewer: &Viewer, nodes: &Nodes<'_>, topic: &TopicImage, sees_cluster: bool) -> TopicRow {
    let mut row = TopicRow {
        name: topic.name.clone(),
        is_internal: internal_topics::is_internal(topic),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |first| first.replicas.len()),
        bytes: sees_cluster.then_some(0),
        ..TopicRow::default()
    };
    for partition in &topic.partitions {
        let health = nodes.health(partition);
        row.without_leader += usize::from(health.leader.is_none());
        row.lacking_replicas += usize::from(health.lacks_replicas());
        let Some(view) = viewer.broker().partition(partition.group) else {
            row.elsewhere += 1;
            continue;
        };
        row.has_gaps |= view.head().exists() || !view.transactions().producers().is_empty();
        row.records += (view.high_watermark() - view.log_start()).max(0);
        if let Some(bytes) = &mut row.bytes {
            *bytes += stored_bytes(viewer.broker().wal(), &view).unwrap_or(0);
        }
    }
    row
}

/// Asks for a topic and a page of its partitions.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicQuestion {
    topic: String,
    #[serde(default)]
    page: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct Topic {
    #[serde(flatten)]
    summary: TopicRow,
    list: Page<PartitionRow>,
    /// Empty if the user may not see them.
    configs: Vec<Config>,
    /// Transactions that hold up its consumers.
    alarms: Vec<Alarm>,
}

#[derive(Debug, Serialize)]
struct PartitionRow {
    partition: usize,
    leader: Option<NodeId>,
    replicas: Vec<NodeId>,
    in_sync: Vec<NodeId>,
    /// Offsets of the first record and after the last one, if this node has a replica.
    oldest: Option<i64>,
    newest: Option<i64>,
    bytes: Option<u64>,
    /// That of this node's replica.
    compaction: Option<CompactionReport>,
}

/// One topic.
pub(super) async fn show(viewer: &Viewer, question: &TopicQuestion) -> Result<Topic, Refusal> {
    let topic = viewer.topic(Operation::Describe, &question.topic)?;
    let configs = configs::of_topic(viewer, &topic.name).await.unwrap_or_default();
    let alarms = transactions::alarms(viewer, |name| name == topic.name).await;
    let (nodes, sees_cluster) = (Nodes::of(viewer), viewer.sees_cluster());
    let level = viewer.broker().image().levels().helix();
    let numbers = Page::of((0..topic.partitions.len()).collect(), question.page);
    let list = numbers.map(|number| {
        let partition = &topic.partitions[number];
        let health = nodes.health(partition);
        let view = viewer.broker().partition(partition.group);
        let bytes = view.as_ref().and_then(|view| stored_bytes(viewer.broker().wal(), view));
        PartitionRow {
            partition: number,
            leader: health.leader,
            replicas: partition.replicas.iter().map(|place| place.node).collect(),
            in_sync: health.in_sync,
            oldest: view.as_ref().map(|view| view.log_start()),
            newest: view.as_ref().map(|view| view.high_watermark()),
            bytes: bytes.filter(|_| sees_cluster),
            compaction: view
                .filter(|_| sees_cluster)
                .and_then(|view| dirt::report(viewer.broker().wal(), &view, level)),
        }
    });
    Ok(Topic { summary: row(viewer, &nodes, &topic, sees_cluster), list, configs, alarms })
}
