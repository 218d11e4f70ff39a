//! The parts that nodes play in moves. Pure.

use std::collections::BTreeSet;

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingTopicReassignment;

use crate::chaos::fault::Role;

/// The roles of all nodes at one moment. Nobody has one while nothing moves.
#[derive(Debug, Default)]
pub(super) struct Roles(BTreeSet<(Role, BrokerId)>);

impl Roles {
    pub(super) fn new(moves: &[OngoingTopicReassignment], metadata_leader: BrokerId) -> Self {
        let mut roles = BTreeSet::new();
        for one in moves.iter().flat_map(|topic| &topic.partitions) {
            roles.extend(one.removing_replicas.iter().map(|node| (Role::Source, *node)));
            roles.extend(one.adding_replicas.iter().map(|node| (Role::Target, *node)));
            roles.insert((Role::MetadataLeader, metadata_leader));
        }
        Self(roles)
    }

    pub(super) fn has(&self, node: u32, role: Role) -> bool {
        self.0.contains(&(role, BrokerId(node.cast_signed())))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

    use super::*;

    #[test]
    fn nodes_have_roles_only_while_a_partition_moves() {
        let one = OngoingPartitionReassignment::default()
            .with_replicas([1, 2, 3].map(BrokerId).into())
            .with_adding_replicas(vec![BrokerId(2)])
            .with_removing_replicas(vec![BrokerId(3)]);
        let roles =
            Roles::new(&[OngoingTopicReassignment::default().with_partitions(vec![one])], BrokerId(4));
        let nodes = |role| (1..=4).filter(|node| roles.has(*node, role)).collect::<Vec<_>>();
        assert_eq!([Role::Target, Role::Source, Role::MetadataLeader].map(nodes), [[2], [3], [4]]);
        assert!(!Roles::new(&[], BrokerId(4)).has(4, Role::MetadataLeader));
    }
}
