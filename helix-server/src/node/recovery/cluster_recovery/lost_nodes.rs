//! Gives the replicas of lost nodes to the others, and drains the lost nodes. The cluster then refuses their
//! disks.

use std::collections::{BTreeMap, BTreeSet};

use helix_broker::broker::Broker;
use helix_broker::broker::moves::planning::SUBMIT_TIMEOUT;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::recovery_plan::Plan;
use helix_raft::planted;
use helix_replication::controller::commands::{BaseCommand, ConfigChange, ConfigOperation, ConfigSubject};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::internal_topics::is_coordinated;
use helix_replication::controller::moves::{Reason, Reassignment};
use helix_replication::controller::nodes::states::NodeState;
use helix_replication::controller::recovery::PartitionId;

/// Cancels a drain that needed the lost nodes as its targets, and returns a remark about it. It could never
/// end, and would keep the lost nodes in the cluster.
pub(super) async fn cancel_drain(broker: &Broker, node: NodeId) -> String {
    let cancel = BaseCommand::SetNode { node, state: NodeState::Joining };
    match broker.controller().submit(cancel, SUBMIT_TIMEOUT).await {
        Ok(_) => format!("the drain of node {node} is cancelled, because too few nodes would remain"),
        Err(error) => format!("can't cancel the drain of node {node}: {error}"),
    }
}

/// Can be repeated. A node can't be drained while a partition has more replicas than nodes would remain, so
/// the last ones follow once the reassignments have ended.
pub(super) async fn replace(broker: &Broker, Plan { lost, settings, .. }: &Plan) -> Result<(), String> {
    if lost.is_empty() {
        return Ok(());
    }
    keep_settings(broker, &settings.kept).await?;
    let image = broker.image();
    let is_usable = |node: &NodeId| !lost.contains(node) && broker.is_running(*node);
    let usable = Vec::from_iter(image.staying_nodes().filter(is_usable));
    let moves = reassignments(&image, lost, &usable);
    let kept = broker.keep_factors(&lowered_factors(&image, &moves)).await;
    kept.map_err(|error| format!("can't record the replication factors: {error}"))?;
    broker
        .carry_out(moves, Reason::Nodes)
        .await
        .map_err(|error| format!("can't reassign partitions: {error}"))?;
    for &node in lost.iter().filter(|node| !image.is_draining(**node)) {
        drain(broker, node).await.map_err(|reason| format!("can't drain node {node}: {reason}"))?;
    }
    Ok(())
}

/// The numbers of replicas that these moves lower. Internal topics follow the number of nodes anyway.
fn lowered_factors(image: &ClusterImage, moves: &[Reassignment]) -> Vec<(PartitionId, u16)> {
    let of_users =
        moves.iter().filter(|it| image.topic(it.topic_id).is_some_and(|topic| !is_coordinated(topic)));
    let lowered = |it: &Reassignment| {
        let (before, after) = (it.expected.as_ref()?.len(), it.replicas.as_ref()?.len());
        (after < before).then_some(((it.topic_id, it.partition), before as u16))
    };
    of_users.filter_map(lowered).collect()
}

/// Otherwise a remaining node's shorter retention would delete records as soon as the lost nodes have left.
async fn keep_settings(broker: &Broker, kept: &BTreeMap<String, String>) -> Result<(), String> {
    if kept.is_empty() || planted("settings-leave-with-nodes") {
        return Ok(());
    }
    let values = kept.iter().map(|(name, value)| (name.clone(), ConfigOperation::Set(value.clone())));
    let change = ConfigChange { subject: ConfigSubject::Brokers, replace: false, values: values.collect() };
    let outcome = broker.controller().submit(BaseCommand::AlterConfigs(change), SUBMIT_TIMEOUT).await;
    outcome.map(drop).map_err(|error| format!("can't keep the settings of the lost nodes: {error}"))
}

/// Does nothing while reassignments may still make the node dispensable.
async fn drain(broker: &Broker, node: NodeId) -> Result<(), String> {
    let image = broker.image();
    if image.broker(node).is_none() {
        return Ok(());
    }
    if let Err(reason) = image.check_drain(node) {
        let has_to_wait = image.moves().iter().next().is_some() || image.held_by(node) > 0;
        return if has_to_wait { Ok(()) } else { Err(reason) };
    }
    let drain = BaseCommand::SetNode { node, state: NodeState::Draining };
    broker.controller().submit(drain, SUBMIT_TIMEOUT).await.map(drop).map_err(|error| error.to_string())
}

/// Each lost replica goes to another rack if possible, and there to the node with the fewest. Without a spare
/// node, the partition has one replica less.
fn reassignments(image: &ClusterImage, lost: &BTreeSet<NodeId>, usable: &[NodeId]) -> Vec<Reassignment> {
    let mut loads = BTreeMap::from_iter(usable.iter().map(|node| (*node, image.load_of(*node).replicas)));
    let mut moves = Vec::new();
    for topic in image.topics() {
        for (partition, it) in (0..).zip(&topic.partitions) {
            let before = it.target_nodes();
            let mut nodes = Vec::from_iter(before.iter().copied().filter(|node| !lost.contains(node)));
            for _ in nodes.len()..before.len() {
                let spare = loads.iter_mut().filter(|(node, _)| !nodes.contains(node));
                let rank =
                    |node: NodeId, load| (image.is_cordoned(node), image.in_rack_of(node, &nodes), load);
                let Some((node, load)) = spare.min_by_key(|(node, load)| rank(**node, **load)) else { break };
                *load += 1;
                nodes.push(*node);
            }
            if nodes != before && !nodes.is_empty() {
                moves.push(Reassignment {
                    topic_id: topic.topic_id,
                    partition,
                    replicas: Some(nodes),
                    expected: Some(before),
                });
            }
        }
    }
    moves
}
