//! Decides which feature levels the cluster can use. Pure.

pub mod migration;

use helix_platform::durable::founded::FoundedCluster;
use helix_platform::ids::NodeId;
use helix_platform::levels::{Level, Levels, SupportedLevels};
use helix_platform::ordered::CollectOrdered;
use helix_raft::{GroupId, ReplicaId};

use super::commands::{BrokerRegistration, CommandError};
use super::image::ClusterImage;
use super::nodes::registration::not_supported;

/// The group of the first partition that a cluster creates.
const FIRST_PARTITION: GroupId = GroupId(1);

/// The disk of a connected node, and what its release supports.
pub type Connected = Option<(ReplicaId, SupportedLevels)>;

/// Checks that every node of the cluster, up or down, has said that it supports these levels.
///
/// At level 1 only connections show that. A node that is down then counts as one that does not: it may come
/// back with the first release.
///
/// # Errors
/// Names the first node that does not support them.
pub fn check(
    image: &ClusterImage,
    nodes: &[NodeId],
    levels: &Levels,
    connected: impl Fn(NodeId) -> Connected,
) -> Result<(), CommandError> {
    let unknown = |node, reason: &str| {
        let (feature, level) = levels.iter().next()?;
        let (feature, reason) = (feature.to_owned(), reason.to_owned());
        Some(CommandError::LevelNotSupported { feature, level, node, reason })
    };
    if let Some(node) = nodes.iter().find(|node| image.broker(**node).is_none()) {
        let error = unknown(*node, "has not registered yet: start it");
        return error.map_or(Ok(()), Err);
    }
    for broker in image.brokers() {
        let error = match supported_by(image, broker, &connected) {
            Some(supported) => supported
                .unsupported(levels)
                .map(|(feature, level)| not_supported(feature, level, broker.node)),
            None => unknown(broker.node, "is down, and has never said whether it supports it: start it"),
        };
        let is_needed = (image.levels().helix().0 + 1..=levels.helix().0).contains(&Level::HEALING.0);
        let absent = || unknown(broker.node, "is down, and has yet to register its settings: start it");
        if let Some(error) =
            error.or_else(|| absent().filter(|_| is_needed && connected(broker.node).is_none()))
        {
            return Err(error);
        }
    }
    Ok(())
}

fn supported_by(
    image: &ClusterImage,
    broker: &BrokerRegistration,
    connected: impl Fn(NodeId) -> Connected,
) -> Option<SupportedLevels> {
    let registered = image.details(broker.node).map(|details| details.can.clone());
    registered.or_else(|| {
        connected(broker.node).filter(|(disk, _)| *disk == broker.replica).map(|(_, supported)| supported)
    })
}

/// The highest levels above those in force that every node supports; `None` if there are none.
pub fn highest(
    image: &ClusterImage,
    nodes: &[NodeId],
    own: &SupportedLevels,
    connected: impl Fn(NodeId) -> Connected,
) -> Option<Levels> {
    if nodes.iter().any(|node| image.broker(*node).is_none()) {
        return None;
    }
    let supported = image.brokers().map(|broker| supported_by(image, broker, &connected));
    let supported: Vec<SupportedLevels> = supported.collect::<Option<_>>()?;
    let raised = own.iter().filter_map(|(feature, _)| Some((feature, highest_common(&supported, feature)?)));
    let in_force = |feature: &str| image.levels().get(feature).unwrap_or(Level::FIRST);
    let raised: Levels = raised.filter(|(feature, level)| *level > in_force(feature)).collect();
    (!raised.is_empty()).then_some(raised)
}

fn highest_common(supported: &[SupportedLevels], feature: &str) -> Option<Level> {
    supported.iter().map(|supported| supported.of(feature).map(|range| range.max)).min().flatten()
}

/// Whether the cluster has never had a level or a topic. Then no operator would go back to an earlier
/// release.
pub fn is_unused(image: &ClusterImage) -> bool {
    image.levels().helix() == Level::FIRST && !image.was_allocated(FIRST_PARTITION)
}

/// The levels with which a new cluster begins: the highest that its connected founders support. One that is
/// down has no data yet, and must not keep the others from serving.
pub fn of_new_cluster(
    nodes: &[NodeId],
    own: &SupportedLevels,
    connected: impl Fn(NodeId) -> Connected,
) -> Levels {
    let supported = Vec::from_iter(nodes.iter().filter_map(|node| Some(connected(*node)?.1)));
    own.iter().filter_map(|(feature, _)| Some((feature, highest_common(&supported, feature)?))).collect()
}

/// Like [`check`], but in an unused cluster only the connected nodes count.
///
/// # Errors
/// Names the first node that does not support the levels.
pub(crate) fn admit(
    image: &ClusterImage,
    nodes: &[NodeId],
    levels: &Levels,
    connected: impl Fn(NodeId) -> Connected,
) -> Result<(), CommandError> {
    if !is_unused(image) {
        return check(image, nodes, levels, connected);
    }
    let refusal = |node: &NodeId| {
        let (feature, level) = connected(*node)?.1.unsupported(levels)?;
        Some(not_supported(feature, level, *node))
    };
    nodes.iter().find_map(refusal).map_or(Ok(()), Err)
}

/// The nodes of the cluster: those that have registered, and founders that have yet to.
pub fn nodes(founded: &FoundedCluster, image: &ClusterImage) -> Vec<NodeId> {
    let has_left = |node: &NodeId| image.removed_disks().values().any(|removed| removed == node);
    let founders = founded.members.iter().map(|member| member.node).filter(|node| !has_left(node));
    founders.chain(image.brokers().map(|broker| broker.node)).collect_set().into_iter().collect()
}

