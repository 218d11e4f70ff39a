//! Rewrites segments: copies their live records, in steps, into as few new segments as possible.
//!
//! The copies are sorted by group, so most new segments hold few groups and die as a whole. Each new segment
//! becomes part of the log as soon as it is complete. After the last one, nothing in the sources is live, and
//! they are retired like any other dead segment.
//!
//! Sorting is a rewrite that may leave some groups where they are.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use crate::cache::page_release::release_copy;
use crate::copies::{CopyWriter, found_no_space};
use crate::disk::is_out_of_files;
use crate::entry_index::StateRef;
use crate::error::{ReadError, ReclaimError};
use crate::format::frame::FrameHeader;
use crate::format::meta::{EntryMeta, STATE_BYTES};
use crate::format::segment::Segment;
use crate::paging::lookup::ranges_within;
use crate::range::Range as LogRange;
use crate::reader;
use crate::reclaim::sorting::Unsorted;
use crate::reclaim::space_usage::{each_group, stored_bytes};
use crate::record::StoredRecord;
use crate::recovered::DamagedRange;
use crate::recovery::scan::directory_of;
use crate::segment_reader::{ReadMode, read_entries, read_frame};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// Bytes read at once, unless a single record is longer.
const READ_BYTES: u64 = 1 << 20;
/// The records of a read hold the memory of all that lies between them.
const READ_MODE: ReadMode<'static> = ReadMode { chunks: None, max_foreign_bytes: 4 * READ_BYTES };

/// A live record or range of entries in one of the sources.
enum Survivor {
    State(StateRef),
    Entries(LogRange),
}

impl Survivor {
    fn is_committed(&self, committed: &dyn Fn(GroupId) -> LogIndex) -> bool {
        !matches!(self, Self::Entries(range) if range.last > committed(range.run.group))
    }

    fn segment(&self) -> SegmentId {
        match self {
            Self::State(state) => state.segment,
            Self::Entries(range) => range.segment,
        }
    }

    fn stored_bytes(&self) -> u64 {
        match self {
            Self::State(state) => state.meta.frame_bytes() + STATE_BYTES as u64,
            Self::Entries(range) => stored_bytes(range),
        }
    }
}

/// The record that has ended the rewrite of a segment.
pub(crate) struct Obstacle {
    record: Survivor,
    /// Otherwise it is not committed.
    is_damaged: bool,
}

impl Obstacle {
    pub(crate) fn remains(&self, shared: &WalShared, committed: &dyn Fn(GroupId) -> LogIndex) -> bool {
        if !self.is_damaged && self.record.is_committed(committed) {
            return false;
        }
        let index = shared.index.read();
        match &self.record {
            Survivor::State(state) => {
                index.deleted.get(&state.meta.group) == Some(state)
                    || index
                        .groups
                        .get(&state.meta.group)
                        .is_some_and(|log| log.states().any(|it| it == state))
            }
            Survivor::Entries(LogRange { segment, first, last, run }) => {
                index.needs(*segment, &DamagedRange { group: run.group, first: *first, last: *last })
            }
        }
    }
}

