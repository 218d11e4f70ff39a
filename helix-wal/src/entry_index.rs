//! The in-memory index of the log: the live ranges of each group, and the contents of each segment.
//!
//! It holds individual entries only of segments without a footer, and individual ranges only of recent
//! segments. The others are on disk; see `paging`.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use crate::format::fields::{Fields, put};
use crate::format::footer::{Directory, Extent};
use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::meta::{EntryMeta, RunSummary, STATE_BYTES, StateKind, StateMeta};
use crate::format::segment::Segment;
use crate::format::segment_index::SegmentIndex;
use crate::paging::{Pages, Paging, page_at};
use crate::range::Range;
use crate::record::{Bounds, RecordKind};
use crate::recovered::DamagedRange;
use crate::types::{GroupId, LogIndex, Lsn, Offset, SegmentId, Term};

/// An estimate that includes the handle and the path of its file.
const SEGMENT_MEMORY_BYTES: usize = 400;

/// The index of the whole log.
#[derive(Default)]
pub(crate) struct EntryIndex {
    pub(crate) groups: HashMap<GroupId, GroupLog>,
    /// Tombstones of groups that may still have records on disk.
    pub(crate) deleted: HashMap<GroupId, StateRef>,
    pub(crate) segments: BTreeMap<SegmentId, SegmentEntry>,
    pub(crate) paging: Paging,
    /// Sealed segments that may be worth sorting.
    pub(crate) unsorted: BTreeSet<SegmentId>,
}

/// One segment.
pub(crate) struct SegmentEntry {
    pub(crate) segment: Arc<Segment>,
    pub(crate) contents: SegmentContents,
    pub(crate) file_bytes: u64,
}

/// The contents of a segment.
pub(crate) enum SegmentContents {
    /// The segment is being written.
    Active(SegmentIndex),
    /// The segment is complete; its footer is not durable yet.
    Closing(Arc<SegmentIndex>),
    /// The footer is durable.
    Sealed(SealedContents),
}

/// What is kept in memory for a sealed segment, apart from the groups' ranges.
pub(crate) struct SealedContents {
    /// All groups with records in it, in order. `None` if pages cover it.
    pub(crate) groups: Option<Box<[GroupId]>>,
    pub(crate) extent: Extent,
    pub(crate) damaged: bool,
    /// It holds repairs of damaged records.
    pub(crate) repair: bool,
}

impl SealedContents {
    pub(crate) fn of(directory: &Directory, repair: bool) -> Self {
        Self {
            groups: Some(directory.groups().into()),
            extent: directory.extent(),
            damaged: !directory.damage.is_empty(),
            repair,
        }
    }
}

impl SegmentEntry {
    /// Its individual entries, while they are in memory.
    pub(crate) fn dense(&self) -> Option<&SegmentIndex> {
        match &self.contents {
            SegmentContents::Active(index) => Some(index),
            SegmentContents::Closing(index) => Some(index),
            SegmentContents::Sealed(_) => None,
        }
    }

    /// The prepared space that follows its last record.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        let SegmentContents::Active(index) = &self.contents else { return 0 };
        let ends = index.groups.values().flat_map(|contents| {
            let entries = contents.runs.iter().filter_map(|run| run.entries.last());
            let states = contents.states.iter().map(|state| state.position);
            entries.map(|entry| entry.position + entry.frame_bytes()).chain(states)
        });
        self.file_bytes.saturating_sub(ends.max().unwrap_or(0))
    }

    /// All groups with records in it, if it is sealed and not covered.
    pub(crate) fn sealed_groups(&self) -> &[GroupId] {
        match &self.contents {
            SegmentContents::Sealed(sealed) => sealed.groups.as_deref().unwrap_or_default(),
            _ => &[],
        }
    }

    pub(crate) fn has_group(&self, group: GroupId) -> bool {
        match &self.contents {
            SegmentContents::Sealed(_) => self.sealed_groups().binary_search(&group).is_ok(),
            _ => self.dense().is_some_and(|index| index.groups.contains_key(&group)),
        }
    }
}

