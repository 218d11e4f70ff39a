//! Reclaims disk space. Segments without live records are retired. If too much of a segment is dead, its live
//! records are copied first. If nothing is to be freed, segments with scattered groups are sorted.
//!
//! The order matters. First it is determined which segments are dead. Then the log is synced, so that the
//! records that supersede them are durable. Only then are segments removed. A tombstone is kept until the
//! removal of the last other segment with a record of its group is durable.

mod copier;
mod erasure;
mod missed;
pub(crate) mod rewrite;
pub(crate) mod sorting;
pub(crate) mod space_usage;
mod survivor;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use crate::cache::page_release::release_sealed;
use crate::concurrent::Schedule;
use crate::entry_index::EntryIndex;
use crate::error::{AppendError, ReclaimError};
use crate::housekeeper::{make_room, release_spare, retire};
use crate::paging::max_weight;
use crate::paging::upkeep::Upkeep;
use crate::reclaim::rewrite::{Rewrite, RewriteProgress};
use crate::reclaim::sorting::{Scattered, Unsorted};
use crate::reclaim::space_usage::{RewriteLimits, SpaceUsage, TombstonePins};
use crate::reclaim::survivor::Obstacle;
use crate::shared::{WalShared, WriterCommand};
use crate::types::{GroupId, LogIndex, SegmentId};

/// Segments of copies made in one rewrite, if there is room. The more there are, the fewer groups share a
/// segment.
const SEGMENTS_AT_ONCE: u64 = 4;
/// Retired files are removed if no segment was filled during this many calls.
const IDLE_LOOKS: u32 = 2;
const EXAMINED_AT_ONCE: usize = 16;
const EARLY_PAUSE_LOOKS: u32 = 4;
/// A segment that ends early has at least one part in this many of its size.
const EARLY_END_PARTS: u64 = 16;

/// Limits of one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReclaimLimits {
    /// Bytes of files to remove. At least one file is removed.
    pub removed_bytes: u64,
    /// Approximate bytes of live records to copy. At least one record is copied.
    pub copied_bytes: u64,
    /// Reclaims nearly all dead space, however much has to be copied, and may use all free space. Otherwise a
    /// quarter of all segments, plus one segment, may stay dead.
    pub thorough: bool,
}

impl ReclaimLimits {
    /// No limits.
    pub const NONE: Self = Self { removed_bytes: u64::MAX, copied_bytes: u64::MAX, thorough: true };
}

/// The result of a reclaim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReclaimReport {
    /// Dead segments removed.
    pub dead_segments: u64,
    /// Segments removed after their live records had been copied.
    pub rewritten_segments: u64,
    /// Bytes of live records copied.
    pub copied_bytes: u64,
    /// Bytes of files removed or kept for reuse.
    pub freed_bytes: u64,
    /// The limits left something to reclaim.
    pub unfinished: bool,
}

impl ReclaimReport {
    pub(crate) fn add(&mut self, later: Self) {
        self.dead_segments += later.dead_segments;
        self.rewritten_segments += later.rewritten_segments;
        self.copied_bytes += later.copied_bytes;
        self.freed_bytes += later.freed_bytes;
        self.unfinished = later.unfinished;
    }
}

/// State kept between calls.
#[derive(Default)]
pub(crate) struct Reclaimer {
    /// Dead segments that can be removed at any time: the records that supersede them are durable.
    condemned: VecDeque<SegmentId>,
    rewriting: Option<Rewrite>,
    /// Segments whose live records have all been copied.
    rewritten: HashSet<SegmentId>,
    /// Segments that cannot be rewritten until a record is repaired, committed or dead.
    blocked: HashMap<SegmentId, Obstacle>,
    pins: TombstonePins,
    /// How many segments of copies may be written at the same time.
    pub(crate) copy_threads: usize,
    upkeep: Upkeep,
    /// Sorting catches up from the newest segment down, and has come to this one.
    catching_up: Option<SegmentId>,
    is_catching_up: bool,
    /// It pauses for this many more calls.
    early_looks: u32,
    pub(crate) erasure: erasure::Erasure,
    /// Bytes that had been written to the log when its usage was last measured.
    measured_bytes: u64,
    /// Segments that had been filled then. `None` before the first time, which may be long after the start.
    measured_seals: Option<u64>,
    /// Segments filled so far, and for how many calls that number has not changed.
    seals: u64,
    idle_looks: u32,
}

