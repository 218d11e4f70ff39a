//! Tracks which cleaned segments the snapshots in the WAL name. Only a segment that none names may be
//! deleted.

use std::collections::{BTreeSet, HashMap};

use helix_raft::GroupId;
use helix_wal::{RecoveredGroup, Wal};

use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::shard::context::ShardContext;
use crate::shard::log::checkpoint::stored_section;
use crate::shard::log::entries::delete_cleaned_segments;

/// The cleaned segments that the stored snapshot of each group names, or a later one that may be stored. A
/// group's entry outlasts its replica's record, until the deletion is durable.
#[derive(Default)]
pub(crate) struct NamedSegments(HashMap<GroupId, BTreeSet<CleanedSegmentId>>);

impl NamedSegments {
    pub(crate) fn of_recovered(recovered: &HashMap<GroupId, RecoveredGroup>) -> Self {
        Self(named_segments(recovered))
    }

    pub(crate) fn of(&self, group: GroupId) -> BTreeSet<CleanedSegmentId> {
        self.0.get(&group).cloned().unwrap_or_default()
    }

    pub(super) fn contains(&self, group: GroupId, segment: CleanedSegmentId) -> bool {
        self.0.get(&group).is_some_and(|named| named.contains(&segment))
    }

    /// A snapshot with this clean section is about to be written. Returns the cleaned segments that can go
    /// once it is durable.
    pub(crate) fn name(&mut self, group: GroupId, section: &CleanSection) -> Vec<CleanedSegmentId> {
        let now: BTreeSet<CleanedSegmentId> = section.segments.iter().map(|segment| segment.id).collect();
        if now.is_empty() && !self.0.contains_key(&group) {
            return Vec::new();
        }
        let named = self.0.entry(group).or_default();
        named.extend(&now);
        named.difference(&now).copied().collect()
    }

    /// Deletes cleaned segments, because a snapshot without them is durable.
    pub(crate) fn delete(&mut self, context: &ShardContext, group: GroupId, obsolete: &[CleanedSegmentId]) {
        if let Some(segments) = self.forget(group, obsolete) {
            // A deleted group has no directory any more.
            context.dirs.online().for_each(|dir| delete_cleaned_segments(&dir.wal, segments.iter().copied()));
        }
        if let Some(view) = context.partitions.get(group) {
            view.compaction_status().has_removed = true;
        }
    }

    /// Returns those of the segments that were still named, or `None` if the group has none.
    fn forget(&mut self, group: GroupId, segments: &[CleanedSegmentId]) -> Option<Vec<CleanedSegmentId>> {
        let named = self.0.get_mut(&group)?;
        let forgotten = segments.iter().copied().filter(|segment| named.remove(segment)).collect();
        if named.is_empty() {
            self.0.remove(&group);
        }
        Some(forgotten)
    }
}

/// The cleaned segments that the snapshots of recovered groups name.
pub fn named_segments(
    recovered: &HashMap<GroupId, RecoveredGroup>,
) -> HashMap<GroupId, BTreeSet<CleanedSegmentId>> {
    let sections = recovered
        .iter()
        .filter_map(|(group, found)| Some((*group, stored_section(found).filter(CleanSection::exists)?)));
    sections
        .map(|(group, section)| (group, section.segments.iter().map(|segment| segment.id).collect()))
        .collect()
}

/// Deletes the cleaned segments that a crash has left without a snapshot, unless an unreadable snapshot may
/// name them.
pub fn delete_unnamed(
    wal: &Wal,
    mut segments: BTreeSet<CleanedSegmentId>,
    recovered: &HashMap<GroupId, RecoveredGroup>,
) {
    if segments.is_empty() {
        return;
    }
    for found in recovered.values() {
        let Some(section) = stored_section(found) else { return };
        section.segments.iter().for_each(|segment| _ = segments.remove(&segment.id));
    }
    delete_cleaned_segments(wal, segments);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::compaction::clean_section::CleanedSegment;

    const GROUP: GroupId = GroupId(7);

    fn id(number: u64) -> CleanedSegmentId {
        CleanedSegmentId::random(number << 8)
    }

    fn section(numbers: &[u64]) -> CleanSection {
        let segments =
            numbers.iter().map(|number| CleanedSegment { id: id(*number), ..CleanedSegment::lost(0) });
        CleanSection { segments: segments.collect(), ..CleanSection::default() }
    }

    #[test]
    fn a_segment_stays_named_until_a_snapshot_without_it_is_durable() {
        let mut named = NamedSegments::default();
        assert_eq!(named.name(GROUP, &section(&[1, 2])), []);
        assert_eq!(named.name(GROUP, &section(&[2, 3])), [id(1)]);
        // The WAL may have refused that snapshot.
        assert_eq!(named.name(GROUP, &section(&[3])), [id(1), id(2)]);
        assert!(named.contains(GROUP, id(1)));
        assert_eq!(named.forget(GROUP, &[id(1)]), Some(vec![id(1)]));
        assert_eq!(named.forget(GROUP, &[id(1), id(2)]), Some(vec![id(2)]));
        assert_eq!(named.of(GROUP), [id(3)].into());
    }

    #[test]
    fn a_group_without_segments_takes_no_memory() {
        let mut named = NamedSegments::default();
        named.name(GroupId(1), &section(&[]));
        named.name(GROUP, &section(&[1]));
        let obsolete = named.name(GROUP, &section(&[]));
        named.forget(GROUP, &obsolete);
        assert!(named.0.is_empty());
    }
}