/// A state record and its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateRef {
    pub(crate) segment: SegmentId,
    pub(crate) meta: StateMeta,
}

impl StateRef {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put(out, &[self.segment.0]);
        self.meta.encode(out);
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self {
            segment: SegmentId(fields.number()?),
            meta: StateMeta::decode(fields.bytes(STATE_BYTES)?)?,
        })
    }
}

/// The start of a group's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStart {
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    pub(crate) offset: Offset,
}

/// Consecutive missing entries of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
}

/// Where in a group's log an index lies.
pub(crate) enum Location {
    /// In this range.
    Entry(Range),
    /// In this hole, which the range follows.
    Hole(Hole, Range),
}

/// The log of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupLog {
    pub(crate) start: LogStart,
    pub(crate) snapshot: Option<StateRef>,
    /// Newer than `snapshot`.
    pub(crate) checkpoint: Option<StateRef>,
    /// Ordered by index. Gaps are damage.
    pub(crate) ranges: VecDeque<Range>,
    pub(crate) last_index: LogIndex,
    pub(crate) last_term: Term,
    pub(crate) next_offset: Offset,
}

impl GroupLog {
    pub(crate) fn new(start: LogStart) -> Self {
        Self {
            start,
            snapshot: None,
            checkpoint: None,
            ranges: VecDeque::new(),
            last_index: start.index,
            last_term: start.term,
            next_offset: start.offset,
        }
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds {
            start_index: self.start.index,
            start_term: self.start.term,
            start_offset: self.start.offset,
            last_index: self.last_index,
            last_term: self.last_term,
            next_offset: self.next_offset,
            bytes: self.ranges.iter().map(Range::live_bytes).sum(),
        }
    }

    /// The first range that ends at or above `index`; it may begin above it.
    pub(crate) fn range_at(&self, index: LogIndex) -> Option<&Range> {
        self.ranges.get(self.ranges.partition_point(|range| range.last < index))
    }

    /// `None` outside the log.
    pub(crate) fn location_of(&self, index: LogIndex) -> Option<Location> {
        let range = *self.range_at(index)?;
        if range.first <= index {
            return Some(Location::Entry(range));
        }
        let hole = self.holes().into_iter().find(|hole| hole.first <= index && index <= hole.last)?;
        Some(Location::Hole(hole, range))
    }

    /// The ranges that lie completely within the run.
    fn ranges_within(&mut self, run: &RunSummary) -> impl Iterator<Item = &mut Range> {
        let (first, last) = (run.first, run.last());
        let from = self.ranges.partition_point(|range| range.last < first);
        let candidates = self.ranges.range_mut(from..).take_while(move |range| range.first <= last);
        candidates.filter(move |range| first <= range.first && range.last <= last)
    }

    /// Removes everything from `index` on. The caller must set the last term and offset.
    pub(crate) fn truncate_from(&mut self, index: LogIndex) {
        while let Some(range) = self.ranges.back_mut() {
            if range.last < index {
                break;
            }
            if range.first < index {
                range.last = index.previous();
                break;
            }
            self.ranges.pop_back();
        }
    }

    /// Removes everything up to and including `index`.
    pub(crate) fn trim_through(&mut self, index: LogIndex) {
        while let Some(range) = self.ranges.front_mut() {
            if range.first > index {
                break;
            }
            if range.last > index {
                range.first = index.next();
                break;
            }
            self.ranges.pop_front();
        }
    }

    /// Missing entries, in order.
    pub(crate) fn holes(&self) -> Vec<Hole> {
        let mut expected = self.start.index.next();
        let mut holes = Vec::new();
        for range in &self.ranges {
            if range.first > expected {
                holes.push(Hole { first: expected, last: range.first.previous() });
            }
            expected = range.last.next();
        }
        holes
    }

    /// The LSN of the last entry, or of the snapshot if that is newer.
    pub(crate) fn newest_lsn(&self) -> Lsn {
        let of_entries = self.ranges.back().map(|range| range.run.last_lsn);
        of_entries.max(self.snapshot.map(|snapshot| snapshot.meta.lsn)).unwrap_or_default()
    }