/// The arguments of a call. `sync` returns once everything written before it is durable.
struct ReclaimRequest<'a> {
    shared: &'a WalShared,
    committed: &'a dyn Fn(GroupId) -> LogIndex,
    sync: &'a dyn Fn() -> Result<(), AppendError>,
    limits: ReclaimLimits,
    schedule: Schedule,
}

/// Reclaims as much as `limits` allow.
pub(crate) fn reclaim(
    shared: &WalShared,
    reclaimer: &Mutex<Reclaimer>,
    committed: &dyn Fn(GroupId) -> LogIndex,
    sync: &dyn Fn() -> Result<(), AppendError>,
    limits: ReclaimLimits,
    schedule: Schedule,
) -> Result<ReclaimReport, ReclaimError> {
    let Some(mut reclaimer) = reclaimer.try_lock() else { return Err(ReclaimError::AlreadyRunning) };
    if shared.is_closed() {
        // Another process may own the files by now.
        return Err(ReclaimError::NotSynced(shared.stop_reason()));
    }
    if shared.repaired.swap(false, Ordering::AcqRel) {
        reclaimer.blocked.clear();
    }
    reclaimer.blocked.retain(|_, record| record.remains(shared, committed));
    reclaimer.upkeep.run(shared, sync);
    let mut report = ReclaimReport::default();
    reclaimer.run(&ReclaimRequest { shared, committed, sync, limits, schedule }, &mut report)?;
    shared.space.refresh(&*shared.disk);
    Ok(report)
}

impl Reclaimer {
    fn run(&mut self, call: &ReclaimRequest<'_>, report: &mut ReclaimReport) -> Result<(), ReclaimError> {
        self.retire_dead(call, report)?;
        self.continue_rewrite(call, report)?;
        report.unfinished |= !self.condemned.is_empty() || self.rewriting.is_some();
        report.unfinished |= call.shared.unsorted.is_due() || self.is_catching_up;
        // Readers move on without a seal, too.
        release_sealed(call.shared);
        if *report == ReclaimReport::default() {
            call.shared.chunks.clear_if_unused();
            self.release_idle_spares(call.shared, report)?;
        }
        Ok(())
    }

    /// Retires dead segments. If there are none, chooses what to rewrite next.
    fn retire_dead(
        &mut self,
        call: &ReclaimRequest<'_>,
        report: &mut ReclaimReport,
    ) -> Result<(), ReclaimError> {
        loop {
            self.retire_condemned(call, report)?;
            if !self.condemned.is_empty() || !self.is_measurement_due(call.shared) {
                return Ok(());
            }
            self.begin_measurement(call.shared);
            let space = SpaceUsage::of(call.shared, call.committed, &mut self.pins);
            forget_tombstones(call.shared, &space.expendable);
            let is_source = |id| self.rewriting.as_ref().is_some_and(|rewriting| rewriting.has_source(id));
            let dead: Vec<SegmentId> = space.dead().filter(|id| !is_source(*id)).collect();
            if dead.is_empty() {
                // On a full disk, space comes first.
                if self.rewriting.is_none() && call.limits.thorough {
                    self.rewriting = self.begin_rewrite(call, &space)?;
                }
                if self.rewriting.is_none() {
                    self.rewriting = self.begin_erasing(call, &space)?;
                }
                if self.rewriting.is_none() && !call.limits.thorough {
                    self.rewriting = self.begin_rewrite(call, &space)?;
                }
                if self.rewriting.is_none() {
                    self.rewriting = self.begin_sorting(call, &space)?;
                }
                return Ok(());
            }
            (call.sync)()?;
            // Tombstones kept for one of these segments may then be dead too, so look again.
            self.condemned = dead.into();
        }
    }

    fn begin_measurement(&mut self, shared: &WalShared) {
        self.measured_bytes = shared.stats.bytes.get();
        let seals = shared.stats.seals.get();
        let since_last = self.measured_seals.replace(seals).map_or(0, |before| seals - before);
        shared.pool.note_filled(usize::try_from(since_last).unwrap_or(usize::MAX));
    }

    /// Measuring looks at every group. During a rewrite, once per written segment is enough.
    fn is_measurement_due(&self, shared: &WalShared) -> bool {
        let written_bytes = shared.stats.bytes.get().saturating_sub(self.measured_bytes);
        self.rewriting.is_none() || written_bytes >= shared.options.segment_bytes
    }

