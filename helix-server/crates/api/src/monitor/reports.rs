//! What nodes tell each other for the console. They ask in their own name, so each page checks the rights of
//! its user before it shows any of this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::broker::calls::returns::{EncodedResponse, Returns};
use helix_broker::broker::usage::{DiskUse, RemoteUsage, RemoteUse, ReplicaUse, Usage};
use helix_broker::coordinator::node_call::{Callee, ReportCall};
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::{RackRates, Rates, Stall};
use helix_platform::ops::reports::via_store::SharedRates;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_platform::versioned;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::reader::{stored_bytes, trimmed_end};
use helix_replication::partition::view::PartitionView;
use helix_replication::peers::handshake::hello::Protocol;
use serde::de::DeserializeOwned;

use crate::handlers::Services;

/// How long another node may take. The page shows the rest without it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// This node's encoded response; `None` if it is stopping.
pub(crate) async fn answer(services: &Services, call: ReportCall) -> Option<EncodedResponse> {
    let broker = &services.broker;
    Some(match call {
        ReportCall::History(since_ms, returns) => {
            let only = since_ms.map(|since_ms| (broker.node(), since_ms));
            returns.encode(&services.journal.lock().excerpt(only, broker.env().unix_ms()))
        }
        ReportCall::Stalls(returns) => {
            returns.encode(&services.journal.lock().stalls(broker.env().unix_ms()))
        }
        ReportCall::Racks(returns) => returns.encode(&services.journal.lock().rack_rates),
        ReportCall::SharedObjects(returns) => returns.encode(&services.journal.lock().shared_rates),
        ReportCall::Usage(returns) => measure(services, move |_, usage| returns.encode(&usage)).await?,
        ReportCall::WholeUsage(returns) => {
            measure(services, move |broker, usage| {
                let remote_usage = Some(remote(broker, &usage.replicas));
                returns.encode(&(usage, remote_usage))
            })
            .await?
        }
        ReportCall::TopicUsage(topic, returns) => returns.encode(&measure_topic(services, topic).await?),
    })
}

/// Measures this node's usage and encodes the response, both on a thread that may block.
async fn measure(
    services: &Services,
    respond: impl FnOnce(&Broker, Usage) -> EncodedResponse + Send + 'static,
) -> Option<EncodedResponse> {
    let broker = Arc::clone(&services.broker);
    let topic_rates = services.journal.lock().topic_rates.clone();
    let work = move || {
        let replicas = replicas(&broker, broker.image().topics());
        respond(&broker, Usage { disk: disk(&broker, &replicas), replicas, topic_rates })
    };
    services.broker.env().spawn_blocking(work).await.ok()
}

async fn measure_topic(services: &Services, topic: String) -> Option<(Usage, RemoteUsage)> {
    let broker = Arc::clone(&services.broker);
    let of_topic =
        |all: &Vec<(String, Rates)>| all.iter().filter(|(name, _)| *name == topic).cloned().collect();
    let topic_rates = services.journal.lock().topic_rates.as_ref().map(of_topic);
    let work = move || {
        let replicas = replicas(&broker, broker.image().topic_named(&topic).into_iter());
        let remote_usage = Some(remote(&broker, &replicas));
        (Usage { disk: None, replicas, topic_rates }, remote_usage)
    };
    services.broker.env().spawn_blocking(work).await.ok()
}

fn replicas<'a>(broker: &Broker, topics: impl Iterator<Item = &'a Arc<TopicImage>>) -> Vec<ReplicaUse> {
    let of = |view: Arc<PartitionView>| ReplicaUse {
        group: view.group,
        is_current: view.is_current(),
        oldest: view.log_start(),
        newest: view.high_watermark(),
        has_gaps: view.clean_section().exists()
            || view.mirrored().is_some()
            || !view.transactions().producers().is_empty(),
        bytes: stored_bytes(broker.wal(&view), &view).unwrap_or(0),
    };
    let partitions = topics.flat_map(|topic| &topic.partitions);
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
        let more = dir.wal.usable_space().ok()?;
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
async fn ask<T: DeserializeOwned>(
    services: &Services,
    node: NodeId,
    call: impl FnOnce(Returns<T>) -> ReportCall,
) -> Option<T> {
    let broker = &services.broker;
    if node == broker.node() {
        return versioned::decode(&answer(services, Returns::request(call)).await?.into_bytes()).ok();
    }
    if !broker.is_running(node) {
        return None;
    }
    tokio::time::timeout(RESPONSE_TIMEOUT, Callee::new(broker, node).report(call)).await.ok()?
}

/// Asks all nodes that the cluster has now.
async fn ask_all<T: DeserializeOwned>(
    services: &Services,
    call: fn(Returns<T>) -> ReportCall,
) -> BTreeMap<NodeId, Option<T>> {
    let nodes: Vec<NodeId> = services.broker.image().brokers().map(|one| one.node).collect();
    let asked = nodes.into_iter().map(|node| async move { (node, ask(services, node, call).await) });
    join_all(asked).await.into_iter().collect_map()
}

/// The stalls that any node knows of, the oldest first. This node remembers them too, but only from their
/// coordinators: otherwise nodes would remind each other for ever.
pub async fn stalls(services: &Services) -> Vec<Stall> {
    let (broker, mut all) = (&services.broker, Vec::new());
    for (node, stalls) in ask_all(services, ReportCall::Stalls).await {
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
pub async fn usage(services: &Services) -> Vec<(NodeId, Option<(Usage, RemoteUsage)>)> {
    let of = async |node| (node, ask(services, node, ReportCall::WholeUsage).await);
    let nodes = Vec::from_iter(services.broker.image().brokers().map(|one| one.node));
    join_all(nodes.into_iter().map(of)).await
}

/// The same, as far as one topic needs it.
pub async fn topic_usage(services: &Services, topic: &str) -> Vec<(NodeId, Option<(Usage, RemoteUsage)>)> {
    let of = async |node| {
        let is_known = !services.broker.parts.cluster.is_older(node, Protocol::TOPIC_USAGE);
        let call = |returns| match is_known {
            true => ReportCall::TopicUsage(topic.to_owned(), returns),
            false => ReportCall::WholeUsage(returns),
        };
        (node, ask(services, node, call).await)
    };
    let nodes = Vec::from_iter(services.broker.image().brokers().map(|one| one.node));
    join_all(nodes.into_iter().map(of)).await
}

/// What leaves the rack of a node; `None` if that is unknown.
pub async fn rack_rates(services: &Services, node: NodeId) -> Option<RackRates> {
    services.broker.image().rack_of(node)?;
    ask(services, node, ReportCall::Racks).await?
}

/// What replication through the store saves and costs on a node; `None` if that is unknown.
pub async fn shared_rates(services: &Services, node: NodeId) -> Option<SharedRates> {
    ask(services, node, ReportCall::SharedObjects).await?
}

/// Adds the news of the other nodes to this node's journal. Returns the nodes that sent none.
pub async fn copy_history(services: &Services) -> Vec<NodeId> {
    let broker = &services.broker;
    let mut others: Vec<NodeId> = broker.image().brokers().map(|one| one.node).collect();
    others.retain(|node| *node != broker.node());
    let copied = others.into_iter().map(|node| async move {
        let since_ms = services.journal.lock().wanted_from(node);
        let call = move |it| ReportCall::History(since_ms, it);
        let Some(excerpt) = ask(services, node, call).await else { return Some(node) };
        services.journal.lock().copy(node, excerpt, broker.env().unix_ms());
        None
    });
    join_all(copied).await.into_iter().flatten().collect()
}
