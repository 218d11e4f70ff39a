//! Measures how much of each sealed segment is live, and chooses the segments worth rewriting.
//!
//! A measurement looks at every group once, a few at a time. Meanwhile the live part of a sealed segment can
//! only shrink.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::entry_index::{EntryIndex, GroupLog, SegmentContents, StateRef};
use crate::format::footer::TRAILER_BYTES;
use crate::format::meta::{ENTRY_BYTES, RUN_BYTES, STATE_BYTES};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::range::Range;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// Segments are rewritten when more than one part in this many of all their bytes is dead, ...
const TOLERATED_PARTS: u64 = 4;
/// ... until at most one part in this many is. A larger batch lets copies be sorted by group.
const REMAINING_PARTS: u64 = 5;
/// At least one part in this many of a segment must be dead to be worth the copying.
const LEAST_DEAD_PARTS: u64 = 8;
/// The same for a segment that will soon be dead anyway, in a thorough reclaim. Otherwise it would be copied
/// repeatedly while it dies.
const LEAST_DEAD_PARTS_OF_DYING: u64 = 2;
/// Small segments are merged even if they are fully live, once they outnumber the others by this. Sorting may
/// leave a small one beside each of the others, and merging those would copy their records again and again.
const SMALL_SEGMENTS: usize = 8;
/// A segment is small if it has less than one part in this many of the full size.
const SMALL_PARTS: u64 = 4;
/// Ranges looked at under one lock, so that the writer never waits long for the index.
const RANGES_PER_LOCK: usize = 4096;

/// How much of each sealed segment is live.
#[derive(Default)]
pub(crate) struct SpaceUsage {
    usage: BTreeMap<SegmentId, SegmentUsage>,
    /// Tombstones that are no longer needed.
    pub(crate) expendable: HashSet<GroupId>,
    /// LSNs written since the oldest live entry.
    span: u64,
}

#[derive(Clone, Copy, Default)]
struct SegmentUsage {
    file_bytes: u64,
    /// Live frames and their footer entries.
    live_bytes: u64,
    /// Live bytes times their expected remaining lifetime.
    lasting: u128,
    /// It cannot be rewritten: something in it is not committed yet.
    fixed: bool,
    /// Only an erasure rewrites it, because each start reports its damage.
    damaged: bool,
    /// It holds repairs of damaged records.
    repair: bool,
}

impl SegmentUsage {
    fn dead_bytes(&self) -> u64 {
        let frame = SEGMENT_HEADER_BYTES + TRAILER_BYTES as u64;
        self.file_bytes.saturating_sub(self.live_bytes.saturating_add(frame))
    }

    /// Average expected lifetime of its live records.
    fn life(&self) -> u128 {
        self.lasting / u128::from(self.live_bytes.max(1))
    }

    /// Space gained, times how long, per byte copied. If all live records are about to die, copying gains
    /// nothing.
    fn gain(&self) -> f64 {
        self.dead_bytes() as f64 / self.live_bytes.max(1) as f64 * self.life() as f64
    }
}

/// For each tombstone, a segment that still needs it.
///
/// A tombstone is needed as long as another segment has a record of its group. The segment found last is
/// checked first. Once there is none there never will be, since group ids are not reused.
#[derive(Default)]
pub(crate) struct TombstonePins(HashMap<GroupId, Option<SegmentId>>);

impl TombstonePins {
    fn is_needed(&mut self, index: &EntryIndex, group: GroupId, tombstone: &StateRef) -> bool {
        if index.paging.mentions.0.contains_key(&group) {
            return true;
        }
        let needs_it = |segment: SegmentId| {
            segment != tombstone.segment
                && index.segments.get(&segment).is_some_and(|entry| entry.has_group(group))
        };
        let known = self.0.entry(group).or_insert(Some(tombstone.segment));
        if let Some(pin) = *known
            && !needs_it(pin)
        {
            *known = index.segments.keys().copied().find(|segment| needs_it(*segment));
        }
        known.is_some()
    }
}

/// How much dead data may stay, and how much may be copied at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RewriteLimits {
    /// Nearly all dead data must go.
    pub(crate) thorough: bool,
    pub(crate) segment_bytes: u64,
    /// All copies made at once must fit into this.
    pub(crate) room_bytes: u64,
}