    /// Retires as many of the condemned segments as the limits allow, and at least one.
    fn retire_condemned(
        &mut self,
        call: &ReclaimRequest<'_>,
        report: &mut ReclaimReport,
    ) -> Result<(), ReclaimError> {
        let shared = call.shared;
        let count = {
            let index = shared.index.read();
            let bytes_of =
                |segment: &SegmentId| index.segments.get(segment).map_or(0, |entry| entry.file_bytes);
            affordable(self.condemned.iter().map(bytes_of), call.limits.removed_bytes, report.freed_bytes)
        };
        if count == 0 {
            return Ok(());
        }
        let segments: Vec<SegmentId> = self.condemned.drain(..count).collect();
        report.freed_bytes += retire_durably(shared, &segments, &|id| self.erasure.may_reuse(id))?;
        for segment in &segments {
            self.blocked.remove(segment);
            let was_rewritten = self.rewritten.remove(segment);
            *(if was_rewritten { &mut report.rewritten_segments } else { &mut report.dead_segments }) += 1;
        }
        Ok(())
    }

    fn begin_erasing(
        &mut self,
        call: &ReclaimRequest<'_>,
        space: &SpaceUsage,
    ) -> Result<Option<Rewrite>, ReclaimError> {
        if !self.erasure.is_running() {
            return Ok(None);
        }
        // The index then knows what the caller has appended before.
        (call.sync)()?;
        let shared = call.shared;
        let mut left = self.erasure.advance(shared, space).map_err(failed("erasing removed records"))?;
        left.retain(|id| !self.blocked.contains_key(id) && !self.rewritten.contains(id));
        let room_bytes = copying_room_bytes(shared, call.limits.thorough)?;
        for repair in [false, true] {
            let sources =
                space.fitting(&left, repair, room_bytes, SEGMENTS_AT_ONCE * shared.options.segment_bytes);
            if !sources.is_empty() {
                let rewriting = Rewrite::of(shared, &sources, repair, call.committed, &space.expendable)?;
                (call.sync)()?;
                return Ok(Some(rewriting));
            }
        }
        Ok(None)
    }

    fn begin_rewrite(
        &self,
        call: &ReclaimRequest<'_>,
        space: &SpaceUsage,
    ) -> Result<Option<Rewrite>, ReclaimError> {
        let shared = call.shared;
        let (thorough, segment_bytes) = (call.limits.thorough, shared.options.segment_bytes);
        // A segment that is still live after its records were copied would be copied again and again.
        let except: HashSet<SegmentId> = self.blocked.keys().chain(&self.rewritten).copied().collect();
        for repair in [false, true] {
            let limits =
                RewriteLimits { thorough, segment_bytes, room_bytes: SEGMENTS_AT_ONCE * segment_bytes };
            let wanted = space.worth_rewriting(repair, limits, &except);
            if wanted.is_empty() {
                continue;
            }
            let room_bytes = copying_room_bytes(shared, thorough)?.min(limits.room_bytes);
            let sources = space.worth_rewriting(repair, RewriteLimits { room_bytes, ..limits }, &except);
            if !sources.is_empty() {
                let rewriting = Rewrite::of(shared, &sources, repair, call.committed, &space.expendable)?;
                (call.sync)()?;
                return Ok(Some(rewriting));
            }
        }
        Ok(None)
    }

    fn begin_sorting(
        &mut self,
        call: &ReclaimRequest<'_>,
        space: &SpaceUsage,
    ) -> Result<Option<Rewrite>, ReclaimError> {
        let shared = call.shared;
        self.early_looks = self.early_looks.saturating_sub(1);
        self.is_catching_up = false;
        let unsorted = self.next_unsorted(call)?;
        if unsorted.is_empty() {
            return Ok(None);
        }
        unsorted.iter().for_each(Unsorted::load);
        let sorting = Rewrite::sorting(shared, unsorted, call.committed, &space.expendable)?;
        if sorting.is_early && sorting.is_empty() {
            // Its groups have yet to learn of their commits, and each look reads a whole segment.
            self.early_looks = EARLY_PAUSE_LOOKS;
            return Ok(None);
        }
        (call.sync)()?;
        Ok(Some(sorting))
    }

