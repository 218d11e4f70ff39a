//! Reads what Raft must know of a recovered log: its bounds, terms, members and newest entries.

use std::collections::VecDeque;

use helix_platform::entry::{Command, OffsetTrack, ToRaft, ToWal};
use helix_platform::env::relay;
use helix_raft::{
    Body, Entry, GroupId, GroupOptions, Index, Membership, ReplicaId, Term, planted, term_runs,
};
use helix_wal::{Bounds, ReadLimit, Wal};

use crate::shard::log::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries};

/// The size of the newest entries of a recovered group that are kept in memory.
const RECOVERED_TAIL_BYTES: usize = 1 << 20;
/// Bytes read from the WAL at a time while scanning the entries after a checkpoint.
const SCAN_BYTES: u64 = 4 << 20;

/// The entries after a checkpoint.
#[derive(Default)]
struct AfterCheckpoint {
    /// The first damaged entry. Entries after it were not scanned.
    damaged: Option<Index>,
    /// The newest entries, to be kept in memory.
    tail: VecDeque<Entry<Command>>,
    tail_bytes: usize,
    /// The configurations among the entries, each with its index.
    memberships: Vec<(Index, Membership)>,
}

impl AfterCheckpoint {
    fn push(&mut self, entry: Entry<Command>) {
        if let Body::Membership(membership) = &entry.body {
            self.memberships.push((entry.index, membership.clone()));
        }
        self.tail_bytes += entry.len_bytes();
        self.tail.push_back(entry);
        while self.tail_bytes > RECOVERED_TAIL_BYTES
            && let Some(oldest) = self.tail.pop_front()
        {
            self.tail_bytes -= oldest.len_bytes();
        }
    }
}

/// The log of one replica in its WAL.
pub(super) struct LogScan<'a> {
    pub(super) wal: &'a Wal,
    pub(super) group: GroupId,
    pub(super) me: ReplicaId,
}

impl LogScan<'_> {
    /// Sets the options that describe a group's log in the WAL. Returns the first damaged entry after the
    /// checkpoint, if there is one. The log then ends before it: entries after it cannot be applied, and the
    /// leader sends them again.
    pub(super) fn load(
        &self,
        options: &mut GroupOptions<Command>,
        bounds: Bounds,
        applied: Index,
        track: &mut OffsetTrack,
    ) -> Result<Option<Index>, Unreadable> {
        options.start_index = bounds.start_index.to_raft();
        options.start_term = bounds.start_term.to_raft();
        options.last_index = bounds.last_index.to_raft();
        options.last_term = bounds.last_term.to_raft();
        options.committed =
            if planted("applied-twice") { Index(applied.0.saturating_sub(1)) } else { applied };
        let after = self.scan(applied, options.last_index, track)?;
        options.memberships = after.memberships;
        options.tail = after.tail.into();
        let sole = newest_membership(options).is_sole_voter(self.me);
        if let Some(damaged) = after.damaged {
            options.last_index = damaged.prev();
            options.last_term = match options.tail.last() {
                Some(last) => last.term,
                None => self.term_at(options.last_index)?,
            };
        }
        let last_on_disk = options.tail.first().map_or(options.last_index, |first| first.index.prev());
        options.terms = self.terms(options.start_index.next(), last_on_disk, sole)?;
        Ok(after.damaged)
    }

    /// Scans the entries after the checkpoint, up to the first damaged one.
    fn scan(
        &self,
        applied: Index,
        last: Index,
        track: &mut OffsetTrack,
    ) -> Result<AfterCheckpoint, Unreadable> {
        relay::release();
        let mut after = AfterCheckpoint::default();
        let mut from = applied.next();
        while from <= last {
            let limit = ReadLimit { max_bytes: SCAN_BYTES, max_records: MAX_RECORDS_PER_READ };
            let entries = match read_entries(self.wal, self.group, from, last, limit) {
                Ok(entries) => entries,
                Err(Unreadable::Damaged(index)) => {
                    after.damaged = Some(index);
                    break;
                }
                Err(other) => return Err(other),
            };
            for entry in entries {
                track.append(&entry).map_err(|error| Unreadable::Other(error.to_string()))?;
                from = entry.index.next();
                after.push(entry);
            }
        }
        Ok(after)
    }

    fn term_at(&self, index: Index) -> Result<Term, Unreadable> {
        let found = self.wal.term_at(self.group.to_wal(), index.to_wal());
        match found.map_err(|error| Unreadable::from_read(&error, index))? {
            Some(term) => Ok(Term(term.0)),
            None => Err(Unreadable::Other(format!("entry {index} is missing in the WAL"))),
        }
    }

    /// The terms of the entries that are not in memory. If damage hides the term of an entry, a `sole` voter,
    /// which has no other replica to compare with, uses the term of the next entry.
    fn terms(&self, first: Index, last: Index, sole: bool) -> Result<Vec<(Index, Term)>, Unreadable> {
        if first > last {
            return Ok(Vec::new());
        }
        let term_at = |index: Index| {
            let mut term = self.term_at(index);
            let mut next = index.next();
            while sole && next <= last && matches!(term, Err(Unreadable::Damaged(_))) {
                term = self.term_at(next);
                next = next.next();
            }
            term
        };
        // Terms never decrease along a log, so equal terms at both ends mean a single run.
        let (lowest, highest) = (term_at(first)?, term_at(last)?);
        if lowest == highest {
            return Ok(vec![(first, lowest)]);
        }
        term_runs(first, last, term_at)
    }
}

pub(super) fn newest_membership(options: &GroupOptions<Command>) -> &Membership {
    options.memberships.last().map_or(&options.membership, |(_, members)| members)
}
