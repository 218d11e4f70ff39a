//! The state of the cluster: its nodes and its alarms.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures_util::future::{join_all, join3};
use helix_api::handlers::access::warnings;
use helix_api::monitor::reports;
use helix_platform::config::topic::via_store;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::RackRates;
use helix_platform::ops::reports::moves::MoveReport;
use helix_platform::ops::reports::via_store::SharedRates;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::nodes::states::NodeState;
use helix_wal::DiskSpace;
use serde::Serialize;

use super::alarms::{Alarm, Findings};
use super::health::Nodes;
use super::log_dirs::{self, Disk};
use super::transactions;
use crate::Console;
use crate::groups::stuck;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

const MAX_MOVES: usize = 20;

#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    cluster: String,
    /// The node that has answered.
    node: NodeId,
    nodes: Vec<NodeRow>,
    topics: usize,
    partitions: usize,
    alarms: Vec<Alarm>,
    /// Whether the user may see the state of the nodes: their disks, graphs and events.
    sees_cluster: bool,
    /// Whether a topic that the user sees replicates through the store.
    has_shared_objects: bool,
    /// Only while nodes join or leave, or partitions move.
    moves: Option<MoveReport>,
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
    rack_rates: Option<RackRates>,
    shared_rates: Option<SharedRates>,
}

/// What is counted over all partitions.
#[derive(Default)]
struct Survey {
    findings: Findings,
    topics: usize,
    partitions: usize,
    has_shared_objects: bool,
    /// By node: leaders and replicas.
    places: HashMap<NodeId, (usize, usize)>,
}

pub(crate) async fn show(console: &Console, viewer: &Arc<Viewer>) -> Result<Overview, Refusal> {
    let broker = viewer.broker();
    let surveyed = Arc::clone(viewer);
    // Counting ten thousand partitions takes milliseconds.
    let mut survey = viewer.blocking(move |_| survey(&surveyed)).await?;
    let sees_cluster = viewer.sees_cluster();
    let (nodes, blocking, stalls, moves, of_store, plan) = tokio::join!(
        nodes(viewer, &survey, sees_cluster),
        transactions::alarms(viewer, |_| true),
        stuck::stalls_in_turn(viewer, &console.stall_checks),
        moves(viewer),
        broker.tier_warnings(),
        super::recovery::visible_plan(viewer),
    );
    survey.findings.recovery = plan.advice();
    survey.findings.consumers = [stuck::alarms(&stalls), blocking].concat();
    let down = nodes.iter().filter(|row| !row.is_alive);
    survey.findings.down = down.map(|row| (row.node, row.host.clone())).collect();
    if sees_cluster {
        let space = |disk: Disk| DiskSpace { total_bytes: disk.total_bytes, free_bytes: disk.free_bytes };
        survey.findings.disks = nodes.iter().filter_map(|row| Some((row.node, space(row.disk?)))).collect();
        survey.findings.certificates = console.security.certificates();
        survey.findings.now_s = broker.env().unix_ms().max(0).unsigned_abs() / 1000;
        survey.findings.own = console.trouble();
        survey.findings.conditions.clone_from(&broker.health().view().findings);
        survey.findings.warnings.extend(of_store);
        let sees_configs = viewer.sees(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER);
        survey.findings.warnings.extend(warnings::of_cluster(&viewer.services, sees_configs).await);
    }
    Ok(Overview {
        cluster: broker.cluster_id().to_string(),
        node: viewer.node(),
        nodes,
        topics: survey.topics,
        partitions: survey.partitions,
        alarms: survey.findings.alarms(),
        sees_cluster,
        has_shared_objects: survey.has_shared_objects,
        moves,
    })
}

async fn moves(viewer: &Viewer) -> Option<MoveReport> {
    let image = &viewer.image;
    let is_changing = image.brokers().any(|broker| image.node_state(broker.node) != NodeState::Active);
    if !viewer.sees_cluster() || (image.moves().is_empty() && !is_changing) {
        return None;
    }
    let mut report = viewer.broker().move_report().await;
    report.moves.retain(|one| viewer.sees_topic(&one.topic));
    report.moves.truncate(MAX_MOVES);
    Some(report)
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
    pub(crate) fn services(&self) -> Result<Arc<helix_api::handlers::Services>, Refusal> {
        self.services.get().and_then(Weak::upgrade).ok_or_else(|| {
            let reason = self.trouble().join("; ");
            Refusal::unavailable(format!("this node doesn't serve its cluster now: {reason}"))
        })
    }
}

fn survey(viewer: &Viewer) -> Survey {
    let nodes = Nodes::of(viewer);
    let mut survey = Survey::default();
    if viewer.sees_cluster() {
        survey.findings.warnings =
            viewer.broker().warnings(viewer.sees(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER));
    }
    for topic in viewer.topics() {
        survey.topics += 1;
        survey.has_shared_objects |= via_store::is_enabled(&topic.configs);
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
        }
    }
    survey
}

async fn nodes(viewer: &Viewer, survey: &Survey, sees_cluster: bool) -> Vec<NodeRow> {
    // A leader without a majority takes a moment to notice.
    let controller = viewer.broker().live_leader(METADATA_GROUP).filter(|_| !viewer.broker().is_cut_off());
    let brokers: Vec<_> = viewer.image.brokers().cloned().collect();
    let rows = brokers.into_iter().map(|broker| async move {
        let is_alive = viewer.broker().is_alive(broker.node);
        let (leaders, replicas) = survey.places.get(&broker.node).copied().unwrap_or_default();
        let shared_rates = async {
            survey.has_shared_objects.then_some(())?;
            reports::shared_rates(&viewer.services, broker.node).await
        };
        let (disk, rack_rates, shared_rates) = match is_alive && sees_cluster {
            true => {
                join3(
                    log_dirs::fullest(viewer, broker.node),
                    reports::rack_rates(&viewer.services, broker.node),
                    shared_rates,
                )
                .await
            }
            false => (None, None, None),
        };
        NodeRow {
            node: broker.node,
            host: broker.host,
            port: broker.port,
            rack: broker.rack,
            is_alive,
            leads_metadata: Some(broker.node) == controller,
            leaders,
            replicas,
            disk,
            rack_rates,
            shared_rates,
        }
    });
    join_all(rows).await
}