    fn next_unsorted(&mut self, call: &ReclaimRequest<'_>) -> Result<Vec<Unsorted>, ReclaimError> {
        let (shared, segment_bytes) = (call.shared, call.shared.options.segment_bytes);
        if shared.options.sort_below_bytes == 0 {
            return Ok(Vec::new());
        }
        // Producers come first, and need a segment or two.
        let room_bytes = copying_room_bytes(shared, false)?.saturating_sub(2 * segment_bytes);
        let mut unsorted =
            if shared.unsorted.is_due() || call.limits.thorough && shared.unsorted.oldest().is_some() {
                shared.unsorted.take(self.copy_threads)
            } else if self.early_looks == 0 && room_bytes >= segment_bytes {
                self.next_missed(shared, (room_bytes / 2 / segment_bytes) as usize)
            } else {
                Vec::new()
            };
        let sizes = unsorted.iter().map(|it| it.scattered.bytes);
        unsorted.truncate(affordable(sizes, room_bytes / 2, 0));
        unsorted.retain(|it| it.scattered.bytes <= room_bytes);
        Ok(unsorted)
    }

    /// Looks at a few of the segments that a full queue, a full disk or a stop has left unsorted.
    fn next_missed(&mut self, shared: &WalShared, max_count: usize) -> Vec<Unsorted> {
        let mut found = Vec::new();
        for _ in 0..EXAMINED_AT_ONCE {
            let end = self.catching_up.or(shared.unsorted.oldest()).unwrap_or(SegmentId(u64::MAX));
            let below = shared.index.read().unsorted.range(..end).next_back().copied();
            (self.catching_up, self.is_catching_up) = (below, below.is_some());
            let Some(id) = below else { break };
            match missed::examine(shared, id) {
                Ok(Some(unsorted)) => found.push(unsorted),
                Ok(None) => _ = shared.index.write().unsorted.remove(&id),
                Err(error) => tracing::debug!(%error, "cannot tell whether a segment needs sorting"),
            }
            let wanted =
                found.first().map(|first| shared.unsorted.together(first, self.copy_threads).min(max_count));
            if wanted.is_some_and(|count| found.len() >= count) {
                break;
            }
        }
        found
    }

