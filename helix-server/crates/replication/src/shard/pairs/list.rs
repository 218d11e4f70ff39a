//! The partitions of a shard whose topics have `helix.isr.shrink.enable`. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_raft::{GroupId, ReplicaId};
use uuid::Uuid;

use crate::controller::image::ClusterImage;

#[derive(Default)]
pub(crate) struct Pairs {
    /// The image that `enabled` is from.
    image: Arc<ClusterImage>,
    /// Each with its topic and number.
    enabled: BTreeMap<GroupId, (Uuid, u32)>,
}

impl Pairs {
    /// Follows a new image, at the cost of what has changed in it. Returns the groups whose leaders must look
    /// at their ISR again: a lone leader must learn at once that the setting is off.
    pub(super) fn update(
        &mut self,
        image: Arc<ClusterImage>,
        is_of_shard: impl Fn(GroupId) -> bool,
        is_hosted: impl Fn(GroupId) -> bool,
    ) -> Vec<GroupId> {
        let mut changed = Vec::new();
        if Arc::ptr_eq(&image, &self.image) {
            return changed;
        }
        for change in image.topics_changed_since(&self.image) {
            let before = change.before.iter().filter(|it| it.shrinks_isr()).flat_map(|it| &it.partitions);
            changed.extend(before.map(|it| it.group).filter(|group| self.enabled.remove(group).is_some()));
            let Some(topic) = change.now.filter(|it| it.shrinks_isr()) else { continue };
            changed.extend(topic.partitions.iter().map(|it| it.group).filter(|group| is_hosted(*group)));
            let all = (0..).zip(&topic.partitions).map(|(number, it)| (it.group, (topic.topic_id, number)));
            self.enabled.extend(all.filter(|(group, _)| is_of_shard(*group)));
        }
        self.image = image;
        changed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.enabled.is_empty()
    }

    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.enabled.contains_key(&group)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.enabled.keys().copied()
    }

    /// The topic and the number of a partition.
    pub(super) fn partition_of(&self, group: GroupId) -> Option<(Uuid, u32)> {
        self.enabled.get(&group).copied()
    }

    /// The number of replicas before a group's move, if it is moving.
    pub(super) fn replicas_before_move(&self, group: GroupId) -> Option<usize> {
        self.image.moves().of(group).map(|one| one.before.len())
    }

    /// Whether a group gets two replicas, or had at most two before its move.
    pub(super) fn has_two_replicas(&self, group: GroupId, targets: &[ReplicaId]) -> bool {
        targets.len() == 2 || self.replicas_before_move(group).is_some_and(|count| count <= 2)
    }

    /// Whether a replica may have continued alone. The setting may have been turned off since.
    pub(super) fn may_have_shrunk(&self, group: GroupId, targets: &[ReplicaId]) -> bool {
        self.has_two_replicas(group, targets)
            && (self.contains(group) || self.image.arbiter().vote_in(group).is_some())
    }
}
