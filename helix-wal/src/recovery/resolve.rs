//! Determines which records on disk are live: a pure function of the segments' directories.
//!
//! It works on whole runs. Every run was live as a whole when its last record was written or copied. So of
//! two runs of a group that share indexes, the one with the higher last LSN wins, and the other one is dead
//! from there on. Replaying the runs in the order of their last LSN, each replacing the suffix from its first
//! index on, gives the live log.

use std::collections::{BTreeMap, HashMap};

use crate::entry_index::{GroupLog, Hole, LogStart, StateRef};
use crate::format::meta::{EntryMeta, RunSummary, StateKind, StateMeta};
use crate::range::Range;
use crate::recovered::DamagedRange;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId, Term};

/// The records of one segment.
pub(crate) struct SegmentView {
    pub(crate) id: SegmentId,
    /// It had no footer, so its end may be missing.
    pub(crate) scanned: bool,
    /// It holds repairs of damaged records.
    pub(crate) repair: bool,
    pub(crate) runs: Vec<RunSummary>,
    pub(crate) states: Vec<StateMeta>,
}

/// What is known about durability.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    /// Everything up to this LSN was durable.
    pub(crate) synced_lsn: Lsn,
    /// The page cache survived.
    pub(crate) trust_unsynced: bool,
    /// The lowest LSN after which records of unknown groups are damaged.
    pub(crate) unknown_damage: Option<Lsn>,
}

impl Evidence {
    /// Whether everything before this LSN had been written, so that what is missing is damage.
    fn was_complete(&self, lsn: Lsn) -> bool {
        self.trust_unsynced
            || lsn <= self.synced_lsn
            || self.unknown_damage.is_some_and(|damage| damage < lsn)
    }
}

/// Records that belong to a state of their group that was lost before a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// The run with this first index.
    Run(SegmentId, GroupId, LogIndex),
    /// A checkpoint.
    Checkpoint(SegmentId, Lsn),
}

/// The live records.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub(crate) groups: HashMap<GroupId, GroupLog>,
    pub(crate) deleted: HashMap<GroupId, StateRef>,
    /// At most one per group, since others may be valid without it. The other fields are valid only if this
    /// is empty.
    pub(crate) rejected: Vec<Rejected>,
    /// Missing entries that once existed.
    pub(crate) missing: Vec<DamagedRange>,
    /// Groups with an entry that does not follow the one before it.
    pub(crate) inconsistent: Vec<GroupId>,
}

/// The records of one group.
#[derive(Clone, Default)]
pub(crate) struct Candidates {
    /// Each with whether its segment has no footer.
    pub(super) runs: Vec<(Range, bool)>,
    repairs: Vec<(SegmentId, RunSummary)>,
    pub(super) states: Vec<StateRef>,
    /// The states in segments without a footer.
    scanned: Vec<StateRef>,
}

impl Candidates {
    pub(super) fn extend(&mut self, other: Self) {
        self.runs.extend(other.runs);
        self.repairs.extend(other.repairs);
        self.states.extend(other.states);
        self.scanned.extend(other.scanned);
    }
}

impl SegmentView {
    pub(super) fn add_to(&self, all: &mut BTreeMap<GroupId, Candidates>) {
        for run in &self.runs {
            let candidates = all.entry(run.group).or_default();
            if self.repair {
                candidates.repairs.push((self.id, *run));
            } else {
                candidates.runs.push((Range::new(self.id, *run), self.scanned));
            }
        }
        for meta in &self.states {
            let state = StateRef { segment: self.id, meta: *meta };
            let candidates = all.entry(meta.group).or_default();
            candidates.states.push(state);
            candidates.scanned.extend(self.scanned.then_some(state));
        }
    }
}

fn newest(states: &[StateRef], kind: StateKind) -> Option<StateRef> {
    let of_kind = states.iter().filter(|state| state.meta.kind == kind);
    of_kind.max_by_key(|state| (state.meta.lsn, state.segment)).copied()
}

