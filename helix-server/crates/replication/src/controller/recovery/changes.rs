//! Applies the commands that change what recoveries have left behind.

use std::ops::Range;
use std::sync::Arc;

use helix_platform::ops::reports::losses::{Extent, Extents, Lost, up_to, with_loss};
use helix_raft::{GroupId, planted};
use uuid::Uuid;

use super::{PartitionId, Recoveries};
use crate::controller::commands::{BaseCommand, CommandResult, NewTopic};
use crate::controller::image::attachments::Attachment;
use crate::controller::image::internal_topics::is_coordinated;
use crate::controller::image::{ClusterImage, TopicImage};

impl ClusterImage {
    pub const fn recoveries(&self) -> &Recoveries {
        &self.recoveries
    }

    /// Whether the topic's retention and compaction wait for the operator.
    pub fn is_held(&self, topic: &TopicImage) -> bool {
        let is_earlier = |end| topic.partitions.first().is_some_and(|it| it.group < end);
        self.recoveries.held_below.is_some_and(is_earlier) && !is_coordinated(topic)
    }

    /// Lost entries may have raised any retention, or withdrawn the order to delete a history.
    pub(crate) fn hold_retention(&mut self) {
        self.recoveries.held_below = (!planted("old-retention-goes-on")).then_some(GroupId(self.next_group));
        self.history_deletions.clear();
    }

    pub(crate) fn set_losses(&mut self, changes: Vec<(PartitionId, Vec<Lost>)>) {
        for (partition, losses) in changes {
            let Some(group) = self.group_of(partition) else { continue };
            let all = Arc::make_mut(&mut self.recoveries.losses);
            match losses.is_empty() {
                true => all.remove(&group),
                false => all.insert(group, losses),
            };
        }
    }

    pub(crate) fn create_after_loss(
        &mut self,
        topic: NewTopic,
        history: Vec<Attachment>,
        losses: &[Lost],
    ) -> CommandResult {
        let new = Some(topic.topic_id).filter(|id| self.topic(*id).is_none());
        let outcome = self.create_attached(topic, history)?;
        new.into_iter().for_each(|topic_id| self.add_losses(topic_id, losses));
        Ok(outcome)
    }

    /// A second promotion leaves no gap, because producers may have written since the first.
    pub(crate) fn promote_after_loss(
        &mut self,
        topic_id: Uuid,
        change: BaseCommand,
        losses: &[Lost],
    ) -> CommandResult {
        let is_mirror = |image: &Self| image.topic(topic_id).is_some_and(|it| it.is_mirror());
        let (was_mirror, outcome) = (is_mirror(self), self.apply(change)?);
        if was_mirror && !is_mirror(self) {
            self.add_losses(topic_id, losses);
            self.forget_source_ends(topic_id, losses);
        }
        Ok(outcome)
    }

    /// Without a gap, the partition uses those offsets for its own records.
    fn forget_source_ends(&mut self, topic_id: Uuid, losses: &[Lost]) {
        for (number, loss) in (0..).zip(losses) {
            let Some(group) = self.group_of((topic_id, number)) else { continue };
            if self.recoveries.reached(group) > loss.gap.end {
                Arc::make_mut(&mut self.recoveries.reached).remove(&group);
            }
        }
    }

    /// A mirror's own losses have no gaps, and stay. A promoted one must keep the gap of its promotion.
    pub(crate) fn copy_extents(&mut self, topic_id: Uuid, extents: Extents) {
        if !self.topic(topic_id).is_some_and(|it| it.is_mirror()) {
            return;
        }
        for (number, Extent { end, mut losses }) in extents {
            let Some(group) = self.group_of((topic_id, number)) else { continue };
            losses.extend(self.recoveries.losses_of(group).iter().filter(|it| it.gap.is_empty()).cloned());
            losses.sort_by_key(|it| it.gap.start);
            self.set_losses(vec![((topic_id, number), losses)]);
            self.note_reached(&[((topic_id, number), end)]);
        }
    }

    /// Adds one loss to each partition of a topic. A mirror may know gaps that it has never reached.
    fn add_losses(&mut self, topic_id: Uuid, losses: &[Lost]) {
        let change = |(number, loss): (u32, &Lost)| {
            let earlier = self.recoveries.losses_of(self.group_of((topic_id, number))?);
            Some(((topic_id, number), with_loss(&up_to(earlier, loss.gap.start), loss)))
        };
        self.set_losses((0..).zip(losses).filter_map(change).collect());
    }

