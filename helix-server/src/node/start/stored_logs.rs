//! Sorts what the WALs have recovered at a start: the logs that count, their damage, and the other copies.

use std::collections::{BTreeSet, HashMap};

use helix_platform::durable::log_dirs::directories::{DirChange, DirId, Directories};
use helix_platform::durable::state::file::{self, StateFile};
use helix_platform::entry::ToRaft;
use helix_raft::{GroupId, Index};
use helix_replication::log_dirs::{Leftovers, LogDir};
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::shard::compaction::named_segments::{delete_unnamed, named_segments};
use helix_wal::{DamageScope, RecoveredGroup};

/// What the WALs hold.
#[derive(Default)]
pub(super) struct Logs {
    pub(super) recovered: HashMap<GroupId, RecoveredGroup>,
    /// Entries that are known to be damaged.
    pub(super) damaged: Vec<(GroupId, Index)>,
    /// Groups whose log can't be used.
    pub(super) unusable: BTreeSet<GroupId>,
    pub(super) leftovers: Leftovers,
}

impl Logs {
    /// Takes the replicas that count in a directory. The primary must come first.
    pub(super) fn add(
        &mut self,
        dir: &LogDir,
        mut found: helix_wal::Recovered,
        state: &mut StateFile,
    ) -> Result<(), file::WriteStateError> {
        let cleaned_segments = take_cleaned_segments(&mut found);
        let (damaged, unusable) = (damaged_entries(&found), unusable(&found));
        let groups: HashMap<_, _> =
            found.groups.into_iter().map(|(group, it)| (group.to_raft(), it)).collect();
        if !dir.is_primary() {
            // A stray log's topic was deleted while its directory was offline, as the metadata will show.
            let is_stray = |it: &&GroupId| {
                !state.directories().assigned.contains_key(it) && !self.recovered.contains_key(it)
            };
            let strays =
                Vec::from_iter(groups.keys().filter(is_stray).map(|it| DirChange::Emptied(*it, dir.id)));
            state.record_directories(&strays)?;
        }
        delete_unnamed(&dir.wal, cleaned_segments, &groups);
        let (Directories { assigned, .. }, mut named) = (state.directories(), named_segments(&groups));
        let counts = |group: &GroupId| assigned.get(group).unwrap_or(&DirId::PRIMARY) == &dir.id;
        self.damaged.extend(damaged.into_iter().filter(|(group, _)| counts(group)));
        self.unusable.extend(unusable.into_iter().filter(counts));
        for (group, log) in groups {
            if counts(&group) {
                self.recovered.insert(group, log);
            } else if log.bounds.last_index.0 > 0 {
                self.leftovers.insert((group, dir.number), named.remove(&group).unwrap_or_default());
            }
        }
        let doubtful = Vec::from_iter(found.possibly_truncated.iter().map(|it| it.to_raft()).filter(counts));
        if doubtful.is_empty() { Ok(()) } else { state.mark_recovering(&doubtful) }
    }
}

/// Takes the cleaned segments out of what was recovered: they are no replicas, and their partitions check
/// them.
fn take_cleaned_segments(recovered: &mut helix_wal::Recovered) -> BTreeSet<CleanedSegmentId> {
    let cleaned_segments = recovered.groups.keys().copied().filter_map(CleanedSegmentId::of).collect();
    let is_replica = |group: &helix_wal::GroupId| CleanedSegmentId::of(*group).is_none();
    recovered.groups.retain(|group, _| is_replica(group));
    recovered.possibly_truncated.retain(is_replica);
    recovered.inconsistent.retain(is_replica);
    cleaned_segments
}

/// The entries that are known to be damaged.
fn damaged_entries(recovered: &helix_wal::Recovered) -> Vec<(GroupId, Index)> {
    let of_damage = recovered.damage.iter().flat_map(|damage| match &damage.scope {
        DamageScope::Entries(ranges) => &ranges[..],
        DamageScope::State(_) | DamageScope::Unknown { .. } => &[],
    });
    let ranges =
        of_damage.chain(&recovered.missing).filter(|range| CleanedSegmentId::of(range.group).is_none());
    ranges.map(|range| (range.group.to_raft(), range.first.to_raft())).collect()
}

/// The groups whose log can't be used: an entry contradicts the one before it, or the snapshot with which the
/// log begins is missing.
pub(crate) fn unusable(recovered: &helix_wal::Recovered) -> BTreeSet<GroupId> {
    let stateless = recovered.groups.iter().filter(|(_, found)| is_stateless(found));
    let contradictory = recovered.inconsistent.iter();
    contradictory.chain(stateless.map(|(group, _)| group)).map(|group| group.to_raft()).collect()
}

pub(crate) fn is_stateless(log: &RecoveredGroup) -> bool {
    log.bounds.start_index.0 > 0 && log.checkpoint.is_none()
}
