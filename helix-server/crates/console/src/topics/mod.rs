//! Topics with their partitions, and what they take of the disks.

pub(crate) mod changes;
pub(crate) mod offsets;
mod usage;

use std::collections::BTreeMap;

use helix_broker::broker::usage::DiskUse;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::Rates;
use helix_platform::ops::reports::compaction::CompactionReport;
use helix_platform::ops::reports::losses::{Lost, in_gaps};
use helix_platform::ops::reports::tier::TierReport;
use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::Operation;
use helix_replication::controller::image::{TopicImage, internal_topics};
use helix_replication::partition::reader::dirt;
use serde::{Deserialize, Serialize};

use self::usage::{ClusterUse, may_be_tiered};
use super::cluster::alarms::Alarm;
use super::cluster::health::Nodes;
use super::cluster::log_dirs::{self, LogDirRow};
use super::cluster::transactions;
use super::configs::{self, Config, Resource};
use super::http::pages::{Order, Page, Wanted};
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;
use super::subjects;

/// A topic in the list. Sizes and traffic are `None` if the user may not see the state of the nodes.
#[derive(Debug, Default, Serialize)]
pub(super) struct TopicRow {
    name: String,
    is_internal: bool,
    is_mirror: bool,
    partitions: usize,
    replicas: usize,
    records: i64,
    /// `records` also counts offsets without one, because of compaction or transactions.
    has_gaps: bool,
    /// The size of one replica of each partition, and that of all.
    bytes: Option<u64>,
    disk_bytes: Option<u64>,
    /// What object storage has, once for all replicas, and the partitions that this lacks.
    remote_bytes: Option<u64>,
    unknown_remote: usize,
    rates: Option<Rates>,
    /// Partitions without a current replica that reports, which may have more than `records` and `bytes`
    /// count.
    unknown: usize,
    /// Replicas that `disk_bytes` lacks.
    unknown_replicas: usize,
    without_leader: usize,
    lacking_replicas: usize,
}

/// All topics that the user may see.
pub(super) async fn list(viewer: &Viewer, wanted: &Wanted) -> Page<TopicRow> {
    rows(viewer, &ClusterUse::ask(viewer).await, wanted)
}

fn rows(viewer: &Viewer, usage: &ClusterUse, wanted: &Wanted) -> Page<TopicRow> {
    let (nodes, sees_cluster) = (Nodes::of(viewer), viewer.sees_cluster());
    let named = viewer.topics().filter(|topic| wanted.names(&topic.name));
    let mut rows: Vec<TopicRow> = named.map(|topic| row(usage, &nodes, topic, sees_cluster)).collect();
    let weight = |row: &TopicRow| match wanted.sort {
        Order::Messages => row.records as f64,
        Order::Size => (row.disk_bytes.unwrap_or(0) + row.remote_bytes.unwrap_or(0)) as f64,
        Order::Disk => row.disk_bytes.unwrap_or(0) as f64,
        Order::Written => row.rates.map_or(0.0, |rates| rates.bytes_in),
        Order::Read => row.rates.map_or(0.0, |rates| rates.bytes_out),
        Order::Name | Order::Lag => 0.0,
    };
    rows.order_by(|one, other| {
        let by_name = || (one.is_internal, &one.name).cmp(&(other.is_internal, &other.name));
        weight(other).total_cmp(&weight(one)).then_with(by_name)
    });
    Page::of(rows, wanted.page)
}

fn row(usage: &ClusterUse, nodes: &Nodes<'_>, topic: &TopicImage, sees_cluster: bool) -> TopicRow {
    let mut row = TopicRow {
        name: topic.name.clone(),
        is_internal: internal_topics::is_coordinated(topic),
        is_mirror: topic.is_mirror(),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |first| first.replicas.len()),
        ..TopicRow::default()
    };
    let (mut bytes, mut disk_bytes, mut remote_bytes, mut leaders) = (0, 0, 0, Vec::new());
    for partition in &topic.partitions {
        let (health, used) = (nodes.health(partition), usage.partitions.get(&partition.group));
        leaders.extend(health.leader);
        row.without_leader += usize::from(health.leader.is_none());
        row.lacking_replicas += usize::from(health.lacks_replicas());
        row.unknown += usize::from(!used.is_some_and(|used| used.best.is_current));
        row.unknown_replicas += health.replicas.saturating_sub(used.map_or(0, |used| used.replicas));
        let remote = used.map(|used| used.remote);
        remote_bytes += remote.map_or(0, |it| it.bytes);
        row.unknown_remote += usize::from(sees_cluster && remote.is_none() && may_be_tiered(topic));
        let Some(used) = used else { continue };
        row.has_gaps |= used.best.has_gaps;
        let (offsets, losses) =
            (used.best.oldest..used.best.newest, nodes.image.recoveries().losses_of(partition.group));
        row.records += (offsets.end - offsets.start).max(0) - in_gaps(losses, &offsets);
        (bytes, disk_bytes) = (bytes + used.best.bytes, disk_bytes + used.disk_bytes);
    }
    if sees_cluster {
        row.remote_bytes = Some(remote_bytes);
        (row.bytes, row.disk_bytes, row.rates) =
            (Some(bytes), Some(disk_bytes), usage.rates(&topic.name, &leaders));
    }
    row
}

