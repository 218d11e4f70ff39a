//! Records takeovers: which replica continues a partition alone after disks were replaced.
//!
//! The metadata group puts them in order, so no two replicas take over from the same state, and a disk that
//! comes back learns what it has missed.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_raft::{GroupId, ReplicaId, Takeover, Term};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// No disk has this identity.
pub(crate) const NOBODY: ReplicaId = ReplicaId(0);

/// The last takeover of each partition that has had one. Copies share them until one changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Takeovers(pub(crate) Arc<BTreeMap<GroupId, Takeover>>);

/// A takeover, with the facts that it rests on. It is ignored if they no longer hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedTakeover {
    /// The partition's topic.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: u32,
    /// The disks that are assigned to the partition.
    pub assigned: Vec<ReplicaId>,
    /// The term of its last takeover, or of a later vote of the metadata.
    pub previous: Option<Term>,
    /// The new one.
    pub takeover: Takeover,
}

impl Takeovers {
    /// The last takeover of a partition.
    pub fn of(&self, group: GroupId) -> Option<Takeover> {
        self.0.get(&group).copied()
    }

    /// The partitions that have had a takeover since `before`.
    pub fn since(&self, before: &Self) -> Vec<GroupId> {
        if Arc::ptr_eq(&self.0, &before.0) {
            return Vec::new();
        }
        self.0.keys().copied().filter(|group| self.of(*group) != before.of(*group)).collect()
    }

    /// Records a takeover of the partition with this group and these disks, if its facts still hold.
    pub(crate) fn record(&mut self, group: GroupId, assigned: &[ReplicaId], proposed: &ProposedTakeover) {
        if assigned == proposed.assigned && self.of(group).map(|last| last.term) == proposed.previous {
            Arc::make_mut(&mut self.0).insert(group, proposed.takeover);
        }
    }

    /// A move has ended after the takeover. Its replica may be released and come back empty, and must not take
    /// over again then.
    pub(crate) fn complete(&mut self, group: GroupId) {
        if let Some(last) = self.of(group).filter(|last| last.replica != NOBODY) {
            Arc::make_mut(&mut self.0).insert(group, Takeover { replica: NOBODY, ..last });
        }
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        if self.0.contains_key(&group) {
            Arc::make_mut(&mut self.0).remove(&group);
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::levels::Level;
    use helix_raft::{Index, Position};

    use super::*;
    use crate::controller::commands::BaseCommand;
    use crate::controller::image::ClusterImage;
    use crate::controller::image::tests::topic;
    use crate::controller::moves::{Arrival, Reason};
    use crate::controller::nodes::registration::tests::node;

    /// Two nodes with a partition, and a takeover of it by the first disk.
    fn proposed() -> (ClusterImage, GroupId, ProposedTakeover) {
        let mut image = ClusterImage::empty();
        for command in
            [node(1, 100, 1, Level::TAKEOVERS), node(2, 200, 1, Level::TAKEOVERS), topic("a", 1, 2)]
        {
            image.apply(command).unwrap();
        }
        let topic = Arc::clone(image.topic_named("a").unwrap());
        let proposed = ProposedTakeover {
            topic_id: topic.topic_id,
            partition: 0,
            assigned: topic.partitions[0].target_replicas(),
            previous: None,
            takeover: Takeover { term: Term(100_001), replica: ReplicaId(100), forced: false },
        };
        (image, topic.partitions[0].group, proposed)
    }

    #[test]
    fn only_the_first_of_two_takeovers_from_the_same_state_counts() {
        let (mut image, group, first) = proposed();
        let before = image.clone();
        let takeover = Takeover { replica: ReplicaId(200), ..first.takeover };
        let second = ProposedTakeover { takeover, ..first.clone() };
        image.apply(BaseCommand::TakeOver(vec![first.clone(), second])).unwrap();
        assert_eq!(image.takeovers().of(group), Some(first.takeover));
        assert_eq!(
            (image.takeovers().since(before.takeovers()), image.takeovers().since(image.takeovers())),
            (vec![group], vec![])
        );
        image.apply(BaseCommand::DeleteTopic { topic_id: first.topic_id }).unwrap();
        image.apply(BaseCommand::TakeOver(vec![first])).unwrap();
        assert_eq!(image.takeovers().of(group), None);
    }

    #[test]
    fn a_takeover_is_ignored_if_a_disk_has_changed_since() {
        let (mut image, group, late) = proposed();
        image.apply(node(2, 201, 1, Level::TAKEOVERS)).unwrap();
        image.apply(BaseCommand::TakeOver(vec![late])).unwrap();
        assert_eq!(image.takeovers().of(group), None);
    }

    #[test]
    fn a_takeover_is_over_once_a_later_leader_has_ended_a_move() {
        let (mut image, group, first) = proposed();
        let replicas = image.topic_named("a").unwrap().partitions[0].replicas.clone();
        image.apply(BaseCommand::TakeOver(vec![first.clone()])).unwrap();
        image.moves.begin(group, (first.topic_id, 0), &replicas, Reason::Operator);
        let number = image.moves().of(group).unwrap().number;
        for (term, replica) in [(Term(1), first.takeover.replica), (first.takeover.term, NOBODY)] {
            image.arrive(Arrival { group, number, floor: Position::new(Index(9), term) });
            assert_eq!(image.takeovers().of(group), Some(Takeover { replica, ..first.takeover }));
            assert_eq!(image.moves().is_empty(), replica == NOBODY);
        }
    }
}
