//! The log of one group: the terms of all entries, the newest entries themselves, and the indexes through
//! which they are written, committed and applied.
//!
//! ```text
//!  start        tail begins          stored      handed          last
//!    |---- WAL only ----|---- in memory --|--- being written --|-- new --|
//! ```
//!
//! `applied <= committed`, `applied <= stored <= submitted <= last`, `synced <= stored`. Entries leave memory
//! only after they are stored and applied.

use std::collections::VecDeque;

use crate::config::GroupOptions;
use crate::ready::CommittedRange;
use crate::terms::TermRuns;
use crate::types::{Durability, Entry, Index, Payload, Position, Term};

/// A write or sync that the driver has not reported yet.
#[derive(Clone, Copy, Debug)]
struct PendingWrite {
    position: Position,
    durability: Durability,
}

/// The result of an append from a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    /// The log matches the leader's through the last entry of the append.
    Matched {
        /// First index that was removed, if any.
        truncated_from: Option<Index>,
        /// First index that was added, if any.
        added_from: Option<Index>,
    },
    /// The logs differ before the first entry. They may match at this position.
    Mismatch(Position),
    /// The leader has a different entry at this committed position.
    Diverged(Position),
}

#[derive(Clone, Debug)]
pub(crate) struct RaftLog<P> {
    terms: TermRuns,
    tail: VecDeque<Entry<P>>,
    tail_bytes: usize,
    committed: Index,
    applied: Index,
    /// The driver is reading committed entries from the WAL.
    reading_committed: bool,
    /// Handed to the driver to be written.
    submitted: Index,
    /// In the page cache or synced.
    stored: Index,
    synced: Index,
    /// Entries through this index must be synced.
    sync_required: Index,
    /// The driver is syncing entries through this index.
    sync_submitted: Index,
    pending_writes: VecDeque<PendingWrite>,
    /// Entries were removed from the log while the driver was writing them. The core hands out no further
    /// writes until it has reported all pending ones: a late report could otherwise be mistaken for one about
    /// a new entry with the same index and term.
    barrier: bool,
}