/// `meta_at` looks up one index entry of a run; `None` if it is unreadable.
pub(super) fn resolve_group(
    group: GroupId,
    candidates: Candidates,
    evidence: Evidence,
    meta_at: &dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
    resolved: &mut Resolved,
) {
    if let Some(tombstone) = newest(&candidates.states, StateKind::Delete) {
        resolved.deleted.insert(group, tombstone);
        return;
    }
    let snapshot = newest(&candidates.states, StateKind::Snapshot);
    let mut runs = candidates.runs;
    runs.sort_by_cached_key(|(range, _)| {
        // A page may end inside a run whose rest is read elsewhere. By the LSN of that run it would supersede the rest.
        let is_cut = range.last < range.run.last() && after_snapshot(*range, snapshot.as_ref()).is_some();
        let last = is_cut.then(|| meta_at(range.segment, &range.run, range.last)).flatten();
        let (lsn, first, segment) = range.replay_order();
        (last.map_or(lsn, |entry| entry.lsn), first, segment)
    });
    let repairs = candidates.repairs.into_iter().map(|(segment, run)| Range::new(segment, run));
    let mut repairs = Vec::from_iter(repairs.filter_map(|range| after_snapshot(range, snapshot.as_ref())));
    repairs.sort_by_key(|patch| patch.segment);
    let start = match (
        snapshot,
        runs.iter()
            .map(|(range, _)| range)
            .chain(&repairs)
            .map(|range| &range.run)
            .find(|run| run.first == LogIndex(1)),
    ) {
        (Some(state), _) => {
            LogStart { index: state.meta.index, term: state.meta.term, offset: state.meta.base_offset }
        }
        (None, Some(run)) => LogStart { index: LogIndex(0), term: run.prev_term, offset: run.base_offset },
        (None, None) => LogStart::default(),
    };
    let mut replay =
        Replay { log: GroupLog::new(start), evidence, meta_at, rejected: None, inconsistent: false };
    replay.log.snapshot = snapshot;
    for (range, scanned) in runs {
        if scanned {
            replay.append_repairs(&repairs, range.first);
        }
        match after_snapshot(range, snapshot.as_ref()) {
            Some(range) => replay.take_in(range, scanned),
            None if scanned && replay.is_of_lost_log(&range) => replay.reject(&range),
            None => {}
        }
    }
    replay.append_repairs(&repairs, LogIndex(u64::MAX));
    let inconsistent = replay.is_inconsistent();
    let Replay { mut log, rejected, .. } = replay;
    finish(&mut log, &candidates.states, meta_at);
    let rejected = rejected.map(|(segment, first)| Rejected::Run(segment, group, first));
    let rejected = rejected.or_else(|| beyond_log(&log, &candidates.scanned, evidence));
    repairs.iter().for_each(|patch| apply_repair(&mut log, patch, meta_at));
    let missing = |hole: Hole| DamagedRange { group, first: hole.first, last: hole.last };
    resolved.missing.extend(log.holes().into_iter().map(missing));
    resolved.inconsistent.extend(inconsistent.then_some(group));
    resolved.rejected.extend(rejected);
    if log.snapshot.is_some() || !log.ranges.is_empty() {
        resolved.groups.insert(group, log);
    }
}

/// A checkpoint of entries that a machine crash has taken. In the index of its segment, it hides an older one
/// that may still be needed.
fn beyond_log(log: &GroupLog, scanned: &[StateRef], evidence: Evidence) -> Option<Rejected> {
    let is_beyond = |state: &&StateRef| {
        state.meta.kind == StateKind::Checkpoint
            && state.meta.index > log.last_index
            && !evidence.was_complete(state.meta.lsn)
    };
    scanned.iter().find(is_beyond).map(|state| Rejected::Checkpoint(state.segment, state.meta.lsn))
}

/// The part of a range after the group's snapshot.
fn after_snapshot(range: Range, snapshot: Option<&StateRef>) -> Option<Range> {
    let Some(snapshot) = snapshot.map(|snapshot| snapshot.meta) else { return Some(range) };
    if range.run.last_lsn < snapshot.floor_lsn || range.last <= snapshot.index {
        return None;
    }
    Some(Range { first: range.first.max(snapshot.index.next()), ..range })
}

