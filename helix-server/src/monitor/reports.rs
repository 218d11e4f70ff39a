//! What nodes tell each other for the console. They ask in their own name, so each page checks the rights of
//! its user before it shows any of this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_raft::GroupId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::api::Services;
use crate::broker::Broker;
use crate::coordinator::node_call::Callee;
use crate::ids::NodeId;
use crate::levels::Level;
use crate::ops::journal::{Excerpt, NO_COMMIT, RackRates, Rates, ReportCall, Stall};
use crate::ordered::{CollectOrdered, OrderBy};
use crate::partition::reader::{stored_bytes, trimmed_end};
use crate::partition::view::PartitionView;
use crate::peers::hello::Protocol;
use crate::versioned;

/// How long another node may take. The page shows the rest without it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What fills the disk of a node, and its traffic.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// `None` if the file system doesn't tell.
    pub(crate) disk: Option<DiskUse>,
    pub(crate) replicas: Vec<ReplicaUse>,
    /// `None` until the node has run for an interval.
    pub(crate) topic_rates: Option<Vec<(String, Rates)>>,
}

/// The parts of a disk. They add up to the total.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct DiskUse {
    total_bytes: u64,
    topics_bytes: u64,
    /// What else the log's files hold: deleted records, and a little for indexes and metadata.
    deleted_bytes: u64,
    /// Files that are prepared for new records.
    spare_bytes: u64,
    /// The rest of what the file system holds or reserves.
    other_bytes: u64,
    free_bytes: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ReplicaUse {
    pub(crate) group: GroupId,
    /// It leads or hears its leader. Otherwise its offsets may be old.
    pub(crate) is_current: bool,
    pub(crate) oldest: i64,
    pub(crate) newest: i64,
    /// Some offsets have no record, because of compaction or transactions.
    pub(crate) has_gaps: bool,
    pub(crate) bytes: u64,
}

/// What a replica has in object storage.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct RemoteUse {
    pub(crate) bytes: u64,
    /// The part that its disk no longer has.
    pub(crate) trimmed_bytes: u64,
}

/// For the replicas that have anything there; `None` from an earlier release.
pub(crate) type RemoteUsage = Option<Vec<(GroupId, RemoteUse)>>;

/// This node's encoded response; `None` if it is stopping.
pub(crate) async fn answer(services: &Services, call: ReportCall) -> Option<Vec<u8>> {
    let broker = &services.broker;
    Some(match call {
        ReportCall::History(since_ms) => {
            let only = since_ms.map(|since_ms| (broker.node(), since_ms));
            versioned::encode(&services.journal.lock().excerpt(only, broker.env().unix_ms()))
        }
        ReportCall::Stalls => {
            // The console of an earlier release would show them as offset -1.
            let has_older =
                broker.image().brokers().any(|it| broker.parts.cluster.is_older(it.node, Protocol::HEALING));
            let mut stalls = services.journal.lock().stalls(broker.env().unix_ms());
            stalls.retain(|stall| stall.offset != NO_COMMIT || !has_older);
            versioned::encode(&stalls)
        }
        ReportCall::Racks => versioned::encode(&services.journal.lock().rack_rates),
        ReportCall::Usage | ReportCall::WholeUsage => {
            let (measured, topic_rates) = (Arc::clone(broker), services.journal.lock().topic_rates.clone());
            let measure = move || {
                let replicas = replicas(&measured);
                let usage = Usage { disk: disk(&measured, &replicas), replicas, topic_rates };
                match call {
                    ReportCall::WholeUsage => {
                        versioned::encode(&(&usage, Some(remote(&measured, &usage.replicas))))
                    }
                    _ => versioned::encode(&usage),
                }
            };
            broker.env().spawn_blocking(measure).await.ok()?
        }
    })
}

fn replicas(broker: &Broker) -> Vec<ReplicaUse> {
    let of = |view: Arc<PartitionView>| ReplicaUse {
        group: view.group,
        is_current: view.is_current(),
        oldest: view.log_start(),
        newest: view.high_watermark(),
        has_gaps: view.head().exists()
            || view.mirrored().is_some()
            || !view.transactions().producers().is_empty(),
        bytes: stored_bytes(broker.wal(&view), &view).unwrap_or(0),
    };
    let image = broker.image();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| broker.partition(partition.group)).map(of).collect()
}

fn remote(broker: &Broker, replicas: &[ReplicaUse]) -> Vec<(GroupId, RemoteUse)> {
    let of = |replica: &ReplicaUse| {
        let view = broker.partition(replica.group)?;
        let bytes = Some(view.segments().bytes_up_to(i64::MAX)).filter(|it| *it > 0)?;
        let trimmed = trimmed_end(broker.wal(&view), &view);
        let trimmed_bytes = view.segments().bytes_up_to(trimmed);
        Some((view.group, RemoteUse { bytes, trimmed_bytes }))
    };
    replicas.iter().filter_map(of).collect()
}