/// Looks at one group after the other, holding the lock of the index for a few at a time.
pub(crate) fn each_group(
    shared: &WalShared,
    groups: impl IntoIterator<Item = GroupId>,
    mut look: impl FnMut(GroupId, &GroupLog),
) {
    let mut groups = groups.into_iter().peekable();
    while groups.peek().is_some() {
        let index = shared.index.read();
        let mut seen = 0;
        while seen < RANGES_PER_LOCK
            && let Some(group) = groups.next()
        {
            seen += 1;
            if let Some(log) = index.groups.get(&group) {
                seen += log.ranges.len();
                look(group, log);
            }
        }
    }
}

impl SpaceUsage {
    pub(crate) fn of(
        shared: &WalShared,
        committed: &dyn Fn(GroupId) -> LogIndex,
        pins: &mut TombstonePins,
    ) -> Self {
        let mut space = Self::default();
        let mut covered = Vec::new();
        let groups: Vec<GroupId> = {
            let index = shared.index.read();
            for (id, entry) in &index.segments {
                if let SegmentContents::Sealed(sealed) = &entry.contents {
                    let usage = SegmentUsage {
                        file_bytes: entry.file_bytes,
                        damaged: sealed.damaged,
                        repair: sealed.repair,
                        ..SegmentUsage::default()
                    };
                    space.usage.insert(*id, usage);
                }
            }
            covered
                .extend(index.paging.covered.iter().map(|(id, it)| (*id, it.paged_bytes, it.extent.max_lsn)));
            index.groups.keys().copied().collect()
        };
        let now = shared.synced_lsn();
        space.count_tombstones(shared, pins, now);
        // Not under the lock, because the callback may call the log.
        let committed: HashMap<GroupId, LogIndex> =
            groups.iter().map(|group| (*group, committed(*group))).collect();
        each_group(shared, groups, |group, log| {
            space.count_group(log, committed.get(&group).copied().unwrap_or_default(), now);
        });
        // Pages don't tell whose bytes these are, so the oldest are expected to die first.
        let oldest = now.0.saturating_sub(space.span);
        for (segment, bytes, lsn) in covered {
            space.count(segment, bytes, lsn.0.saturating_sub(oldest).max(1));
        }
        space
    }

    fn count_tombstones(&mut self, shared: &WalShared, pins: &mut TombstonePins, now: Lsn) {
        let tombstones: Vec<GroupId> = shared.index.read().deleted.keys().copied().collect();
        let mut known = TombstonePins::default();
        for some in tombstones.chunks(RANGES_PER_LOCK / 64) {
            let index = shared.index.read();
            for group in some {
                let Some(tombstone) = index.deleted.get(group) else { continue };
                if let Some(pin) = pins.0.remove(group) {
                    known.0.insert(*group, pin);
                }
                if known.is_needed(&index, *group, tombstone) {
                    self.count_state(tombstone, now.0);
                } else {
                    self.expendable.insert(*group);
                }
            }
        }
        *pins = known;
    }

    fn count_state(&mut self, state: &StateRef, life: u64) {
        self.count(state.segment, state.meta.frame_bytes() + STATE_BYTES as u64, life);
    }

    fn count_group(&mut self, log: &GroupLog, committed: LogIndex, now: Lsn) {
        for state in log.states() {
            self.count_state(state, now.0);
        }
        // In a log that is trimmed regularly, an entry lives until as much has been written again as lies
        // between the log's first entry and itself.
        let (Some(front), Some(back)) = (log.ranges.front(), log.ranges.back()) else { return };
        let trimmed = log.start.index > LogIndex(0);
        let since = |lsn: Lsn| now.0.saturating_sub(lsn.0);
        self.span = self.span.max(since(front.run.first_lsn));
        for range in &log.ranges {
            let distance = range.run.last_lsn.0.saturating_sub(front.run.first_lsn.0);
            // A log without new writes is not trimmed.
            let life = if trimmed { distance.max(since(back.run.last_lsn)) } else { now.0 };
            self.count(range.segment, stored_bytes(range), life);
            if range.last > committed
                && let Some(usage) = self.usage.get_mut(&range.segment)
            {
                usage.fixed = true;
            }
        }
    }

    fn count(&mut self, segment: SegmentId, bytes: u64, life: u64) {
        if let Some(usage) = self.usage.get_mut(&segment) {
            usage.live_bytes += bytes;
            usage.lasting += u128::from(bytes) * u128::from(life);
        }
    }

    /// Whether enough of a segment is dead to be worth copying the rest.
    fn is_worth_it(&self, usage: &SegmentUsage, limits: RewriteLimits) -> bool {
        let is_dying = limits.thorough && usage.life() * 2 < u128::from(self.span);
        let parts = if is_dying { LEAST_DEAD_PARTS_OF_DYING } else { LEAST_DEAD_PARTS };
        usage.dead_bytes() >= usage.file_bytes / parts
    }