/// The part of a range that has not been copied yet.
struct Remainder {
    group: GroupId,
    next: LogIndex,
    /// All entries of the run in the source, ...
    run: Arc<[EntryMeta]>,
    /// ... and which of them are left.
    left: Range<usize>,
}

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
    sources: BTreeMap<SegmentId, Arc<Segment>>,
    repair: bool,
    survivors: VecDeque<Survivor>,
    /// What is left of the first survivor, if part of it has been copied.
    rest: Option<Remainder>,
    target: Option<CopyWriter>,
    /// Bytes of the survivors in the target.
    target_bytes: u64,
    /// Sources whose records stay where they are.
    pub(crate) blocked: HashMap<SegmentId, Obstacle>,
    pub(crate) copied_bytes: u64,
    /// Some live records stay in the sources.
    pub(crate) is_partial: bool,
    /// Some of them, because they are not committed yet.
    pub(crate) is_early: bool,
    /// Keeps the pages of the source until it is sorted.
    sorted: Option<Unsorted>,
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
            sources,
            repair,
            rest: None,
            target: None,
            target_bytes: 0,
            blocked: HashMap::new(),
            copied_bytes: 0,
            is_partial: false,
            is_early: false,
            sorted: None,
        })
    }

    /// Copies the scattered groups of a segment. Entries that may still be replaced stay where they are.
    pub(crate) fn sorting(
        shared: &WalShared,
        unsorted: Unsorted,
        committed: &dyn Fn(GroupId) -> LogIndex,
        expendable: &HashSet<GroupId>,
    ) -> Result<Self, ReadError> {
        let mut rewrite = Self::of_all(shared, &[unsorted.id], false, expendable)?;
        let all = rewrite.survivors.len();
        rewrite.is_early = rewrite.survivors.iter().any(|it| !it.is_committed(committed));
        rewrite.survivors.retain(|survivor| match survivor {
            Survivor::State(_) => unsorted.scattered.is_most(),
            Survivor::Entries(LogRange { run, last, .. }) => {
                unsorted.scattered.is_copied(run.group) && *last <= committed(run.group)
            }
        });
        Ok(Self { is_partial: rewrite.survivors.len() < all, sorted: Some(unsorted), ..rewrite })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.survivors.is_empty()
    }

    pub(crate) fn is_sorting(&self) -> bool {
        self.sorted.is_some()
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = SegmentId> {
        self.sources.keys().copied()
    }

    pub(crate) fn has_source(&self, segment: SegmentId) -> bool {
        self.sources.contains_key(&segment)
    }

    /// Copies about `allowed_bytes`, and at least one record.
    pub(crate) fn continue_copying(
        &mut self,
        shared: &WalShared,
        allowed_bytes: u64,
    ) -> Result<RewriteProgress, ReclaimError> {
        match self.copy_some(shared, allowed_bytes) {
            Err(error) if found_no_space(&error) => {
                self.abandon(shared)?;
                Ok(RewriteProgress::NoSpace)
            }
            other => other,
        }
    }

    /// Abandons the incomplete copy. Complete ones stay: they are identical to their sources.
    pub(crate) fn abandon(&mut self, shared: &WalShared) -> Result<(), ReclaimError> {
        self.target.take().map_or(Ok(()), |target| target.abandon(shared))
    }

    fn copy_some(&mut self, shared: &WalShared, allowed_bytes: u64) -> Result<RewriteProgress, ReclaimError> {
        let end_bytes = self.copied_bytes.saturating_add(allowed_bytes.max(1));
        while self.copied_bytes < end_bytes {
            let Some(survivor) = self.survivors.front() else {
                self.install(shared)?;
                return Ok(RewriteProgress::Done);
            };
            let bytes = survivor.stored_bytes();
            // A range is never split, because the index has one segment for all of it.
            let is_begun = self.rest.is_some();
            if !is_begun && self.target_bytes > 0 && self.target_bytes + bytes > shared.options.segment_bytes
            {
                self.install(shared)?;
            }
            if self.target.is_none() {
                let Some(target) = CopyWriter::begin(shared)? else { return Ok(RewriteProgress::NoSpace) };
                self.target = Some(target);
            }
            if !is_begun {
                self.target_bytes += bytes;
            }
            match self.copy_first(shared, end_bytes - self.copied_bytes) {
                // It may be possible to open files again later.
                Err(ReclaimError::Read(ReadError::Io(error))) if is_out_of_files(&error) => {
                    return Err(ReadError::Io(error).into());
                }
                Err(ReclaimError::Read(error)) => self.leave_source(&error),
                other => other?,
            }
        }
        if let Some(target) = &mut self.target {
            target.wait_for_disk()?;
        }
        Ok(RewriteProgress::Unfinished)
    }

    /// Copies the first survivor or a part of it.
    fn copy_first(&mut self, shared: &WalShared, allowed_bytes: u64) -> Result<(), ReclaimError> {
        let (Some(survivor), Some(target)) = (self.survivors.front(), &mut self.target) else {
            return Ok(());
        };
        let complete = match (survivor, self.sources.get(&survivor.segment())) {
            (Survivor::State(StateRef { meta, .. }), Some(source)) => {
                let damaged = ReadError::Damaged { group: meta.group, index: meta.index };
                let frame = read_frame(source, meta.position, meta.payload_len)?;
                let (header, record) = frame.ok_or(damaged)?;
                target.add(&header, &record)?;
                self.copied_bytes += header.frame_bytes();
                true
            }
            (Survivor::Entries(range), Some(source)) => {
                let rest = match &mut self.rest {
                    Some(rest) => rest,
                    None => {
                        self.rest.insert(Remainder::of(range, reader::stored_run(shared, source, range)?))
                    }
                };
                for stored in rest.read(source, allowed_bytes.min(READ_BYTES))? {
                    let header = FrameHeader::of(&stored.record, stored.lsn, Lsn(0), Lsn(0));
                    target.add(&header, &stored)?;
                    self.copied_bytes += header.frame_bytes();
                }
                rest.left.is_empty()
            }
            (_, None) => true,
        };
        if complete {
            self.rest = None;
            self.survivors.pop_front();
        }
        Ok(())
    }

    /// The first survivor is unreadable. Its segment has to stay, so copying more of it gains nothing.
    fn leave_source(&mut self, error: &ReadError) {
        self.rest = None;
        let Some(mut survivor) = self.survivors.pop_front() else { return };
        if let (Survivor::Entries(range), ReadError::Damaged { index, .. }) = (&mut survivor, error)
            && (range.first..=range.last).contains(index)
        {
            range.last = *index;
        }
        let segment = survivor.segment();
        tracing::warn!(%error, %segment, "a segment keeps its disk space until it is repaired");
        self.survivors.retain(|survivor| survivor.segment() != segment);
        self.blocked.insert(segment, Obstacle { record: survivor, is_damaged: true });
    }

    /// Completes the copy and points the index to it.
    fn install(&mut self, shared: &WalShared) -> Result<(), ReclaimError> {
        let Some(target) = &mut self.target else { return Ok(()) };
        if target.is_empty() {
            return self.abandon(shared);
        }
        let copy = target.finish(shared, self.repair)?;
        self.target = None;
        self.target_bytes = 0;
        let mut index = shared.index.write();
        let (id, directory) = copy.enter(&mut index);
        index.move_survivors(&|segment| self.sources.contains_key(&segment), id, &directory);
        drop(index);
        release_copy(shared, id);
        Ok(())
    }
}