fn disk(broker: &Broker, replicas: &[ReplicaUse]) -> Option<DiskUse> {
    let (mut space, log) = (helix_wal::DiskSpace::default(), broker.dirs().stats());
    for dir in broker.dirs().online().map(|dir| (dir.device, dir)).collect_map().into_values() {
        let more = dir.wal.disk_space().ok()?;
        space.total_bytes += more.total_bytes;
        space.free_bytes += more.free_bytes;
    }
    let topics_bytes = replicas.iter().map(|replica| replica.bytes).sum();
    Some(DiskUse {
        total_bytes: space.total_bytes,
        topics_bytes,
        deleted_bytes: log.disk_bytes.saturating_sub(log.spare_bytes + topics_bytes),
        spare_bytes: log.spare_bytes,
        other_bytes: space.total_bytes.saturating_sub(space.free_bytes + log.disk_bytes),
        free_bytes: space.free_bytes,
    })
}

/// `None` if the node is down, slow, or has a release without such reports.
async fn ask<T: DeserializeOwned>(services: &Services, node: NodeId, call: ReportCall) -> Option<T> {
    let broker = &services.broker;
    if node == broker.node() {
        return versioned::decode(&answer(services, call).await?).ok();
    }
    if !broker.is_running(node) {
        return None;
    }
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, Callee::new(broker, node).report(call)).await;
    versioned::decode(&response.ok()??).ok()
}

/// Asks all nodes that the cluster has now.
async fn ask_all<T: DeserializeOwned>(services: &Services, call: ReportCall) -> BTreeMap<NodeId, Option<T>> {
    let nodes: Vec<NodeId> = services.broker.image().brokers().map(|one| one.node).collect();
    let asked = nodes.into_iter().map(|node| async move { (node, ask(services, node, call).await) });
    join_all(asked).await.into_iter().collect_map()
}

/// The stalls that any node knows of, the oldest first. This node remembers them too, but only from their
/// coordinators: otherwise nodes would remind each other for ever.
pub(crate) async fn stalls(services: &Services) -> Vec<Stall> {
    let (broker, mut all) = (&services.broker, Vec::new());
    for (node, stalls) in ask_all::<Vec<Stall>>(services, ReportCall::Stalls).await {
        let is_first_hand =
            |stall: &&Stall| node != broker.node() && services.groups.node_of(&stall.group) == Some(node);
        let first_hand = Vec::from_iter(stalls.iter().flatten().filter(is_first_hand).cloned());
        services.journal.lock().add_stalls(first_hand, broker.env().unix_ms());
        all.extend(stalls.into_iter().flatten());
    }
    all.order_by(|one, other| {
        (one.place(), one.offset, one.rank()).cmp(&(other.place(), other.offset, other.rank()))
    });
    all.dedup_by(|one, other| (one.place(), one.offset) == (other.place(), other.offset));
    all.order_by_key(Stall::rank);
    all
}

/// The disk use and the traffic of each node.
pub(crate) async fn usage(services: &Services) -> Vec<(NodeId, Option<(Usage, RemoteUsage)>)> {
    let of = async |node| match services.broker.parts.cluster.is_older(node, Protocol::ADMINISTRATION) {
        true => (node, ask(services, node, ReportCall::Usage).await.map(|usage| (usage, None))),
        false => (node, ask(services, node, ReportCall::WholeUsage).await),
    };
    let nodes = Vec::from_iter(services.broker.image().brokers().map(|one| one.node));
    join_all(nodes.into_iter().map(of)).await
}

/// What leaves the rack of a node; `None` if that is unknown.
pub(crate) async fn rack_rates(services: &Services, node: NodeId) -> Option<RackRates> {
    let image = services.broker.image();
    // Earlier releases can't decode the question.
    if image.levels().helix() < Level::ISR_SHRINKING || image.rack_of(node).is_none() {
        return None;
    }
    ask(services, node, ReportCall::Racks).await?
}

/// Adds the news of the other nodes to this node's journal. Returns the nodes that sent none.
pub(crate) async fn copy_history(services: &Services) -> Vec<NodeId> {
    let broker = &services.broker;
    let mut others: Vec<NodeId> = broker.image().brokers().map(|one| one.node).collect();
    others.retain(|node| *node != broker.node());
    let copied = others.into_iter().map(|node| async move {
        let call = services.journal.lock().wanted_from(node);
        let Some(excerpt) = ask::<Excerpt>(services, node, call).await else { return Some(node) };
        services.journal.lock().copy(node, excerpt, broker.env().unix_ms());
        None
    });
    join_all(copied).await.into_iter().flatten().collect()
}
