//! Records as they are appended and read.

use crate::payload::Payload;
use crate::types::{GroupId, LogIndex, Lsn, Offset, Term};

/// The effect of a record on its group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordKind {
    /// One entry of the log. Supersedes all earlier records of its group with an index at or above its own.
    Entry {
        /// Opaque to the log: stored and returned.
        tag: u8,
    },
    /// State as of this record's index, from which the log continues. `term` is the term at that index and
    /// `base_offset` the next offset. Supersedes all records of its group up to that index, and all
    /// others too if the log does not contain (index, term). At index 0 it clears the log.
    Snapshot,
    /// State of the user as of this record's index. Supersedes only earlier checkpoints of the group. An
    /// entry at or below its index supersedes it, like all earlier records.
    Checkpoint,
    /// Deletes the group for good.
    Delete,
}

/// One record, as appended.
///
/// The log relies on Raft's log matching property: two entries of a group with the same index and term are
/// the same entry and have the same entries before them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The group it belongs to.
    pub group: GroupId,
    /// Its effect.
    pub kind: RecordKind,
    /// Its position in the group's log. An entry must follow the last one or replace an existing one.
    pub index: LogIndex,
    /// The term of the entry at `index`.
    pub term: Term,
    /// The term of the previous entry. Recovery ends a group's log where this does not match.
    pub prev_term: Term,
    /// First offset covered; for a [`RecordKind::Snapshot`] the next offset to be assigned.
    pub base_offset: Offset,
    /// How many offsets are covered; zero for entries that consumers do not see.
    pub offset_count: u32,
    /// The largest timestamp of the records covered. Below -1 if none has a timestamp, see
    /// [`without_timestamps`].
    pub max_timestamp_ms: i64,
    /// The content.
    pub payload: Payload,
}

/// Value of `max_timestamp_ms` for an entry whose records have no timestamps. It encodes the time of the
/// append, in milliseconds since 1970, so that retention knows the entry's age. Timestamp lookups never match
/// it.
#[must_use]
pub fn without_timestamps(appended_ms: i64) -> i64 {
    -2 - appended_ms.max(0)
}

/// The time that retention uses: the largest timestamp or, without timestamps, the time of the append.
pub(crate) fn written_ms(max_timestamp_ms: i64) -> i64 {
    if max_timestamp_ms < -1 { -2 - max_timestamp_ms } else { max_timestamp_ms }
}

impl Record {
    /// The largest timestamp or, without timestamps, the time of the append; see [`without_timestamps`].
    #[must_use]
    pub fn written_ms(&self) -> i64 {
        written_ms(self.max_timestamp_ms)
    }

    /// The offset after the last one covered.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(u64::from(self.offset_count)))
    }
}

/// A record as returned by reads and recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The record.
    pub record: Record,
    /// Order in which it was first written, among the records of all groups.
    pub lsn: Lsn,
}

/// How durable a record must be before its completion runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Durability {
    /// Written to the page cache: survives a crash of the process.
    PageCache,
    /// Synced to the device: survives a crash of the machine.
    Synced,
}

/// The extent of a group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The log begins after this index.
    pub start_index: LogIndex,
    /// The term at `start_index`.
    pub start_term: Term,
    /// The offset at which the log begins.
    pub start_offset: Offset,
    /// The last entry, or `start_index` if there is none.
    pub last_index: LogIndex,
    /// The term at `last_index`.
    pub last_term: Term,
    /// The offset after the last one.
    pub next_offset: Offset,
    /// Bytes of the live entries. An estimate where a sealed segment is only partly live.
    pub bytes: u64,
}