    /// These partitions are about to lose replicas. A factor from an earlier recovery may be higher.
    pub(crate) fn keep_factors(&mut self, partitions: &[(PartitionId, u16)]) {
        for &(partition, factor) in partitions {
            let Some(group) = self.group_of(partition) else { continue };
            let kept = Arc::make_mut(&mut self.recoveries.factors).entry(group).or_default();
            *kept = factor.max(*kept);
        }
    }

    pub(crate) fn limit_factors(&mut self, partitions: &[(PartitionId, u16)]) {
        for &(partition, factor) in partitions {
            self.group_of(partition)
                .into_iter()
                .for_each(|group| self.recoveries.limit_factor(group, factor));
        }
    }

    pub(crate) fn note_reached(&mut self, ends: &[(PartitionId, i64)]) {
        for &(partition, end) in ends {
            let Some(group) = self.group_of(partition) else { continue };
            let known = Arc::make_mut(&mut self.recoveries.reached).entry(group).or_default();
            *known = end.max(*known);
        }
    }

    pub(crate) fn correct_gap(&mut self, partition: PartitionId, gap: &Range<i64>) {
        let Some(group) = self.group_of(partition) else { return };
        let mut losses = self.recoveries.losses_of(group).to_vec();
        if let Some(planned) = losses.last_mut().filter(|it| it.gap.end == gap.end) {
            planned.gap.start = gap.start.max(planned.gap.start);
        }
        self.set_losses(vec![(partition, losses)]);
    }

    pub(crate) fn apply_with_default_factor(&mut self, command: BaseCommand) -> CommandResult {
        let (first, outcome) = (self.next_group, self.apply(command));
        self.recoveries.follow_default(first..self.next_group);
        outcome
    }

