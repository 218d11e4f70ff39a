//! Lets a partition continue above the offsets that a recovery may have lost. It serves no client until then.

use helix_raft::GroupId;
use tracing::warn;

use crate::partition::substitute;
use crate::shard::core::Shard;

impl Shard {
    /// Looks at all partitions with a loss. The metadata may have told of it after their elections.
    pub(crate) fn leave_gaps(&mut self) {
        let image = self.context.image.load_full();
        for group in image.recoveries().groups_with_losses() {
            if self.replicas.contains(group) {
                self.guarded(group, |shard| shard.leave_gap(group));
            }
        }
    }

    pub(crate) fn leave_gap(&mut self, group: GroupId) {
        let image = self.context.image.load_full();
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let gap = replica.track.next_offset().0 as i64..image.recoveries().continues_at(group);
        let Some(partition) = replica.partition().filter(|it| it.serving_term().is_some()) else { return };
        let awaits_history = image.attachments().get(&group).is_some_and(|it| gap.start < it.end());
        let planned_start = image.recoveries().losses_of(group).last().map_or(0, |it| it.gap.start);
        let epoch = partition.view().leadership().epoch;
        if gap.is_empty() || awaits_history || self.raft.transferring_to(group).is_some() {
            return;
        }
        // A mirror that has lost records copies them again, and then its source's gap.
        if self.context.hosted.get().is_mirror(group) {
            return;
        }
        // The rest of a gap that an earlier leader has begun says nothing about its start.
        if gap.start - planned_start < i64::from(i32::MAX / 2) {
            partition.view().left_gap().clone_from(&gap);
        }
        // A promoted mirror must not take the gap for a copy.
        self.seal(group);
        warn!(%group, from = gap.start, to = gap.end, "the partition continues above the offsets that it may have lost");
        let now_ms = self.context.env.stamp_ms();
        for command in substitute::gap_entries(gap, epoch) {
            self.propose_maintenance(group, command.appended_at(now_ms));
        }
    }
}