    /// Replaces entries by those of `patch`: in holes that `fits_hole` accepts, and in ranges for which
    /// `is_same` accepts the first and last index in question. Never extends the log.
    pub(crate) fn patch(
        &mut self,
        patch: &Range,
        fits_hole: &dyn Fn(Hole) -> bool,
        is_same: &dyn Fn(&Range, LogIndex, LogIndex) -> bool,
    ) {
        let mut at = patch.first.max(self.start.index.next());
        let last = patch.last.min(self.last_index);
        while at <= last {
            let Some(next) = self.range_at(at).copied() else { return };
            let (end, taken) = if next.first <= at {
                let end = next.last.min(last);
                (end, is_same(&next, at, end))
            } else {
                let end = next.first.previous().min(last);
                (end, fits_hole(Hole { first: at, last: end }))
            };
            if taken {
                self.put(Range { first: at, last: end, ..*patch });
            }
            at = end.next();
        }
    }

    /// Inserts a range into a hole, or in place of a part of one other range.
    fn put(&mut self, range: Range) {
        let at = self.ranges.partition_point(|other| other.last < range.first);
        let replaced = self.ranges.get(at).copied().filter(|other| other.first <= range.last);
        let mut pieces = vec![range];
        if let Some(replaced) = replaced {
            self.ranges.remove(at);
            if replaced.first < range.first {
                pieces.insert(0, Range { last: range.first.previous(), ..replaced });
            }
            if range.last < replaced.last {
                pieces.push(Range { first: range.last.next(), ..replaced });
            }
        }
        for (offset, piece) in pieces.into_iter().enumerate() {
            self.ranges.insert(at + offset, piece);
        }
    }

    /// Joins neighbours of the same run.
    fn join_ranges(&mut self) {
        let mut ranges = Vec::from(std::mem::take(&mut self.ranges));
        ranges.dedup_by(|next, range| {
            let continues =
                range.segment == next.segment && range.last.next() == next.first && range.run == next.run;
            if continues {
                range.last = next.last;
            }
            continues
        });
        ranges.shrink_to(2 * ranges.len());
        self.ranges = ranges.into();
    }

    /// The snapshot and the checkpoint, if they exist.
    pub(crate) fn states(&self) -> impl Iterator<Item = &StateRef> {
        self.snapshot.iter().chain(&self.checkpoint)
    }
}

/// Where the index entries of a range are.
pub(crate) enum Located {
    /// In memory: a copy of the requested ones.
    Dense(Vec<EntryMeta>),
    /// In the footer of the segment.
    Stored,
}

impl EntryIndex {
    /// Gives a group new pages. They replace its paged ranges and, `with_covered`, those of covered segments.
    pub(crate) fn use_pages(&mut self, group: GroupId, pages: Pages, with_covered: bool) {
        if let Some(log) = self.groups.get_mut(&group) {
            for range in &mut log.ranges {
                if let Some(page) = page_at(&pages, range.first)
                    && (range.is_paged() || with_covered && self.paging.covered.contains_key(&range.segment))
                {
                    *range = Range { first: range.first, last: range.last, ..page.range };
                }
            }
            log.join_ranges();
        }
        self.paging.set_pages(group, pages);
    }