/// How a range continues the log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Continuation {
    Follows,
    /// The entry before it is missing.
    Gap,
    /// The entry before it has a different term than expected.
    Mismatch,
}

struct Replay<'a> {
    log: GroupLog,
    evidence: Evidence,
    meta_at: &'a dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
    rejected: Option<(SegmentId, LogIndex)>,
    inconsistent: bool,
}

impl Replay<'_> {
    /// Whether a live entry does not follow the one before it. Superseded entries do not count: they may have
    /// followed an entry that is gone now.
    fn is_inconsistent(&self) -> bool {
        self.inconsistent
            && self.log.ranges.iter().any(|range| self.continuation(range) == Continuation::Mismatch)
    }

    /// The damaged originals of the last entries may be gone. Their repairs are live if they are newer than the
    /// end of the log: whatever had superseded them would be newer still.
    fn append_repairs(&mut self, repairs: &[Range], below: LogIndex) {
        while let Some(rest) =
            repairs.iter().find_map(|patch| self.continued_by(patch).filter(|it| it.first < below))
        {
            self.log.ranges.push_back(rest);
        }
    }

    fn continued_by(&self, patch: &Range) -> Option<Range> {
        let back = self.log.ranges.back();
        let first = back.map_or(self.log.start.index, |it| it.last).next();
        let rest = (patch.first..=patch.last).contains(&first).then_some(Range { first, ..*patch })?;
        let lowest = match back {
            Some(back) => lsn_at(&self.log, back.last, self.meta_at)?.next(),
            None => self.log.snapshot.map_or(Lsn(0), |it| it.meta.floor_lsn),
        };
        let is_newer = (self.meta_at)(patch.segment, &patch.run, first)?.lsn >= lowest;
        (is_newer && self.continuation(&rest) == Continuation::Follows).then_some(rest)
    }

    fn take_in(&mut self, range: Range, scanned: bool) {
        let continuation = self.continuation(&range);
        let certain = !scanned || self.was_complete(&range);
        if certain || (continuation == Continuation::Follows && self.continues_from_snapshot(&range)) {
            self.inconsistent |= continuation == Continuation::Mismatch;
            self.log.truncate_from(range.first);
            self.log.ranges.push_back(range);
        } else {
            self.reject(&range);
        }
    }

    fn reject(&mut self, range: &Range) {
        self.rejected.get_or_insert((range.segment, range.run.first));
    }

    /// Whether a range below the snapshot is newer than it. The log was cleared and begun again, and a
    /// machine crash lost the record of that. In the index of its segment, the range hides entries of the log
    /// that remains.
    fn is_of_lost_log(&self, range: &Range) -> bool {
        let snapshot = self.log.snapshot.map(|snapshot| snapshot.meta);
        let is_below =
            snapshot.is_some_and(|meta| range.run.first_lsn > meta.lsn && range.last <= meta.index);
        is_below && !self.was_complete(range)
    }

    /// Whether the entry before the range is in the log and has the expected term.
    fn continuation(&self, range: &Range) -> Continuation {
        let before = range.first.previous();
        let found = if range.first != range.run.first || before.0 == 0 {
            // If the snapshot trimmed the beginning of the run, the rest belongs to the log.
            return Continuation::Follows;
        } else if before == self.log.start.index {
            Some(self.log.start.term)
        } else {
            let Some(other) = self.log.range_at(before).filter(|other| other.first <= before) else {
                return Continuation::Gap;
            };
            self.term_in(other, before)
        };
        match found {
            Some(term) if term != range.run.prev_term => Continuation::Mismatch,
            _ => Continuation::Follows,
        }
    }

    /// Whether a range trimmed by the snapshot belongs to the same log. It does not if the log was cleared
    /// and begun again, and a machine crash lost the record of that but not the new entries.
    fn continues_from_snapshot(&self, range: &Range) -> bool {
        if range.first == range.run.first {
            return true;
        }
        let before = (self.meta_at)(range.segment, &range.run, range.first.previous());
        before.is_none_or(|before| before.term == self.log.start.term)
    }

    /// `None` if it is unreadable.
    fn term_in(&self, range: &Range, index: LogIndex) -> Option<Term> {
        if index == range.run.last() {
            return Some(range.run.last_term);
        }
        (self.meta_at)(range.segment, &range.run, index).map(|meta| meta.term)
    }

    fn was_complete(&self, range: &Range) -> bool {
        self.evidence.was_complete(range.run.first_lsn)
    }
}

