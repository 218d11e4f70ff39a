//! Gives a topic another number of replicas, for `topics alter`.

use helix_platform::config::topic::LEADER_RACKS;
use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::MoveReport;
use helix_replication::controller::moves::balance::{self, Balancer};
use helix_replication::controller::moves::room::Room;

use crate::client::cluster::Cluster;
use crate::client::nodes::NodeState;
use crate::client::topics::Topic;
use crate::commands::failure::Failure;
use crate::commands::node::moving;

/// The topic once none of its partitions moves. The cluster begins moves by itself, and a moving partition
/// lists its old and its new replicas.
pub(super) async fn await_settled(cluster: &mut Cluster, name: &str) -> Result<Vec<Topic>, Failure> {
    let has_arrived =
        async |cluster: &mut Cluster, _: Option<&MoveReport>| Ok(cluster.moving(name).await? == 0);
    loop {
        moving::wait(cluster, has_arrived).await?;
        if let Some(topics) = settled(cluster, name).await? {
            return Ok(topics);
        }
    }
}

/// The topic, unless one of its partitions moves.
pub(super) async fn settled(cluster: &mut Cluster, name: &str) -> Result<Option<Vec<Topic>>, Failure> {
    let topics = cluster.topics(&[name.to_owned()]).await?;
    Ok((cluster.moving(name).await? == 0).then_some(topics))
}

/// Begins the moves that give each partition of a settled topic `wanted` replicas.
pub(super) async fn begin(
    cluster: &mut Cluster,
    name: &str,
    topics: &[Topic],
    wanted: usize,
) -> Result<(), Failure> {
    let nodes = nodes(cluster).await?;
    let racks = cluster.visible_configs(name).await.into_iter().find(|it| it.name == LEADER_RACKS);
    let racks = LeaderRacks::parse(&racks.and_then(|it| it.value).unwrap_or_default());
    let mut targets =
        topics.iter().map(|topic| plan(topic, &racks, &nodes, wanted)).next().unwrap_or(Ok(Vec::new()))?;
    if cluster.recovery_report().await?.is_some() {
        // Otherwise a partition that has this number already might return to an earlier one.
        let planned = std::collections::BTreeSet::from_iter(targets.iter().map(|(index, _)| *index));
        let others = topics.iter().flat_map(|it| &it.partitions).filter(|it| !planned.contains(&it.index));
        targets.extend(others.map(|it| (it.index, it.replicas.clone())));
    }
    if !targets.is_empty() {
        cluster.resize(name, &targets).await?;
    }
    Ok(())
}

async fn nodes(cluster: &mut Cluster) -> Result<Vec<balance::Node>, Failure> {
    let reported = cluster.move_report().await?.unwrap_or_default().nodes;
    let nodes = cluster.all_nodes().await?.into_iter().map(|node| balance::Node {
        id: NodeId(node.id),
        rack: node.rack,
        is_draining: reported.iter().any(|it| it.node == node.id && it.state == "draining"),
        // The cluster chooses another one if a target turns out to be full.
        room: matches!(node.state, NodeState::Up | NodeState::Unreachable).then_some(Room::flat(u64::MAX)),
    });
    Ok(nodes.collect())
}

fn plan(
    topic: &Topic,
    racks: &LeaderRacks,
    nodes: &[balance::Node],
    wanted: usize,
) -> Result<Vec<(i32, Vec<i32>)>, Failure> {
    let partitions = topic.partitions.iter().map(|partition| balance::Partition {
        topic: 0,
        replicas: partition.replicas.iter().copied().map(NodeId).collect(),
        wanted,
        regained: None,
        bytes: 0,
        is_fixed: false,
        is_healing: false,
        leader_racks: racks.clone(),
    });
    let partitions: Vec<balance::Partition> = partitions.collect();
    let plan = Balancer::new(nodes, &partitions).resize();
    let right = plan.len()
        + (0..partitions.len())
            .filter(|at| partitions[*at].replicas.len() == wanted)
            .filter(|at| plan.binary_search_by_key(at, |(planned, _)| *planned).is_err())
            .count();
    if right < partitions.len() {
        let usable = nodes.iter().filter(|node| node.room.is_some() && !node.is_draining).count();
        return Err(Failure::new(format!(
            "{wanted} replicas need as many nodes, and only {usable} can take any: add or start nodes first"
        )));
    }
    let ids = |replicas: Vec<NodeId>| replicas.into_iter().map(NodeId::get).collect();
    Ok(plan.into_iter().map(|(at, replicas)| (topic.partitions[at].index, ids(replicas))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::topics::Partition;

    #[test]
    fn only_nodes_that_are_up_get_replicas() {
        let node = |id, is_up: bool| balance::Node {
            id: NodeId(id),
            rack: None,
            is_draining: false,
            room: is_up.then_some(Room::flat(u64::MAX)),
        };
        let nodes = [node(1, true), node(2, false), node(3, true)];
        let partition = Partition { index: 0, leader: Some(1), replicas: vec![1], in_sync: vec![1] };
        let topic = Topic { name: "orders".to_owned(), is_internal: false, partitions: vec![partition] };
        let racks = LeaderRacks::default();
        assert_eq!(plan(&topic, &racks, &nodes, 1).ok(), Some(vec![]));
        assert_eq!(plan(&topic, &racks, &nodes, 2).ok(), Some(vec![(0, vec![1, 3])]));
        assert!(plan(&topic, &racks, &nodes, 3).unwrap_err().to_string().contains("only 2 can take any"));
    }
}