/// The number of those that stay.
pub fn cluster_size(founded: &FoundedCluster, image: &ClusterImage) -> usize {
    nodes(founded, image).into_iter().filter(|node| !image.is_draining(*node)).count()
}

/// The disks that should vote in the metadata group: those of the founding nodes. From level 2 on the image
/// lists them, and the founding record is no longer used.
pub fn metadata_replicas(founded: &FoundedCluster, image: &ClusterImage) -> Vec<ReplicaId> {
    if !image.voters().is_empty() {
        return image.voters().to_vec();
    }
    let current = founded
        .members
        .iter()
        .map(|member| image.broker(member.node).map_or(member.replica, |registered| registered.replica));
    current.collect()
}

#[cfg(test)]
mod tests {
    use helix_platform::durable::founded::FoundingMember;
    use helix_platform::ids::ClusterId;
    use helix_platform::levels::HELIX_VERSION;
    use helix_raft::Incarnation;

    use super::*;
    use crate::controller::commands::{BaseCommand, LevelChange};

    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn image(incarnations: &[u64]) -> ClusterImage {
        let mut image = ClusterImage::empty();
        for (number, incarnation) in (1..).zip(incarnations) {
            let broker = BrokerRegistration {
                node: NodeId(number),
                replica: ReplicaId(number as u64),
                incarnation: Incarnation(*incarnation),
                host: "h".into(),
                port: 1,
                rack: None,
            };
            image.apply(BaseCommand::RegisterBroker(broker)).unwrap();
        }
        image
    }

    fn level(level: u16) -> Levels {
        [(HELIX_VERSION, Level(level))].into_iter().collect()
    }

    /// Nodes that support levels up to these; `None` is down.
    fn up(newest: &[Option<u16>]) -> impl Fn(NodeId) -> Connected {
        move |node| {
            let newest = newest[node.0 as usize - 1]?;
            Some((ReplicaId(node.0 as u64), SupportedLevels::up_to(Level(newest))))
        }
    }

    #[test]
    fn the_oldest_node_decides_the_highest_level() {
        let (image, own) = (image(&[1, 1, 1]), SupportedLevels::up_to(Level(3)));
        let of = |nodes: &[Option<u16>]| highest(&image, &NODES, &own, up(nodes));
        assert_eq!(of(&[Some(3), Some(2), Some(3)]), Some(level(2)));
        assert_eq!(of(&[Some(3), Some(1), Some(3)]), None);
        assert_eq!(of(&[Some(3), None, Some(3)]), None, "it may come back with the first release");
        let all = [NODES.as_slice(), &[NodeId(4)]].concat();
        assert_eq!(highest(&image, &all, &own, up(&[Some(3); 3])), None, "node 4 is not registered yet");
    }

    #[test]
    fn a_level_that_a_node_does_not_support_is_refused() {
        let image = image(&[1, 1]);
        assert_eq!(check(&image, &NODES[..2], &level(2), up(&[Some(2), Some(2)])), Ok(()));
        for (nodes, reason) in
            [([Some(2), Some(1)], "node 2 does not support it"), ([None, Some(2)], "node 1 is down")]
        {
            let refused = check(&image, &NODES[..2], &level(2), up(&nodes)).unwrap_err().to_string();
            assert!(refused.contains(reason), "{refused}");
        }
    }

    #[test]
    fn nodes_must_run_when_their_settings_begin_to_count() {
        let mut image = ClusterImage::empty();
        image.apply(crate::controller::nodes::registration::tests::node(1, 1, 1, Level::NEWEST)).unwrap();
        assert_eq!([9, 10].map(|to| check(&image, &NODES[..1], &level(to), |_| None).is_ok()), [true, false]);
    }

    #[test]
    fn a_new_cluster_begins_with_what_its_connected_founders_support() {
        let (image, own, nodes) =
            (image(&[1, 1]), SupportedLevels::up_to(Level(26)), [Some(26), Some(24), None]);
        assert_eq!(of_new_cluster(&NODES, &own, up(&nodes)), level(24));
        assert_eq!(admit(&image, &NODES, &level(24), up(&nodes)), Ok(()));
        let refused = admit(&image, &NODES, &level(26), up(&nodes)).unwrap_err().to_string();
        assert!(refused.contains("node 2 does not support it"), "{refused}");
    }

    #[test]
    fn a_cluster_with_a_level_needs_all_its_nodes() {
        let mut image = image(&[1, 1]);
        let change = LevelChange { levels: level(2), voters: vec![ReplicaId(1), ReplicaId(2)] };
        image.apply(BaseCommand::SetLevels(change)).unwrap();
        let refused = admit(&image, &NODES[..2], &level(24), up(&[Some(26), None])).unwrap_err().to_string();
        assert!(refused.contains("node 2 is down"), "{refused}");
    }

    /// The founding record names the first disks for ever. If it were asked again, a replaced disk would
    /// become a voter again.
    #[test]
    fn the_founding_record_is_not_asked_once_the_image_has_voters() {
        let member = |node, disk| FoundingMember { node: NodeId(node), replica: ReplicaId(disk) };
        let founded = FoundedCluster {
            cluster: ClusterId::from_bytes([1; 16]),
            members: vec![member(1, 91), member(2, 2)],
        };
        let mut image = image(&[1, 1]);
        assert_eq!(metadata_replicas(&founded, &image), [1, 2].map(ReplicaId), "the current disks");
        let change = LevelChange { levels: level(2), voters: vec![ReplicaId(1)] };
        image.apply(BaseCommand::SetLevels(change)).unwrap();
        assert_eq!(metadata_replicas(&founded, &image), [ReplicaId(1)]);
    }
}