    fn group_of(&self, (topic_id, number): PartitionId) -> Option<GroupId> {
        Some(self.topic(topic_id)?.partitions.get(number as usize)?.group)
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::config::topic::MIRROR;
    use helix_platform::config::topic::tier::{DELETE_ON_DISABLE, ENABLE};
    use helix_platform::ids::NodeId;
    use helix_platform::levels::{HELIX_VERSION, Level};
    use helix_raft::TAKEOVER_TERMS;

    use super::*;
    use crate::controller::commands::{ConfigChange, ConfigOperation, ConfigSubject, LevelChange};
    use crate::controller::image::tests::topic;
    use crate::controller::moves::{Reason, Reassignment};
    use crate::controller::nodes::registration::tests::node;

    fn cluster(level: Level) -> ClusterImage {
        let (mut image, levels) = (ClusterImage::empty(), [(HELIX_VERSION, level)].into_iter().collect());
        image.apply(node(1, 100, 1, Level::NEWEST)).unwrap();
        image.apply(BaseCommand::SetLevels(LevelChange { levels, voters: Vec::new() })).unwrap();
        image
    }

    fn factors(image: &ClusterImage, name: &str) -> Vec<Option<usize>> {
        let partitions = &image.topic_named(name).unwrap().partitions;
        partitions.iter().map(|it| image.recoveries().factor_of(it.group, 3)).collect()
    }

    #[test]
    fn a_factor_lasts_until_an_operator_chooses_one() {
        let mut image = cluster(Level::RECOVERIES);
        image.apply_with_default_factor(topic("a", 3, 1)).unwrap();
        image.apply(topic("b", 1, 1)).unwrap();
        let [a, b] = ["a", "b"].map(|name| image.topic_named(name).unwrap().topic_id);
        assert_eq!((factors(&image, "a"), factors(&image, "b")), (vec![Some(3); 3], vec![None]));

        image.keep_factors(&[((b, 0), 5), ((b, 0), 2)]);
        let by_hand =
            Reassignment { topic_id: a, partition: 1, replicas: Some(vec![NodeId(1)]), expected: None };
        image.apply(BaseCommand::Move { reason: Reason::Operator, partitions: vec![by_hand] }).unwrap();
        for (topic_id, total) in [(a, 4), (b, 2)] {
            image.apply(BaseCommand::CreatePartitions { topic_id, total, assignments: None }).unwrap();
        }
        assert_eq!(factors(&image, "a"), [Some(3), Some(1), Some(3), Some(3)]);
        assert_eq!(factors(&image, "b"), [Some(5); 2]);
        assert_eq!(ClusterImage::decode(&image.encode()).unwrap(), image);

        image.limit_factors(&[((b, 0), 2), ((b, 1), 7)]);
        assert_eq!(factors(&image, "b"), [Some(2), Some(5)]);
        for topic_id in [a, b] {
            image.apply(BaseCommand::DeleteTopic { topic_id }).unwrap();
        }
        assert!(!image.recoveries().has_factors());
    }

    fn configure(topic_id: Uuid, values: &[(&str, Option<&str>)]) -> BaseCommand {
        let operation = |value: Option<&str>| {
            value.map_or(ConfigOperation::Delete, |it| ConfigOperation::Set(it.to_owned()))
        };
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), operation(*value))).collect();
        BaseCommand::AlterConfigs(ConfigChange {
            subject: ConfigSubject::Topic(topic_id),
            replace: false,
            values,
        })
    }

    /// The topic `a`, which has one partition.
    fn with_a_topic() -> (ClusterImage, Uuid) {
        let mut image = cluster(Level::RECOVERIES);
        image.apply(topic("a", 1, 1)).unwrap();
        let topic_id = image.topic_named("a").unwrap().topic_id;
        (image, topic_id)
    }

    fn lost(gap: Range<i64>) -> Lost {
        Lost { gap, at_ms: 0 }
    }

    fn losses(image: &ClusterImage) -> &[Lost] {
        image.recoveries().losses_of(image.topic_named("a").unwrap().partitions[0].group)
    }

    #[test]
    fn copied_gaps_replace_neither_the_losses_of_a_mirror_nor_the_gap_of_its_promotion() {
        let (mut image, id) = with_a_topic();
        image.apply(configure(id, &[(MIRROR, Some("cluster/topic"))])).unwrap();
        image.set_losses(vec![((id, 0), vec![lost(5..5), lost(10..90)])]);
        let source = Extent { end: 999, losses: vec![lost(20..90), lost(600..900)] };
        image.copy_extents(id, vec![(0, source.clone()), (7, source.clone())]);
        assert_eq!(losses(&image), [lost(5..5), lost(20..90), lost(600..900)]);

        image.promote_after_loss(id, configure(id, &[(MIRROR, None)]), &[lost(95..500)]).unwrap();
        image.copy_extents(id, vec![(0, source)]);
        assert_eq!(losses(&image), [lost(5..5), lost(20..90), lost(95..500)]);
        assert!(image.recoveries.reached.is_empty());
    }

    #[test]
    fn only_the_start_of_the_same_gap_is_corrected_and_only_upwards() {
        let (mut image, id) = with_a_topic();
        image.set_losses(vec![((id, 0), vec![lost(10..90)])]);
        for (left, recorded) in [(30..80, 10..90), (30..90, 30..90), (20..90, 30..90)] {
            image.correct_gap((id, 0), &left);
            assert_eq!(losses(&image), [lost(recorded)]);
        }
    }

    #[test]
    fn a_hold_withdraws_the_order_to_delete_a_history() {
        let (mut image, id) = with_a_topic();
        image.apply(configure(id, &[(ENABLE, Some("false")), (DELETE_ON_DISABLE, Some("true"))])).unwrap();
        assert!(image.history_deletions.contains(&id));
        image.hold_retention();
        assert!(image.history_deletions.is_empty());
    }

    #[test]
    fn only_a_takeover_holds_topics_and_only_the_earlier_ones() {
        for (level, terms, is_held) in [
            (Level::RECOVERIES, TAKEOVER_TERMS, true),
            (Level::RECOVERIES, 1, false),
            (Level::SAFE_DEFAULTS, TAKEOVER_TERMS, false),
        ] {
            let mut image = cluster(level);
            image.note_term(1);
            image.apply(topic("a", 1, 1)).unwrap();
            image.note_term(1 + terms);
            image.apply(topic("b", 1, 1)).unwrap();
            let held = ["a", "b"].map(|name| image.is_held(image.topic_named(name).unwrap()));
            assert_eq!(held, [is_held, false]);
        }
    }
}
