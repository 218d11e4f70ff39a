//! The state of the cluster, and what this node is doing.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use helix_wal::DiskSpace;
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest};
use serde::Serialize;
use tokio::time::Instant;

use super::alarms::{Alarm, Findings};
use super::health::Nodes;
use super::refusal::Refusal;
use super::viewer::Viewer;
use super::{Console, offsets, transactions};
use crate::coordinator::groups::call::{GroupCall, GroupMetrics};
use crate::coordinator::lag;
use crate::ids::NodeId;
use crate::ops::metrics::Traffic;
use crate::security::acl::{Operation, ResourceKind};

const LOG_DIRS_VERSION: i16 = 4;
/// How long coordinators and other nodes may take to respond. The page shows the rest without them.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    cluster: String,
    /// The node that has answered.
    node: NodeId,
    nodes: Vec<NodeRow>,
    topics: usize,
    partitions: usize,
    alarms: Vec<Alarm>,
    /// `None` if the user may not see the state of the nodes.
    sample: Option<Sample>,
}

#[derive(Debug, Serialize)]
struct NodeRow {
    node: NodeId,
    host: String,
    port: u16,
    rack: Option<String>,
    is_alive: bool,
    leads_metadata: bool,
    /// Partitions that it leads, and replicas that it has.
    leaders: usize,
    replicas: usize,
    disk: Option<Disk>,
}

#[derive(Debug, Clone, Copy, Serialize)]
struct Disk {
    total_bytes: u64,
    free_bytes: u64,
}

/// Counters of this node. The page shows how they change.
#[derive(Debug, Serialize)]
struct Sample {
    /// Milliseconds since 1970.
    now_ms: i64,
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
    /// How long produce requests took: upper bounds in microseconds, each with the number of requests between
    /// it and the previous one.
    produce_us: Vec<(u64, u64)>,
    /// Messages that the groups of this node have not read yet.
    lag: i64,
    memory_bytes: Option<u64>,
    log_bytes: u64,
}

/// What is counted over all partitions.
struct Survey {
    findings: Findings,
    topics: usize,
    partitions: usize,
    /// By node: leaders and replicas.
    places: BTreeMap<NodeId, (usize, usize)>,
    traffic: Traffic,
}

pub(super) async fn show(console: &Console, viewer: &Arc<Viewer>) -> Result<Overview, Refusal> {
    let broker = viewer.broker();
    let surveyed = Arc::clone(viewer);
    // Counting ten thousand partitions takes milliseconds.
    let survey = broker.env().spawn_blocking(move || survey(&surveyed)).await;
    let mut survey = survey.map_err(|error| Refusal::unavailable(error.to_string()))?;
    let sees_cluster = viewer.sees_cluster();
    let (nodes, blocking) =
        tokio::join!(nodes(viewer, &survey.places, sees_cluster), transactions::alarms(viewer, |_| true));
    survey.findings.transactions = blocking;
    let down = nodes.iter().filter(|row| !row.is_alive);
    survey.findings.down = down.map(|row| (row.node, row.host.clone())).collect();
    let sample = if sees_cluster {
        let space = |disk: Disk| DiskSpace { total_bytes: disk.total_bytes, free_bytes: disk.free_bytes };
        survey.findings.disks = nodes.iter().filter_map(|row| Some((row.node, space(row.disk?)))).collect();
        survey.findings.certificates = console.security.certificates();
        survey.findings.now_s = broker.env().unix_ms().max(0).unsigned_abs() / 1000;
        survey.findings.own = console.trouble();
        Some(sample(viewer, survey.traffic).await)
    } else {
        None
    };
    Ok(Overview {
        cluster: broker.cluster_id().to_string(),
        node: viewer.node(),
        nodes,
        topics: survey.topics,
        partitions: survey.partitions,
        alarms: survey.findings.alarms(),
        sample,
    })
}

impl Console {
    /// Why this node is not ready, and what it warns about.
    fn trouble(&self) -> Vec<String> {
        let now = self.readiness.get().map(|check| check()).unwrap_or_default();
        now.reasons.into_iter().chain(now.warnings).collect()
    }

    /// The services of the node.
    ///
    /// # Errors
    /// If it has not joined its cluster yet, or is stopping.
    pub(super) fn services(&self) -> Result<Arc<crate::api::Services>, Refusal> {
        self.services.get().and_then(Weak::upgrade).ok_or_else(|| {
            let reason = self.trouble().join("; ");
            Refusal::unavailable(format!("this node doesn't serve its cluster now: {reason}"))
        })
    }
}