    fn continue_rewrite(
        &mut self,
        call: &ReclaimRequest<'_>,
        report: &mut ReclaimReport,
    ) -> Result<(), ReclaimError> {
        let Some(mut rewriting) = self.rewriting.take() else { return Ok(()) };
        let before_bytes = rewriting.copied_bytes;
        let outcome = rewriting.continue_copying(
            call.shared,
            call.limits.copied_bytes,
            (call.schedule, self.copy_threads.max(1)),
        );
        let copied_bytes = rewriting.copied_bytes - before_bytes;
        report.copied_bytes += copied_bytes;
        let stats = &call.shared.stats;
        let counter = if rewriting.is_sorting() { &stats.sorted_bytes } else { &stats.rewritten_bytes };
        counter.add(copied_bytes);
        match outcome {
            Ok(RewriteProgress::Unfinished) => self.rewriting = Some(rewriting),
            Ok(RewriteProgress::Done) => {
                if rewriting.is_sorting() && (!rewriting.is_early || !rewriting.blocked.is_empty()) {
                    rewriting.sources().for_each(|id| _ = call.shared.index.write().unsorted.remove(&id));
                }
                let is_emptied =
                    |id: &SegmentId| !rewriting.is_partial && !rewriting.blocked.contains_key(id);
                self.rewritten.extend(rewriting.sources().filter(is_emptied));
                self.blocked.extend(rewriting.blocked);
                // The sources are dead now; the next measurement finds them.
                report.unfinished = true;
            }
            Ok(RewriteProgress::NoSpace) => call.shared.unsorted.clear(),
            Err(error) => {
                // The first error is more useful than one about the incomplete copy, which recovery removes
                // anyway.
                let _ = rewriting.abandon(call.shared);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Retired files speed up a growing log. In an idle log they only take up space.
    fn release_idle_spares(
        &mut self,
        shared: &WalShared,
        report: &mut ReclaimReport,
    ) -> Result<(), ReclaimError> {
        let seals = shared.stats.seals.get();
        self.idle_looks = if seals == self.seals { self.idle_looks.saturating_add(1) } else { 0 };
        self.seals = seals;
        if self.idle_looks >= IDLE_LOOKS {
            let released = release_spare(shared).map_err(failed("removing a retired file"))?;
            report.freed_bytes += released.unwrap_or(0);
            report.unfinished = released.is_some();
        }
        Ok(())
    }

    /// The log is closed: abandons an unfinished rewrite.
    pub(crate) fn stop(&mut self, shared: &WalShared) {
        if let Some(mut rewriting) = self.rewriting.take()
            && let Err(error) = rewriting.abandon(shared)
        {
            tracing::debug!(%error, "could not remove an incomplete copy; the next start removes it");
        }
    }
}

/// A segment may outlive the need for its tombstones by years. A few stay, because they speed up an erasure.
fn forget_tombstones(shared: &WalShared, expendable: &HashSet<GroupId>) {
    if expendable.len() > max_weight(&shared.options) / 8 {
        let EntryIndex { deleted, paging, .. } = &mut *shared.index.write();
        // Covering a segment would mention the group again.
        deleted.retain(|group, it| !expendable.contains(group) || !paging.covered.contains_key(&it.segment));
    }
}

/// Has all that is written sorted soon. The active segment ends early if it is large enough to matter.
pub(crate) fn sort_written(shared: &WalShared) {
    let index = shared.index.read();
    let Some((&id, active)) = index.segments.iter().rfind(|(_, it)| it.dense().is_some()) else { return };
    let is_large =
        active.file_bytes - active.unwritten_bytes() >= shared.options.segment_bytes / EARLY_END_PARTS;
    let ends = is_large && active.dense().and_then(|it| Scattered::of(shared, &active.segment, it)).is_some();
    drop(index);
    shared.unsorted.release(id);
    if ends {
        // A closed log sorts nothing.
        let _queued = shared.enqueue(WriterCommand::RollBelow(SegmentId(id.0 + 1)));
    }
}

/// The space that copies may use. If little else is free they may use the reserve, but then only for one
/// segment at a time: each one frees more than it takes.
fn copying_room_bytes(shared: &WalShared, thorough: bool) -> Result<u64, ReclaimError> {
    let segment_bytes = if thorough { shared.options.segment_bytes } else { 0 };
    let free_bytes = make_room(shared, segment_bytes).map_err(failed("making room for copies"))?;
    // File systems need a little more than the written bytes.
    let usable_bytes = free_bytes - free_bytes / 16;
    Ok(usable_bytes.min(segment_bytes).max(usable_bytes.saturating_sub(shared.options.reserve_bytes)))
}

/// How many of these files may be removed: as many as allowed, and at least one if none has been removed yet.
fn affordable(sizes: impl Iterator<Item = u64>, allowed_bytes: u64, freed_bytes: u64) -> usize {
    let mut freed_bytes = freed_bytes;
    sizes
        .take_while(|bytes| {
            let first = freed_bytes == 0;
            freed_bytes += bytes;
            first || freed_bytes <= allowed_bytes
        })
        .count()
}

fn failed(operation: &str) -> impl Fn(std::io::Error) -> ReclaimError {
    move |source| ReclaimError::Io { operation: operation.to_owned(), source }
}

fn retire_durably(
    shared: &WalShared,
    segments: &[SegmentId],
    may_reuse: &dyn Fn(SegmentId) -> bool,
) -> Result<u64, ReclaimError> {
    let freed_bytes = retire(shared, segments, may_reuse).map_err(failed("retiring segments"))?;
    shared.disk.sync_dir().map_err(failed("syncing the directory"))?;
    shared.pool.spares_are_durable();
    let gone: HashSet<&SegmentId> = segments.iter().collect();
    shared.index.write().deleted.retain(|_, tombstone| !gone.contains(&tombstone.segment));
    Ok(freed_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_stops_at_the_limit_but_takes_at_least_one_file() {
        let count = |sizes: &[u64], allowed_bytes, freed_bytes| {
            affordable(sizes.iter().copied(), allowed_bytes, freed_bytes)
        };
        assert_eq!(count(&[10, 10, 10], 20, 0), 2);
        assert_eq!(count(&[10, 10, 10], 29, 0), 2);
        assert_eq!(count(&[10, 10, 10], 0, 0), 1, "or it would never finish");
        assert_eq!(count(&[10, 10, 10], 20, 10), 1);
        assert_eq!(count(&[10, 10, 10], 20, 20), 0);
        assert_eq!(count(&[0, 0, 10, 10], 10, 0), 3, "empty files are free");
        assert_eq!(count(&[10, 10, 10], u64::MAX, 0), 3);
        assert_eq!(count(&[], 20, 0), 0);
    }
}
