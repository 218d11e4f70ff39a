//! Checks whether a record fits the end of its group's log. Unlike the index, this includes records not yet
//! written.

use crate::entry_index::EntryIndex;
use crate::format::frame::MAX_PAYLOAD_BYTES;
use crate::record::{Record, RecordKind};
use crate::types::{GroupId, LogIndex, Term, are_quantities};

/// The end of a group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogTail {
    pub(crate) start_index: LogIndex,
    pub(crate) start_term: Term,
    pub(crate) last_index: LogIndex,
    pub(crate) last_term: Term,
    pub(crate) state: TailState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TailState {
    Normal,
    /// An append failed because the disk was full, so later records do not fit either.
    Refused,
    Deleted,
}

impl Default for LogTail {
    fn default() -> Self {
        Self {
            start_index: LogIndex(0),
            start_term: Term(0),
            last_index: LogIndex(0),
            last_term: Term(0),
            state: TailState::Normal,
        }
    }
}

impl LogTail {
    pub(crate) fn deleted() -> Self {
        Self { state: TailState::Deleted, ..Self::default() }
    }

    pub(crate) fn of(index: &EntryIndex, group: GroupId) -> Self {
        let Some(log) = index.groups.get(&group) else { return Self::default() };
        Self {
            start_index: log.start.index,
            start_term: log.start.term,
            last_index: log.last_index,
            last_term: log.last_term,
            state: TailState::Normal,
        }
    }

    /// Nothing of the group has been written.
    fn is_nothing(&self) -> bool {
        self.state == TailState::Refused && self.start_index.0 == 0 && self.last_index.0 == 0
    }

    /// The term of the entry at `index`, if this tail holds it.
    fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.last_index {
            Some(self.last_term)
        } else if index == self.start_index {
            Some(self.start_term)
        } else {
            None
        }
    }
}

/// The tail after `record`, or why the record does not fit. For a snapshot, `contained` tells whether the log
/// has the entry that it refers to.
pub(crate) fn after(
    known: Option<&LogTail>,
    record: &Record,
    contained: bool,
) -> Result<LogTail, &'static str> {
    let tail = known.copied().unwrap_or_default();
    if record.payload.len() > MAX_PAYLOAD_BYTES {
        return Err("the payload is larger than 1 GiB");
    }
    if !are_quantities(&[record.index.0, record.term.0, record.prev_term.0, record.base_offset.0]) {
        return Err("its index, a term or its offset is too high");
    }
    if tail.state == TailState::Deleted {
        return Err("the group was deleted, and group ids are never reused");
    }
    match record.kind {
        RecordKind::Entry { .. } => after_entry(known, &tail, record),
        // A snapshot at index 0 clears the log. At any other index before the start it is a mistake that
        // would cost all entries.
        RecordKind::Snapshot if (1..tail.start_index.0).contains(&record.index.0) => {
            Err("the log begins after that index")
        }
        RecordKind::Snapshot => {
            let started = LogTail {
                start_index: record.index,
                start_term: record.term,
                state: TailState::Normal,
                ..tail
            };
            let rest_is_kept = contained && record.index < tail.last_index;
            Ok(if rest_is_kept { started } else { started.ending_at_start() })
        }
        RecordKind::Checkpoint => {
            let within = (tail.start_index..=tail.last_index).contains(&record.index);
            if known.is_some() && within {
                Ok(tail)
            } else {
                Err("the index of a checkpoint must be within the log")
            }
        }
        RecordKind::Delete => Ok(LogTail::deleted()),
    }
}

fn after_entry(known: Option<&LogTail>, tail: &LogTail, record: &Record) -> Result<LogTail, &'static str> {
    if record.index <= tail.start_index {
        return Err("the log begins after that index");
    }
    if record.index > tail.last_index.next() {
        return Err("entries between the last one and this one are missing");
    }
    // Without a snapshot, a group begins with its first entry.
    let from_nothing = known.is_none_or(LogTail::is_nothing);
    let term_before = tail.term_at(record.index.previous());
    if !from_nothing && term_before.is_some_and(|term| term != record.prev_term) {
        return Err("its previous term differs from the term of the entry before it");
    }
    Ok(LogTail {
        start_index: tail.start_index,
        start_term: if from_nothing { record.prev_term } else { tail.start_term },
        last_index: record.index,
        last_term: record.term,
        state: TailState::Normal,
    })
}