fn survey(viewer: &Viewer) -> Survey {
    let nodes = Nodes::of(viewer);
    let mut survey = Survey {
        findings: Findings::default(),
        topics: 0,
        partitions: 0,
        places: BTreeMap::new(),
        traffic: Traffic::default(),
    };
    for topic in viewer.topics() {
        survey.topics += 1;
        survey.partitions += topic.partitions.len();
        for (number, partition) in topic.partitions.iter().enumerate() {
            let health = nodes.health(partition);
            match health.leader {
                Some(leader) => survey.places.entry(leader).or_default().0 += 1,
                None => survey.findings.without_leader.add(&topic.name, number),
            }
            if health.leader.is_some() && health.lacks_replicas() {
                survey.findings.lacking_replicas.add(&topic.name, number);
            }
            for place in &partition.replicas {
                survey.places.entry(place.node).or_default().1 += 1;
            }
            if let Some(view) = viewer.broker().partition(partition.group) {
                survey.traffic.add(view.traffic());
            }
        }
    }
    survey
}

async fn nodes(
    viewer: &Viewer,
    places: &BTreeMap<NodeId, (usize, usize)>,
    sees_cluster: bool,
) -> Vec<NodeRow> {
    let controller = viewer.broker().controller_node();
    let brokers: Vec<_> = viewer.image.brokers().cloned().collect();
    let rows = brokers.into_iter().map(|broker| async move {
        let is_alive = viewer.broker().is_alive(broker.node);
        let (leaders, replicas) = places.get(&broker.node).copied().unwrap_or_default();
        NodeRow {
            node: broker.node,
            host: broker.host,
            port: broker.port,
            rack: broker.rack,
            is_alive,
            leads_metadata: broker.node == controller,
            leaders,
            replicas,
            disk: if is_alive && sees_cluster { disk(viewer, broker.node).await } else { None },
        }
    });
    join_all(rows).await
}

async fn disk(viewer: &Viewer, node: NodeId) -> Option<Disk> {
    // An empty list of topics leaves only the disk itself.
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let asked = tokio::time::timeout(RESPONSE_TIMEOUT, viewer.call_on(node, LOG_DIRS_VERSION, &request));
    let response = asked.await.ok()?.ok()?;
    let disk = response.results.first().filter(|disk| disk.error_code == 0)?;
    Some(Disk {
        total_bytes: disk.total_bytes.try_into().ok()?,
        free_bytes: disk.usable_bytes.try_into().ok()?,
    })
}

async fn sample(viewer: &Viewer, traffic: Traffic) -> Sample {
    let wal = viewer.broker().wal().stats();
    let deadline = Instant::now() + RESPONSE_TIMEOUT;
    let groups = viewer.services.groups.call_serving(deadline, GroupCall::Survey).await;
    let lag = total_lag(viewer, &Vec::from_iter(groups.into_iter().flatten())).await;
    Sample {
        now_ms: viewer.broker().env().unix_ms(),
        records_in: traffic.records_in,
        bytes_in: traffic.bytes_in,
        bytes_out: traffic.bytes_out,
        produce_us: viewer.broker().metrics().request_latency_us(ApiKey::Produce),
        lag,
        memory_bytes: resident_bytes(),
        log_bytes: wal.disk_bytes,
    }
}

/// The lag of these groups in the partitions that have a replica on this node.
async fn total_lag(viewer: &Viewer, groups: &[GroupMetrics]) -> i64 {
    let seen = groups.iter().filter(|group| viewer.sees(Operation::Describe, ResourceKind::Group, &group.id));
    let local = seen.flat_map(|group| &group.offsets).filter_map(|committed| {
        let group = offsets::group_of(viewer, &committed.key.topic, committed.key.partition)?;
        Some((viewer.broker().partition(group)?, committed.offset))
    });
    let local: Vec<_> = local.collect();
    let empty = lag::empty_ends(viewer.broker(), local.iter().map(|(view, _)| view.group).collect()).await;
    let lags = local.iter().map(|(view, offset)| {
        (empty.get(&view.group).map_or_else(|| view.high_watermark(), |empty| empty.start) - offset).max(0)
    });
    lags.sum()
}

/// `None` if the kernel doesn't tell.
fn resident_bytes() -> Option<u64> {
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    let resident: u64 = pages.split(' ').nth(1)?.parse().ok()?;
    Some(resident * rustix::param::page_size() as u64)
}
