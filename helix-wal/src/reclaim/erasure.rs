//! Removes the bytes of dead entries from all files, however little space that frees: those of certain
//! groups,
//! or only where they are most of a segment.
//!
//! They may be in sealed segments, in the active one, and in reused files, which keep their old content until
//! they are sealed.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::sync::Arc;

use crate::entry_index::EntryIndex;
use crate::format::footer::Directory;
use crate::format::meta::{StateKind, StateMeta};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::housekeeper::release_all;
use crate::paging::lookup::live_entries;
use crate::paging::mentions::Spans;
use crate::reclaim::space_usage::SpaceUsage;
use crate::shared::{WalShared, WriterCommand};
use crate::types::{GroupId, SegmentId};

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    /// Unused files have yet to go.
    Begun,
    /// Segments below this one may be reused files. They have yet to be sealed.
    Sealing(SegmentId),
    /// These segments have yet to go.
    Rewriting(BTreeSet<SegmentId>),
}

/// The erasure in progress, if there is one.
#[derive(Default)]
pub(crate) struct Erasure {
    groups: HashSet<GroupId>,
    /// Every dead entry of these groups and of deleted ones must go.
    is_complete: bool,
    takes_mostly_dead: bool,
    stage: Stage,
}

impl Erasure {
    /// One that is unfinished starts again, with these groups too.
    pub(crate) fn begin(&mut self, groups: &[GroupId]) {
        self.groups.extend(groups);
        (self.is_complete, self.stage) = (true, Stage::Begun);
    }

    pub(crate) fn begin_with_mostly_dead(&mut self) {
        (self.takes_mostly_dead, self.stage) = (true, Stage::Begun);
    }

    pub(crate) fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Idle)
    }

    pub(super) fn may_reuse(&self, segment: SegmentId) -> bool {
        match &self.stage {
            Stage::Idle => true,
            Stage::Begun | Stage::Sealing(_) => false,
            Stage::Rewriting(left) => !left.contains(&segment),
        }
    }

    /// Returns the segments to rewrite. No rewrite may be running: its copies could have entries that have
    /// died since it began.
    pub(super) fn advance(&mut self, shared: &WalShared, space: &SpaceUsage) -> io::Result<Vec<SegmentId>> {
        if matches!(self.stage, Stage::Begun)
            && let Some(first_fresh) = release_all(shared)?
        {
            self.stage = Stage::Sealing(first_fresh);
        }
        if let Stage::Sealing(first_fresh) = self.stage {
            if !is_sealed_below(&shared.index.read(), first_fresh) {
                // A closed log refuses the next reclaim.
                let _queued = shared.enqueue(WriterCommand::RollBelow(first_fresh));
            } else if shared.undeleted.lock().is_empty() && self.has_measured(shared, space, first_fresh) {
                self.stage = Stage::Rewriting(self.choose_segments(shared, space)?);
            }
        }
        let Stage::Rewriting(left) = &mut self.stage else { return Ok(Vec::new()) };
        left.retain(|segment| shared.index.read().segments.contains_key(segment));
        let left = Vec::from_iter(left.iter().copied());
        if left.is_empty() {
            *self = Self::default();
        }
        Ok(left)
    }

    /// A segment may have been sealed since the measurement.
    fn has_measured(&self, shared: &WalShared, space: &SpaceUsage, first_fresh: SegmentId) -> bool {
        !self.takes_mostly_dead
            || shared.index.read().segments.range(..first_fresh).all(|(id, _)| space.knows(*id))
    }

    fn choose_segments(&self, shared: &WalShared, space: &SpaceUsage) -> io::Result<BTreeSet<SegmentId>> {
        let mut chosen =
            if self.is_complete { self.segments_with_dead_entries(shared)? } else { BTreeSet::new() };
        chosen.extend(space.mostly_dead().filter(|_| self.takes_mostly_dead));
        Ok(chosen)
    }

    fn covers(&self, index: &EntryIndex, group: GroupId) -> bool {
        self.groups.contains(&group) || !index.groups.contains_key(&group)
    }

    fn segments_with_dead_entries(&self, shared: &WalShared) -> io::Result<BTreeSet<SegmentId>> {
        let all = Vec::from_iter(shared.index.read().segments.keys().copied());
        let mut found = BTreeSet::new();
        let mut spans: Spans = {
            let index = shared.index.read();
            let mentions = index.paging.mentions.0.iter().filter(|(group, _)| self.covers(&index, **group));
            // Mentions may leave out the segment of the tombstone.
            let own = index.deleted.values().map(|it| (it.segment, it.segment));
            let is_forgotten =
                |group| !index.groups.contains_key(group) && !index.deleted.contains_key(group);
            let any = self.groups.iter().any(is_forgotten).then_some((SegmentId(0), SegmentId(u64::MAX)));
            mentions.flat_map(|(_, spans)| spans).copied().chain(own).chain(any).collect()
        };
        spans.sort_unstable_by_key(|span| std::cmp::Reverse(*span));
        for id in all {
            while spans.pop_if(|(_, last)| *last < id).is_some() {}
            let is_mentioned = spans.last().is_some_and(|(first, _)| *first <= id);
            let (segment, file_bytes) = {
                let index = shared.index.read();
                let Some(entry) = index.segments.get(&id) else { continue };
                let is_possible = is_mentioned && index.paging.covered.contains_key(&id);
                if !is_possible && !entry.sealed_groups().iter().any(|group| self.covers(&index, *group)) {
                    continue;
                }
                (Arc::clone(&entry.segment), entry.file_bytes)
            };
            let directory = Directory::load(&*segment.file, id, file_bytes)?;
            if directory.map_or(Ok(true), |directory| self.has_dead_entries(shared, id, &directory))? {
                found.insert(id);
            }
        }
        Ok(found)
    }

    fn has_dead_entries(
        &self,
        shared: &WalShared,
        segment: SegmentId,
        directory: &Directory,
    ) -> io::Result<bool> {
        // A footer may omit the entries that a state in the same segment has superseded. Copies have none of
        // those.
        let may_omit = || {
            directory
                .states
                .iter()
                .any(|state| state.kind != StateKind::Checkpoint && self.groups.contains(&state.group))
                && has_unlisted_frames(directory)
        };
        for run in directory.runs.iter().filter(|run| self.covers(&shared.index.read(), run.group)) {
            if live_entries(shared, segment, run)? < run.count {
                return Ok(true);
            }
        }
        Ok(may_omit() || !directory.damage.is_empty())
    }
}

fn has_unlisted_frames(directory: &Directory) -> bool {
    let listed =
        directory.runs.iter().map(|run| run.bytes).chain(directory.states.iter().map(StateMeta::frame_bytes));
    SEGMENT_HEADER_BYTES + listed.sum::<u64>() < directory.data_end
}

/// Also demands a fresh segment: the writer may have taken a reused file that the index doesn't know yet.
fn is_sealed_below(index: &EntryIndex, first_fresh: SegmentId) -> bool {
    let mut unsealed = index.segments.iter().filter(|(_, entry)| entry.dense().is_some()).peekable();
    unsealed.peek().is_some() && unsealed.all(|(id, _)| *id >= first_fresh)
}