impl LogTail {
    /// The same tail without any entries.
    pub(crate) fn ending_at_start(self) -> Self {
        Self { last_index: self.start_index, last_term: self.start_term, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::payload::Payload;
    use crate::types::{Offset, QUANTITY_END};

    const TAIL: LogTail = LogTail {
        start_index: LogIndex(10),
        start_term: Term(2),
        last_index: LogIndex(20),
        last_term: Term(4),
        state: TailState::Normal,
    };

    fn record(kind: RecordKind, index: u64, term: u64, prev_term: u64) -> Record {
        Record {
            group: GroupId(1),
            kind,
            index: LogIndex(index),
            term: Term(term),
            prev_term: Term(prev_term),
            base_offset: Offset(0),
            offset_count: 0,
            max_timestamp_ms: 0,
            payload: Payload::empty(),
        }
    }

    fn entry(index: u64, term: u64, prev_term: u64) -> Record {
        record(RecordKind::Entry { tag: 0 }, index, term, prev_term)
    }

    #[test]
    fn an_entry_follows_the_last_one_or_replaces_one() {
        let next = after(Some(&TAIL), &entry(21, 5, 4), false).unwrap();
        assert_eq!((next.last_index, next.last_term), (LogIndex(21), Term(5)));
        let replaced = after(Some(&TAIL), &entry(15, 5, 3), false).unwrap();
        assert_eq!(replaced.last_index, LogIndex(15));
        for misfit in [entry(22, 5, 4), entry(21, 5, 3), entry(10, 5, 2), entry(11, 5, 3)] {
            assert!(after(Some(&TAIL), &misfit, false).is_err());
        }
    }

    #[test]
    fn a_group_may_begin_with_index_one_and_any_previous_term() {
        let tail = after(None, &entry(1, 7, 6), false).unwrap();
        assert_eq!((tail.start_term, tail.last_index), (Term(6), LogIndex(1)));
        assert!(after(None, &entry(2, 7, 6), false).is_err());
        let refused = LogTail { state: TailState::Refused, ..LogTail::default() };
        assert_eq!(after(Some(&refused), &entry(1, 7, 6), false), Ok(tail));
    }

    #[test]
    fn a_snapshot_keeps_later_entries_if_its_own_is_in_the_log() {
        let snapshot = record(RecordKind::Snapshot, 15, 3, 0);
        let kept = after(Some(&TAIL), &snapshot, true).unwrap();
        assert_eq!((kept.start_index, kept.last_index), (LogIndex(15), LogIndex(20)));
        let reset = after(Some(&TAIL), &snapshot, false).unwrap();
        assert_eq!((reset.last_index, reset.last_term), (LogIndex(15), Term(3)));
        let ahead = after(Some(&TAIL), &record(RecordKind::Snapshot, 30, 9, 0), false).unwrap();
        assert_eq!((ahead.start_index, ahead.last_index), (LogIndex(30), LogIndex(30)));
        for earlier in [1, 9] {
            assert!(after(Some(&TAIL), &record(RecordKind::Snapshot, earlier, 1, 0), false).is_err());
        }
        let given_up = after(Some(&TAIL), &record(RecordKind::Snapshot, 0, 0, 0), false).unwrap();
        assert_eq!((given_up.start_index, given_up.last_index), (LogIndex(0), LogIndex(0)));
    }

    #[test]
    fn checkpoints_lie_within_the_log_and_nothing_follows_a_delete() {
        let checkpoint = |index| record(RecordKind::Checkpoint, index, 0, 0);
        assert_eq!(after(Some(&TAIL), &checkpoint(20), false), Ok(TAIL));
        assert!(after(Some(&TAIL), &checkpoint(21), false).is_err());
        assert!(after(None, &checkpoint(0), false).is_err());
        let deleted = after(Some(&TAIL), &record(RecordKind::Delete, 0, 0, 0), false).unwrap();
        assert!(after(Some(&deleted), &entry(1, 1, 0), false).is_err());
    }

    #[test]
    fn impossible_numbers_are_rejected() {
        let highest = record(RecordKind::Snapshot, QUANTITY_END - 1, QUANTITY_END - 1, QUANTITY_END - 1);
        let highest = Record { base_offset: Offset(QUANTITY_END - 1), ..highest };
        assert!(after(None, &highest, false).is_ok());
        for beyond in [
            Record { index: LogIndex(QUANTITY_END), ..highest.clone() },
            Record { term: Term(QUANTITY_END), ..highest.clone() },
            Record { prev_term: Term(QUANTITY_END), ..highest.clone() },
            Record { base_offset: Offset(QUANTITY_END), ..highest.clone() },
        ] {
            assert!(after(None, &beyond, false).is_err());
        }
    }

    #[test]
    fn payloads_are_limited_to_one_gib() {
        // The pages are never touched, so this takes no memory.
        let of = |len| Payload::from_parts_verified(vec![vec![0; len].into()], 0);
        let largest = Record { payload: of(MAX_PAYLOAD_BYTES), ..entry(1, 1, 0) };
        assert!(after(None, &largest, false).is_ok());
        assert!(after(None, &Record { payload: of(MAX_PAYLOAD_BYTES + 1), ..largest }, false).is_err());
    }

    #[test]
    fn a_snapshot_at_the_last_entry_leaves_none() {
        let started = after(Some(&TAIL), &record(RecordKind::Snapshot, 20, 4, 0), true).unwrap();
        assert_eq!(
            (started.start_index, started.last_index, started.last_term),
            (LogIndex(20), LogIndex(20), Term(4))
        );
        assert_eq!(started.state, TailState::Normal);
    }

    #[test]
    fn a_group_with_records_does_not_begin_again_after_a_refusal() {
        let refused = LogTail { state: TailState::Refused, ..TAIL };
        assert!(after(Some(&refused), &entry(21, 5, 9), false).is_err());
        let started = LogTail {
            start_index: LogIndex(3),
            last_index: LogIndex(3),
            state: TailState::Refused,
            ..LogTail::default()
        };
        assert!(after(Some(&started), &entry(4, 5, 9), false).is_err());
        assert_eq!(after(Some(&refused), &entry(21, 5, 4), false).unwrap().start_term, Term(2));
    }
}