/// What fills the disks.
#[derive(Debug, Serialize)]
pub(super) struct Disks {
    /// `None` for a node that doesn't tell.
    nodes: BTreeMap<NodeId, Option<DiskUse>>,
    /// Of the nodes that have several.
    log_dirs: Vec<LogDirRow>,
    /// The largest first.
    topics: Page<TopicRow>,
}

pub(super) async fn disks(viewer: &Viewer, wanted: Wanted) -> Result<Disks, Refusal> {
    viewer.check_cluster()?;
    let usage = ClusterUse::ask(viewer).await;
    let topics = rows(viewer, &usage, &Wanted { sort: Order::Disk, ..wanted });
    let reporting = usage.disks.iter().filter(|it| it.1.is_some());
    let all =
        futures_util::future::join_all(Vec::from_iter(reporting.map(|it| log_dirs::of(viewer, *it.0)))).await;
    Ok(Disks {
        nodes: usage.disks,
        log_dirs: all.into_iter().filter(|it| it.len() > 1).flatten().collect(),
        topics,
    })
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
    configs: Vec<Config>,
    /// Why `configs` is empty.
    configs_problem: Option<String>,
    /// Transactions that hold up its consumers.
    alarms: Vec<Alarm>,
    /// `None` if the registry doesn't answer.
    subjects: Option<Vec<String>>,
}

#[derive(Debug, Serialize)]
struct PartitionRow {
    partition: usize,
    leader: Option<NodeId>,
    replicas: Vec<NodeId>,
    /// While it moves to `replicas`.
    moving_from: Option<Vec<NodeId>>,
    in_sync: Vec<NodeId>,
    /// Offsets of the first record and after the last one, if a current replica tells.
    oldest: Option<i64>,
    newest: Option<i64>,
    /// Of one replica, with what only object storage has.
    bytes: Option<u64>,
    /// That of this node's replica.
    compaction: Option<CompactionReport>,
    tiering: Option<TierReport>,
    losses: Vec<Lost>,
}

/// One topic.
pub(super) async fn show(viewer: &Viewer, question: &TopicQuestion) -> Result<Topic, Refusal> {
    let topic = viewer.topic(Operation::Describe, &question.topic)?;
    let (configs, subjects, alarms, usage) = tokio::join!(
        configs::show(viewer, Resource::Topic(topic.name.clone())),
        subjects::of_topic(viewer, &topic.name),
        transactions::alarms(viewer, |name| name == topic.name),
        ClusterUse::ask_about(viewer, &topic.name),
    );
    let (nodes, sees_cluster) = (Nodes::of(viewer), viewer.sees_cluster());
    let numbers = Page::of((0..topic.partitions.len()).collect(), question.page);
    let groups = numbers.rows.iter().filter(|_| sees_cluster).map(|it| topic.partitions[*it].group).collect();
    let tiers = viewer.broker().tier_reports(groups).await;
    let list = numbers.map(|number| {
        let partition = &topic.partitions[number];
        let health = nodes.health(partition);
        let used = usage.partitions.get(&partition.group).filter(|used| used.best.is_current);
        let best = used.map(|used| used.best);
        let view = viewer.broker().partition(partition.group).filter(|_| sees_cluster);
        PartitionRow {
            partition: number,
            leader: health.leader,
            replicas: partition.replicas.iter().map(|place| place.node).collect(),
            moving_from: viewer
                .image
                .moves()
                .of(partition.group)
                .map(|it| it.before.iter().map(|place| place.node).collect()),
            in_sync: health.in_sync,
            oldest: best.map(|best| best.oldest),
            newest: best.map(|best| best.newest),
            bytes: used.filter(|_| sees_cluster).map(|it| it.best.bytes + it.remote.trimmed_bytes),
            compaction: view.and_then(|view| dirt::report(viewer.broker().wal(&view), &view)),
            tiering: tiers.get(&partition.group).cloned(),
            losses: viewer.image.recoveries().losses_of(partition.group).to_vec(),
        }
    });
    Ok(Topic {
        summary: row(&usage, &nodes, &topic, sees_cluster),
        list,
        configs_problem: configs.as_ref().err().map(|refusal| refusal.reason.clone()),
        configs: configs.unwrap_or_default(),
        alarms,
        subjects,
    })
}