impl<P: Payload> RaftLog<P> {
    pub(crate) fn open(options: &GroupOptions<P>) -> Result<RaftLog<P>, &'static str> {
        let start = Position::new(options.start_index, options.start_term);
        let mut terms = TermRuns::new(start);
        let tail_first = options.tail.first().map_or(options.last_index.next(), |entry| entry.index);
        if tail_first <= start.index {
            return Err("the tail begins before the log");
        }
        recover_terms(&mut terms, &options.terms, tail_first)?;
        for entry in &options.tail {
            if entry.index != terms.last().index.next() || entry.prev_term != terms.last().term {
                return Err("the tail has a gap or a wrong previous term");
            }
            if entry.term < terms.last().term {
                return Err("the term decreases along the tail");
            }
            terms.extend(entry.index, entry.term);
        }
        let last = Position::new(options.last_index, options.last_term);
        if terms.last() != last {
            return Err("the last position does not match the terms and the tail");
        }
        if options.committed < start.index || options.committed > last.index {
            return Err("the commit index is outside the log");
        }
        let synced = if options.stored == Durability::Synced { last.index } else { start.index };
        Ok(RaftLog {
            terms,
            tail_bytes: options.tail.iter().map(Entry::len_bytes).sum(),
            tail: options.tail.iter().cloned().collect(),
            committed: options.committed,
            applied: options.committed,
            reading_committed: false,
            submitted: last.index,
            stored: last.index,
            synced,
            sync_required: Index::ZERO,
            sync_submitted: Index::ZERO,
            pending_writes: VecDeque::new(),
            barrier: false,
        })
    }

    pub(crate) const fn start(&self) -> Position {
        self.terms.start()
    }

    pub(crate) fn last(&self) -> Position {
        self.terms.last()
    }

    pub(crate) const fn committed(&self) -> Index {
        self.committed
    }

    pub(crate) const fn applied(&self) -> Index {
        self.applied
    }

    pub(crate) const fn stored(&self) -> Index {
        self.stored
    }

    pub(crate) const fn synced(&self) -> Index {
        self.synced
    }

    pub(crate) const fn durable(&self, durability: Durability) -> Index {
        match durability {
            Durability::PageCache => self.stored,
            Durability::Synced => self.synced,
        }
    }

    pub(crate) const fn tail_bytes(&self) -> usize {
        self.tail_bytes
    }

    /// First index in memory; the one after the last index if there is none.
    pub(crate) fn tail_first(&self) -> Index {
        // The oldest entry has this index too, but is rarely in the processor's cache.
        Index(self.last().index.next().get() - self.tail.len() as u64)
    }

    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        self.terms.term_at(index)
    }

    /// The highest position at or before `index` where a log with `term` at `index` may match this one.
    pub(crate) fn find_conflict_by_term(&self, index: Index, term: Term) -> Position {
        self.terms.find_conflict_by_term(index, term)
    }

    /// Whether a candidate's log that ends at `other` is at least as up-to-date as this one.
    pub(crate) fn candidate_is_up_to_date(&self, other: Position) -> bool {
        other.covers(self.last())
    }

    /// Adds an entry at the end.
    pub(crate) fn push(&mut self, entry: Entry<P>) {
        debug_assert_eq!(entry.index, self.last().index.next(), "entries have no gaps");
        self.terms.extend(entry.index, entry.term);
        self.tail_bytes += entry.len_bytes();
        self.tail.push_back(entry);
    }

    /// Appends the entries of a leader: skips known entries, replaces conflicting ones and adds new ones.
    pub(crate) fn try_append(&mut self, prev: Position, entries: &[Entry<P>]) -> AppendOutcome {
        if prev.index > self.committed && self.term_at(prev.index) != Some(prev.term) {
            return AppendOutcome::Mismatch(self.find_conflict_by_term(prev.index, prev.term));
        }
        if let Some(index) = self.first_committed_conflict(prev, entries) {
            return AppendOutcome::Diverged(Position::new(index, self.term_at(index).unwrap_or_default()));
        }
        let known = entries.partition_point(|entry| {
            entry.index <= self.committed || self.term_at(entry.index) == Some(entry.term)
        });
        let Some(first) = entries.get(known) else {
            return AppendOutcome::Matched { truncated_from: None, added_from: None };
        };
        let truncated_from = (first.index <= self.last().index).then_some(first.index);
        if let Some(index) = truncated_from {
            self.truncate_from(index);
        }
        for entry in &entries[known..] {
            self.push(entry.clone());
        }
        AppendOutcome::Matched { truncated_from, added_from: Some(first.index) }
    }

    /// The first committed index at which a leader's entry differs from this log.
    fn first_committed_conflict(&self, prev: Position, entries: &[Entry<P>]) -> Option<Index> {
        let offered = std::iter::once(prev).chain(entries.iter().map(Entry::position));
        let mut committed = offered.take_while(|position| position.index <= self.committed);
        committed.find(|position| self.is_committed_otherwise(*position)).map(|position| position.index)
    }

    /// Whether another entry is committed at this position. Before the start of the log only a later term shows
    /// that, because terms never decrease.
    pub(crate) fn is_committed_otherwise(&self, position: Position) -> bool {
        let differs = match self.term_at(position.index) {
            Some(term) => term != position.term,
            None => position.term > self.start().term,
        };
        differs && position.index <= self.committed
    }

    fn truncate_from(&mut self, index: Index) {
        assert!(index > self.committed, "committed entries are never replaced");
        self.cut(index);
        self.barrier |= !self.pending_writes.is_empty() && self.submitted >= index;
        self.clamp_indexes(index.prev());
    }

    fn cut(&mut self, index: Index) {
        while self.tail.back().is_some_and(|entry| entry.index >= index) {
            if let Some(entry) = self.tail.pop_back() {
                self.tail_bytes -= entry.len_bytes();
            }
        }
        self.terms.truncate_from(index);
    }

    fn clamp_indexes(&mut self, last: Index) {
        for mark in [
            &mut self.submitted,
            &mut self.stored,
            &mut self.synced,
            &mut self.sync_required,
            &mut self.sync_submitted,
        ] {
            *mark = (*mark).min(last);
        }
    }

    /// Requires everything through `index` to be synced.
    pub(crate) fn require_sync(&mut self, index: Index) {
        self.sync_required = self.sync_required.max(index.min(self.last().index));
    }

    /// Adds the next entries for the driver to write, and returns how durably.
    pub(crate) fn take_write(&mut self, entries: &mut Vec<Entry<P>>) -> Option<Durability> {
        let last = self.last();
        if self.barrier || self.submitted >= last.index {
            return None;
        }
        self.copy_slice(self.submitted.next(), last.index, usize::MAX, entries);
        let durability = if self.needs_sync() { Durability::Synced } else { Durability::PageCache };
        self.submit(last, durability);
        Some(durability)
    }

    /// The position through which the driver must sync entries that it has already written.
    pub(crate) fn next_sync(&mut self) -> Option<Position> {
        if self.barrier || !self.needs_sync() {
            return None;
        }
        let position = Position::new(self.submitted, self.term_at(self.submitted)?);
        self.submit(position, Durability::Synced);
        Some(position)
    }

    fn needs_sync(&self) -> bool {
        self.sync_required > self.synced.max(self.sync_submitted)
    }

    fn submit(&mut self, position: Position, durability: Durability) {
        self.submitted = position.index;
        if durability == Durability::Synced {
            self.sync_submitted = position.index;
        }
        self.pending_writes.push_back(PendingWrite { position, durability });
    }

    /// The driver has stored everything through `position`.
    pub(crate) fn mark_stored(&mut self, position: Position, durability: Durability) {
        let pending = self.pending_writes.iter().rposition(|write| write.position == position);
        if let Some(newest) = pending {
            let mut number = 0;
            self.pending_writes.retain(|write| {
                number += 1;
                number > newest + 1 || write.durability > durability
            });
        }
        let in_log = position.index <= self.submitted && self.term_at(position.index) == Some(position.term);
        if pending.is_some() || in_log {
            let done = position.index.min(self.submitted);
            self.stored = self.stored.max(done);
            if durability == Durability::Synced {
                self.synced = self.synced.max(done);
            }
        }
        self.barrier &= !self.pending_writes.is_empty();
    }

    /// Removes the entries whose write failed: those handed to the driver and not reported. Returns the first
    /// removed index.
    pub(crate) fn discard_unstored(&mut self) -> Option<Index> {
        self.pending_writes.clear();
        self.barrier = false;
        self.sync_submitted = self.synced;
        if self.stored >= self.last().index {
            return None;
        }
        let cut = self.stored.next();
        self.cut(cut);
        self.clamp_indexes(self.stored);
        self.committed = self.committed.min(self.stored);
        Some(cut)
    }

    /// Advances the commit index, at most to the end of the log.
    pub(crate) fn commit_to(&mut self, index: Index) {
        self.committed = self.committed.max(index.min(self.last().index));
    }

    /// Adds the committed and stored entries to apply, if they are in memory.
    pub(crate) fn take_committed(&mut self, entries: &mut Vec<Entry<P>>) {
        let through = self.committed.min(self.stored);
        if self.reading_committed || self.applied >= through || self.applied.next() < self.tail_first() {
            return;
        }
        self.copy_slice(self.applied.next(), through, usize::MAX, entries);
        self.applied = through;
    }

    /// Committed entries that the driver must read from the WAL before it can apply later ones.
    pub(crate) fn next_committed_to_read(&mut self) -> Option<CommittedRange> {
        let through = self.committed.min(self.stored).min(self.tail_first().prev());
        if self.reading_committed || self.applied >= through {
            return None;
        }
        self.reading_committed = true;
        Some(CommittedRange { from: self.applied.next(), through })
    }

    /// The driver has read and applied committed entries through `through`.
    pub(crate) fn committed_read(&mut self, through: Index) {
        self.reading_committed = false;
        self.applied = self.applied.max(through.min(self.committed).min(self.stored));
    }

    /// The entries `from..=through` that are in memory: at least one, and otherwise no more than `max_bytes`.
    pub(crate) fn slice(&self, from: Index, through: Index, max_bytes: usize) -> Vec<Entry<P>> {
        let mut entries = Vec::new();
        self.copy_slice(from, through, max_bytes, &mut entries);
        entries
    }

    fn copy_slice(&self, from: Index, through: Index, max_bytes: usize, entries: &mut Vec<Entry<P>>) {
        let Some(skip) = from.get().checked_sub(self.tail_first().get()) else { return };
        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        let wanted = self.tail.range(skip.min(self.tail.len())..);
        let mut bytes = 0;
        let count = wanted
            .clone()
            .take_while(|entry| {
                let first = bytes == 0;
                bytes += entry.len_bytes();
                entry.index <= through && (first || bytes <= max_bytes)
            })
            .count();
        // Most are single entries, and a growing list would take the memory of four.
        entries.reserve_exact(count);
        entries.extend(wanted.take(count).cloned());
    }

    /// Drops the oldest stored and applied entries from memory until `bytes` are free; returns the number of
    /// bytes freed.
    pub(crate) fn trim(&mut self, bytes: usize) -> usize {
        let droppable = self.stored.min(self.applied);
        let mut freed = 0;
        while freed < bytes && self.tail.front().is_some_and(|entry| entry.index <= droppable) {
            if let Some(entry) = self.tail.pop_front() {
                freed += entry.len_bytes();
            }
        }
        self.tail_bytes -= freed;
        freed
    }

    /// Moves the start of the log to `start`, which must be applied.
    pub(crate) fn move_start(&mut self, start: Position) -> bool {
        let moves = start.index > self.start().index
            && start.index <= self.applied
            && self.term_at(start.index) == Some(start.term);
        if moves {
            self.terms.move_start(start);
            while self.tail.front().is_some_and(|entry| entry.index <= start.index) {
                if let Some(entry) = self.tail.pop_front() {
                    self.tail_bytes -= entry.len_bytes();
                }
            }
        }
        moves
    }

    /// Replaces the log by an empty one that begins after `start`.
    pub(crate) fn restore(&mut self, start: Position) {
        *self = RaftLog {
            terms: TermRuns::new(start),
            tail: VecDeque::new(),
            tail_bytes: 0,
            committed: start.index,
            applied: start.index,
            reading_committed: false,
            submitted: start.index,
            stored: start.index,
            synced: start.index,
            sync_required: Index::ZERO,
            sync_submitted: Index::ZERO,
            pending_writes: VecDeque::new(),
            barrier: false,
        };
    }
}

fn recover_terms(
    terms: &mut TermRuns,
    runs: &[(Index, Term)],
    tail_first: Index,
) -> Result<(), &'static str> {
    let mut runs = runs.iter().copied().filter(|run| run.0 < tail_first).peekable();
    if terms.start().index.next() < tail_first
        && runs.peek().is_none_or(|run| run.0 > terms.start().index.next())
    {
        return Err("the terms of the first entries are missing");
    }
    while let Some((first, term)) = runs.next() {
        let through = runs.peek().map_or(tail_first, |next| next.0).prev();
        if through <= terms.last().index {
            continue;
        }
        if term < terms.last().term || first > terms.last().index.next() {
            return Err("the term decreases along the log");
        }
        terms.extend(through, term);
    }
    Ok(())
}

#[cfg(test)]
#[path = "log_tests.rs"]
mod tests;