/// Sets the end of the log and the checkpoint.
fn finish(
    log: &mut GroupLog,
    states: &[StateRef],
    meta_at: &dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
) {
    if let Some(range) = log.ranges.back().copied() {
        log.last_index = range.last;
        log.last_term = range.run.last_term;
        log.next_offset = range.run.next_offset;
        if range.last != range.run.last()
            && let Some(meta) = meta_at(range.segment, &range.run, range.last)
        {
            log.last_term = meta.term;
            log.next_offset = meta.next_offset();
        }
    }
    let snapshot_lsn = log.snapshot.map_or(Lsn(0), |snapshot| snapshot.meta.lsn);
    let usable = states.iter().filter(|state| {
        state.meta.kind == StateKind::Checkpoint
            && state.meta.lsn > snapshot_lsn
            && (log.start.index..=log.last_index).contains(&state.meta.index)
    });
    let mut usable = Vec::from_iter(usable.copied());
    usable.sort_by_key(|state| (state.meta.lsn, state.segment));
    log.checkpoint = usable
        .into_iter()
        .rfind(|state| lsn_at(log, state.meta.index, meta_at).is_none_or(|lsn| lsn < state.meta.lsn));
}

/// The LSN of the current entry at `index`. `None` if there is none or it is unknown.
fn lsn_at(
    log: &GroupLog,
    index: LogIndex,
    meta_at: &dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
) -> Option<Lsn> {
    let range = log.range_at(index).filter(|range| range.first <= index)?;
    match index {
        _ if index == range.run.first => Some(range.run.first_lsn),
        _ if index == range.run.last() => Some(range.run.last_lsn),
        _ => meta_at(range.segment, &range.run, index).map(|meta| meta.lsn),
    }
}

/// Uses a repair in place of damaged entries. Both have the same content, so it only has to be checked that
/// the damaged entries are the live ones: they have the same LSNs or, if these are lost, the repair's LSNs
/// fit in between.
fn apply_repair(
    log: &mut GroupLog,
    patch: &Range,
    meta_at: &dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
) {
    let before = log.clone();
    let lsn_of =
        |range: &Range, index: LogIndex| meta_at(range.segment, &range.run, index).map(|meta| meta.lsn);
    let is_same = |range: &Range, first: LogIndex, last: LogIndex| {
        let Some((from, to)) = lsn_of(patch, first).zip(lsn_of(patch, last)) else { return false };
        match lsn_of(range, first).zip(lsn_of(range, last)) {
            Some(lsns) => lsns == (from, to),
            None => range.run.first_lsn <= from && to <= range.run.last_lsn,
        }
    };
    let fits_hole = |hole: Hole| {
        let Some((from, to)) = lsn_of(patch, hole.first).zip(lsn_of(patch, hole.last)) else { return false };
        let after = before.range_at(hole.last);
        let in_front = before.ranges.iter().rfind(|range| range.last < hole.first);
        let newest = after.map(|range| lsn_of(range, range.first).unwrap_or(range.run.last_lsn));
        let oldest = in_front.map(|range| lsn_of(range, range.last).unwrap_or(range.run.first_lsn));
        oldest.is_none_or(|lsn| lsn < from) && newest.is_none_or(|lsn| to < lsn)
    };
    log.patch(patch, &fits_hole, &is_same);
}

#[cfg(test)]
#[path = "resolve_tests.rs"]
mod tests;