    pub(crate) fn dead(&self) -> impl Iterator<Item = SegmentId> {
        self.usage.iter().filter(|(_, usage)| usage.live_bytes == 0).map(|(id, _)| *id)
    }

    pub(crate) fn knows(&self, segment: SegmentId) -> bool {
        self.usage.contains_key(&segment)
    }

    /// Those that are dead for more than half, and can be rewritten now.
    pub(crate) fn mostly_dead(&self) -> impl Iterator<Item = SegmentId> {
        let is_due =
            |usage: &SegmentUsage| usage.dead_bytes() > usage.live_bytes && !usage.fixed && !usage.damaged;
        self.usage.iter().filter(move |(_, usage)| is_due(usage)).map(|(id, _)| *id)
    }

    /// The first of these segments that can be rewritten, until they have `wanted_bytes` to copy.
    pub(crate) fn fitting(
        &self,
        segments: &[SegmentId],
        repair: bool,
        room_bytes: u64,
        wanted_bytes: u64,
    ) -> Vec<SegmentId> {
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        for (id, usage) in segments.iter().filter_map(|id| self.usage.get_key_value(id)) {
            if !usage.fixed
                && usage.repair == repair
                && bytes < wanted_bytes
                && bytes + usage.live_bytes <= room_bytes
            {
                bytes += usage.live_bytes;
                chosen.push(*id);
            }
        }
        chosen
    }

    /// The segments to be rewritten next, together. With `repair`, those that hold repairs of damaged
    /// records. These are never mixed with others, since they supersede nothing.
    pub(crate) fn worth_rewriting(
        &self,
        repair: bool,
        limits: RewriteLimits,
        except: &HashSet<SegmentId>,
    ) -> Vec<SegmentId> {
        let mut candidates: Vec<(SegmentId, SegmentUsage)> = self
            .usage
            .iter()
            .filter(|(id, usage)| {
                !usage.fixed && !usage.damaged && usage.repair == repair && !except.contains(id)
            })
            .map(|(id, usage)| (*id, *usage))
            .collect();
        let is_small = |usage: &SegmentUsage| usage.file_bytes < limits.segment_bytes / SMALL_PARTS;
        let small = candidates.iter().filter(|(_, usage)| is_small(usage)).count();
        let many_small = small >= SMALL_SEGMENTS + (candidates.len() - small);
        let mut excess_bytes = excess_bytes(candidates.iter().map(|(_, usage)| usage), limits);
        // Of equal candidates the oldest first, so that neighbours stay together.
        candidates.sort_by(|(_, one), (_, other)| other.gain().total_cmp(&one.gain()));
        let mut room_bytes = limits.room_bytes;
        let mut chosen = Vec::new();
        let mut gains = false;
        for (id, usage) in candidates {
            let frees = excess_bytes > 0 && self.is_worth_it(&usage, limits);
            if usage.live_bytes <= room_bytes && (frees || many_small && is_small(&usage)) {
                room_bytes -= usage.live_bytes;
                excess_bytes = excess_bytes.saturating_sub(usage.dead_bytes());
                gains |= frees;
                chosen.push(id);
            }
        }
        // A single small segment would only be written again.
        if gains || chosen.len() > 1 { chosen } else { Vec::new() }
    }
}

/// Bytes that have to be freed to get below the tolerated amount of dead data.
fn excess_bytes<'a>(usage: impl Iterator<Item = &'a SegmentUsage>, limits: RewriteLimits) -> u64 {
    let (mut dead_bytes, mut file_bytes) = (0_u64, 0_u64);
    for usage in usage {
        dead_bytes += usage.dead_bytes();
        file_bytes += usage.file_bytes;
    }
    if limits.thorough {
        return dead_bytes;
    }
    // Retention always leaves one partly dead segment at the front.
    if dead_bytes <= file_bytes / TOLERATED_PARTS + limits.segment_bytes {
        return 0;
    }
    // Freed bytes also reduce the total.
    (dead_bytes.saturating_mul(REMAINING_PARTS) - file_bytes) / (REMAINING_PARTS - 1)
}

/// Bytes that a range takes in a file without dead records.
pub(crate) fn stored_bytes(range: &Range) -> u64 {
    range.live_bytes() + range.count() * ENTRY_BYTES as u64 + RUN_BYTES as u64
}

#[cfg(test)]
#[path = "space_usage_tests.rs"]
mod tests;