    /// Without the entries of segments that have no footer yet.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let logs = self
            .groups
            .values()
            .map(|log| size_of::<GroupLog>() + log.ranges.capacity() * size_of::<Range>());
        let segments =
            self.segments.values().map(|it| SEGMENT_MEMORY_BYTES + size_of_val(it.sealed_groups()));
        (logs.chain(segments).sum::<usize>()
            + self.deleted.len() * size_of::<StateRef>()
            + self.paging.memory_bytes()) as u64
    }

    /// Adds a frame that has been written to the active segment.
    pub(crate) fn apply(&mut self, segment: SegmentId, header: &FrameHeader, position: u64) {
        let Some(entry) = self.segments.get_mut(&segment) else { return };
        let SegmentContents::Active(dense) = &mut entry.contents else { return };
        dense.add(header, position);
        let FrameKind::Record(kind) = header.kind else { return };
        let state = |kind| StateRef { segment, meta: StateMeta::of(header, kind, position) };
        match kind {
            RecordKind::Entry { .. } => {
                let run = dense.run_of(header.group, header.index);
                let run = run.map(|run| (run.first, run.bytes, run.max_timestamp_ms));
                self.apply_entry(segment, header, position, run);
            }
            RecordKind::Snapshot => self.apply_snapshot(state(StateKind::Snapshot)),
            RecordKind::Checkpoint => {
                if let Some(log) = self.groups.get_mut(&header.group) {
                    log.checkpoint = Some(state(StateKind::Checkpoint));
                }
            }
            RecordKind::Delete => {
                self.groups.remove(&header.group);
                self.deleted.insert(header.group, state(StateKind::Delete));
            }
        }
    }

    /// `run` is the first index, the bytes and the largest timestamp of the run that now ends with this
    /// entry.
    fn apply_entry(
        &mut self,
        segment: SegmentId,
        header: &FrameHeader,
        position: u64,
        run: Option<(LogIndex, u64, i64)>,
    ) {
        let meta = EntryMeta::of(header, position);
        let log = self.groups.entry(header.group).or_insert_with(|| {
            GroupLog::new(LogStart {
                index: header.index.previous(),
                term: header.prev_term,
                offset: header.base_offset,
            })
        });
        log.truncate_from(header.index);
        if log.ranges.is_empty() && log.snapshot.is_none() {
            // Without a snapshot, a log begins at its first entry.
            log.start.offset = header.base_offset;
        }
        log.last_index = header.index;
        log.last_term = header.term;
        log.next_offset = meta.next_offset();
        if log.checkpoint.is_some_and(|checkpoint| checkpoint.meta.index >= header.index) {
            log.checkpoint = None;
        }
        let Some((run_first, run_bytes, run_max_timestamp_ms)) = run else { return };
        let alone = RunSummary {
            group: header.group,
            first: header.index,
            count: 1,
            prev_term: header.prev_term,
            last_term: header.term,
            first_lsn: header.lsn,
            last_lsn: header.lsn,
            base_offset: header.base_offset,
            next_offset: meta.next_offset(),
            max_timestamp_ms: run_max_timestamp_ms,
            bytes: meta.frame_bytes(),
            entries_position: 0,
            entries_crc: 0,
        };
        match log.ranges.back_mut() {
            Some(back)
                if back.segment == segment && back.last.next() == header.index && run_first <= back.first =>
            {
                back.last = header.index;
                back.run.first = run_first;
                back.run.count = header.index.0 - run_first.0 + 1;
                back.run.bytes = run_bytes;
                back.run.last_term = header.term;
                back.run.last_lsn = header.lsn;
                back.run.next_offset = meta.next_offset();
                back.run.max_timestamp_ms = run_max_timestamp_ms;
            }
            _ => log.ranges.push_back(Range::new(segment, alone)),
        }
    }

    fn apply_snapshot(&mut self, state: StateRef) {
        let meta = state.meta;
        let start = LogStart { index: meta.index, term: meta.term, offset: meta.base_offset };
        let log = self.groups.entry(meta.group).or_insert_with(|| GroupLog::new(start));
        if meta.floor_lsn == meta.lsn || meta.index >= log.last_index {
            log.ranges.clear();
            log.last_index = start.index;
            log.last_term = start.term;
            log.next_offset = start.offset;
        } else {
            log.trim_through(meta.index);
        }
        log.start = start;
        log.snapshot = Some(state);
        log.checkpoint = None;
    }

    /// Whether any of these entries may be read from that segment.
    pub(crate) fn needs(&self, segment: SegmentId, entries: &DamagedRange) -> bool {
        let log = self.groups.get(&entries.group);
        log.into_iter().flat_map(|log| &log.ranges).any(|range| {
            (range.segment == segment || range.is_paged() && self.paging.is_used(segment))
                && range.first <= entries.last
                && entries.first <= range.last
        })
    }

    /// The index entries of `range` from `from` on, at most `max_count`.
    pub(crate) fn locate(&self, range: &Range, from: LogIndex, max_count: u64) -> Located {
        let dense = self.segments.get(&range.segment).and_then(SegmentEntry::dense);
        let Some(dense) = dense else { return Located::Stored };
        let last = LogIndex(range.last.0.min(from.0.saturating_add(max_count.saturating_sub(1))));
        let entries = dense.run_of(range.run.group, from).and_then(|run| {
            let at = |index: LogIndex| usize::try_from(index.0 - run.first.0).unwrap_or(usize::MAX);
            let end = at(last).saturating_add(1).min(run.entries.len());
            run.entries.get(at(from)..end)
        });
        Located::Dense(entries.unwrap_or_default().to_vec())
    }

    /// The LSN of the first entry after `index`. If a snapshot at `index` is written, all records of the
    /// group below this LSN are dead.
    pub(crate) fn first_live_lsn_after(&self, group: GroupId, index: LogIndex) -> FirstLive {
        let Some(log) = self.groups.get(&group) else { return FirstLive::Nothing };
        let Some(range) = log.range_at(index.next()) else { return FirstLive::Nothing };
        let first = range.first.max(index.next());
        if first == range.run.first {
            return FirstLive::Lsn(range.run.first_lsn);
        }
        match self.locate(range, first, 1) {
            Located::Dense(entries) => {
                entries.first().map_or(FirstLive::Stored(*range, first), |entry| FirstLive::Lsn(entry.lsn))
            }
            Located::Stored => FirstLive::Stored(*range, first),
        }
    }

    /// Drops the individual entries of a segment whose footer has been written.
    pub(crate) fn seal(&mut self, segment: SegmentId, directory: &Directory, file_bytes: u64) {
        let Some(entry) = self.segments.get_mut(&segment) else { return };
        entry.contents = SegmentContents::Sealed(SealedContents::of(directory, false));
        entry.file_bytes = file_bytes;
        self.set_stored_runs(segment, directory);
    }

    /// Sets where the ranges of a segment have their index entries in the footer.
    pub(crate) fn set_stored_runs(&mut self, segment: SegmentId, directory: &Directory) {
        for run in &directory.runs {
            let Some(log) = self.groups.get_mut(&run.group) else { continue };
            for range in log.ranges_within(run).filter(|range| range.segment == segment) {
                range.run = *run;
            }
        }
    }

    /// Points everything live that was copied from a source to the segment with the copies.
    pub(crate) fn move_survivors(
        &mut self,
        is_source: &dyn Fn(SegmentId) -> bool,
        target: SegmentId,
        directory: &Directory,
    ) {
        for run in &directory.runs {
            let Some(log) = self.groups.get_mut(&run.group) else { continue };
            for range in log.ranges_within(run).filter(|range| is_source(range.segment)) {
                range.segment = target;
                range.run = *run;
            }
            // A newer page is of a log that was cleared and begun again.
            let is_copied = |range: &Range| range.is_paged() && range.run.first_lsn <= run.last_lsn;
            let copy = Range::new(target, *run);
            for part in
                Vec::from_iter(log.ranges.iter().filter(|it| is_copied(it)).filter_map(|it| copy.within(it)))
            {
                log.put(part);
                self.paging.is_outdated = true;
            }
            log.join_ranges();
        }
        for state in &directory.states {
            let log = self.groups.get_mut(&state.group);
            let of_log = log.into_iter().flat_map(|log| [&mut log.snapshot, &mut log.checkpoint]).flatten();
            let of_deleted = self.deleted.get_mut(&state.group);
            for reference in of_log.chain(of_deleted) {
                if reference.meta.lsn == state.lsn && reference.meta.kind == state.kind {
                    *reference = StateRef { segment: target, meta: *state };
                }
            }
        }
    }
}

/// Result of [`EntryIndex::first_live_lsn_after`].
pub(crate) enum FirstLive {
    /// There is no such entry.
    Nothing,
    Lsn(Lsn),
    /// It must be loaded from the footer: the entry at this index of this range.
    Stored(Range, LogIndex),
}

#[cfg(test)]
#[path = "entry_index_tests.rs"]
mod tests;