/// The live records of the sources, by group and index.
fn survivors_of(
    shared: &WalShared,
    sources: &BTreeMap<SegmentId, Arc<Segment>>,
    expendable: &HashSet<GroupId>,
) -> Result<VecDeque<Survivor>, ReadError> {
    let (mut groups, mut survivors, mut listed) = (BTreeSet::new(), Vec::new(), HashSet::new());
    for (id, segment) in sources {
        if !shared.index.read().paging.covered.contains_key(id) {
            groups.extend(
                shared.index.read().segments.get(id).into_iter().flat_map(|it| it.sealed_groups()).copied(),
            );
            listed.insert(*id);
            continue;
        }
        let directory = match directory_of(segment) {
            Err(error) if !is_out_of_files(&error) => {
                tracing::warn!(%error, segment = %id, "a segment cannot be read, and keeps its disk space");
                continue;
            }
            other => other?,
        };
        groups.extend(directory.groups());
        for run in directory.runs {
            let live = ranges_within(shared, &LogRange::new(*id, run))?;
            survivors.extend(live.into_iter().filter(|range| range.segment == *id).map(Survivor::Entries));
        }
    }
    let needed = groups.iter().filter(|group| !expendable.contains(group));
    survivors.extend(
        needed.filter_map(|group| shared.index.read().deleted.get(group).copied()).map(Survivor::State),
    );
    each_group(shared, groups, |_, log| {
        survivors.extend(log.states().copied().map(Survivor::State));
        survivors.extend(
            log.ranges.iter().filter(|it| listed.contains(&it.segment)).copied().map(Survivor::Entries),
        );
    });
    survivors.retain(|survivor| sources.contains_key(&survivor.segment()));
    survivors.sort_by_key(|survivor| match survivor {
        Survivor::State(state) => (state.meta.group, None),
        Survivor::Entries(range) => (range.run.group, Some(range.first)),
    });
    Ok(survivors.into())
}

impl Remainder {
    fn of(range: &LogRange, run: Arc<[EntryMeta]>) -> Self {
        let at = |index: LogIndex| usize::try_from(index.0 - range.run.first.0).unwrap_or(usize::MAX);
        let end = at(range.last.next()).min(run.len());
        Self { group: range.run.group, next: range.first, run, left: at(range.first).min(end)..end }
    }

    /// Reads the next entries, up to `allowed_bytes` but at least one.
    fn read(&mut self, source: &Segment, allowed_bytes: u64) -> Result<Vec<StoredRecord>, ReadError> {
        let left = &self.run[self.left.clone()];
        let mut bytes = 0;
        let fit = left.iter().take_while(|entry| {
            let first = bytes == 0;
            bytes += entry.frame_bytes();
            first || bytes <= allowed_bytes
        });
        let some = &left[..fit.count()];
        let mut records = Vec::with_capacity(some.len());
        read_entries(source, self.group, self.next, some, READ_MODE, &mut records)?;
        self.next = LogIndex(self.next.0 + records.len() as u64);
        self.left.start += records.len();
        Ok(records)
    }
}
