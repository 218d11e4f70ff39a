//! Rewrites segments: copies their live records, in steps, into as few new segments as possible.
//!
//! The copies are sorted by group, so most new segments hold few groups and die as a whole. Each new segment
//! becomes part of the log as soon as it is complete. After the last one, nothing in the sources is live, and
//! they are retired like any other dead segment.
//!
//! Sorting is a rewrite that may leave some groups where they are.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::concurrent::Schedule;
use crate::copies::found_no_space;
use crate::error::{ReadError, ReclaimError};
use crate::range::Range as LogRange;
use crate::reclaim::copier::Copier;
use crate::reclaim::sorting::Unsorted;
use crate::reclaim::survivor::{Obstacle, Sources, Survivor, survivors_of};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, SegmentId};

/// The state of a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RewriteProgress {
    /// There is more to copy.
    Unfinished,
    Done,
    /// There was no space for the copies.
    NoSpace,
}

/// A rewrite of some segments.
pub(crate) struct Rewrite {
    sources: Arc<Sources>,
    repair: bool,
    /// Those that no copier has yet.
    survivors: VecDeque<Survivor>,
    copiers: Vec<Mutex<Copier>>,
    /// Sources whose records stay where they are.
    pub(crate) blocked: HashMap<SegmentId, Obstacle>,
    pub(crate) copied_bytes: u64,
    /// Some live records stay in the sources.
    pub(crate) is_partial: bool,
    /// Some of them, because they are not committed yet.
    pub(crate) is_early: bool,
    /// Keeps the pages of the sources until they are sorted.
    sorted: Vec<Unsorted>,
}

impl Rewrite {
    /// Collects the live records of the sources. The records that supersede the others must be durable before
    /// a source is removed.
    pub(crate) fn of(
        shared: &WalShared,
        sources: &[SegmentId],
        repair: bool,
        committed: &dyn Fn(GroupId) -> LogIndex,
        expendable: &HashSet<GroupId>,
    ) -> Result<Self, ReadError> {
        let mut rewrite = Self::of_all(shared, sources, repair, expendable)?;
        // A measurement doesn't see these in pages.
        let (ready, open): (VecDeque<_>, _) =
            rewrite.survivors.into_iter().partition(|it| it.is_committed(committed));
        rewrite.blocked.extend(
            open.into_iter().map(|record| (record.segment(), Obstacle { record, is_damaged: false })),
        );
        rewrite.survivors =
            ready.into_iter().filter(|it| !rewrite.blocked.contains_key(&it.segment())).collect();
        Ok(rewrite)
    }

    fn of_all(
        shared: &WalShared,
        sources: &[SegmentId],
        repair: bool,
        expendable: &HashSet<GroupId>,
    ) -> Result<Self, ReadError> {
        let segment =
            |id: &SegmentId| Some((*id, Arc::clone(&shared.index.read().segments.get(id)?.segment)));
        let sources = sources.iter().filter_map(segment).collect();
        Ok(Self {
            survivors: survivors_of(shared, &sources, expendable)?,
            sources: Arc::new(sources),
            repair,
            copiers: Vec::new(),
            blocked: HashMap::new(),
            copied_bytes: 0,
            is_partial: false,
            is_early: false,
            sorted: Vec::new(),
        })
    }

    /// Copies the scattered groups of some segments. Entries that may still be replaced stay where they are.
    pub(crate) fn sorting(
        shared: &WalShared,
        unsorted: Vec<Unsorted>,
        committed: &dyn Fn(GroupId) -> LogIndex,
        expendable: &HashSet<GroupId>,
    ) -> Result<Self, ReadError> {
        let scattered = BTreeMap::from_iter(unsorted.iter().map(|it| (it.id, &it.scattered)));
        let mut rewrite =
            Self::of_all(shared, &Vec::from_iter(scattered.keys().copied()), false, expendable)?;
        let all = rewrite.survivors.len();
        rewrite.is_early = rewrite.survivors.iter().any(|it| !it.is_committed(committed));
        rewrite.survivors.retain(|survivor| match survivor {
            Survivor::State(state) => scattered[&state.segment].is_most(),
            Survivor::Entries(LogRange { segment, run, last, .. }) => {
                scattered[segment].is_copied(run.group) && *last <= committed(run.group)
            }
        });
        Ok(Self { is_partial: rewrite.survivors.len() < all, sorted: unsorted, ..rewrite })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.survivors.is_empty()
    }

    pub(crate) fn is_sorting(&self) -> bool {
        !self.sorted.is_empty()
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = SegmentId> {
        self.sources.keys().copied()
    }

    pub(crate) fn has_source(&self, segment: SegmentId) -> bool {
        self.sources.contains_key(&segment)
    }

    /// Copies about `allowed_bytes`, and at least one record, on up to `threads` threads.
    pub(crate) fn continue_copying(
        &mut self,
        shared: &WalShared,
        allowed_bytes: u64,
        (schedule, threads): (Schedule, usize),
    ) -> Result<RewriteProgress, ReclaimError> {
        let end_bytes = self.copied_bytes.saturating_add(allowed_bytes.max(1));
        while self.copied_bytes < end_bytes {
            while self.copiers.len() < threads && !self.survivors.is_empty() {
                self.add_copier(shared.options.segment_bytes);
            }
            if self.copiers.is_empty() {
                return Ok(RewriteProgress::Done);
            }
            match self.run_copiers(shared, end_bytes - self.copied_bytes, schedule) {
                Err(error) if found_no_space(&error) => {
                    self.abandon(shared)?;
                    return Ok(RewriteProgress::NoSpace);
                }
                other => other?,
            }
        }
        Ok(RewriteProgress::Unfinished)
    }

    /// A range is never split, because the index has one segment for all of it.
    fn add_copier(&mut self, segment_bytes: u64) {
        let mut bytes = 0;
        let fitting = self.survivors.iter().take_while(|survivor| {
            bytes += survivor.stored_bytes();
            bytes <= segment_bytes
        });
        let survivors = self.survivors.drain(..fitting.count().max(1)).collect();
        self.copiers.push(Mutex::new(Copier::new(Arc::clone(&self.sources), self.repair, survivors)));
    }

    fn run_copiers(
        &mut self,
        shared: &WalShared,
        allowed_bytes: u64,
        schedule: Schedule,
    ) -> Result<(), ReclaimError> {
        let share_bytes = allowed_bytes.div_ceil(self.copiers.len() as u64);
        let outcome =
            schedule.run(&self.copiers, |it| it.lock().copy_some(shared, share_bytes), |_, outcome| outcome);
        for copier in self.copiers.iter_mut().map(Mutex::get_mut) {
            self.copied_bytes += std::mem::take(&mut copier.copied_bytes);
            for (source, obstacle) in copier.blocked.drain() {
                self.survivors.retain(|survivor| survivor.segment() != source);
                self.blocked.insert(source, obstacle);
            }
        }
        self.copiers.retain_mut(|it| !it.get_mut().is_done());
        outcome
    }

    /// Abandons the incomplete copies. Complete ones stay: they are identical to their sources.
    pub(crate) fn abandon(&mut self, shared: &WalShared) -> Result<(), ReclaimError> {
        let outcomes = Vec::from_iter(self.copiers.drain(..).map(|it| it.into_inner().abandon(shared)));
        outcomes.into_iter().collect()
    }
}
