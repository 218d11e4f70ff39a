//! Reads a group's entries from the WAL, and converts to the WAL's types.

use helix_platform::entry::{self, Command, ToWal};
use helix_raft::{Durability, Entry, GroupId, Index, Snapshot};
use helix_wal::disk::{is_out_of_files, is_unreadable};
use helix_wal::{ReadError, ReadLimit, Record, RecordKind, Wal};
use thiserror::Error;

use crate::partition::compaction::clean_section::CleanedSegmentId;

/// The most entries read from the WAL at a time. Each takes memory in addition to its payload.
pub(crate) const MAX_RECORDS_PER_READ: usize = 4096;

/// The WAL record of a snapshot.
pub(crate) fn snapshot_record(group: GroupId, snapshot: &Snapshot<Command>) -> Record {
    Record {
        group: group.to_wal(),
        kind: RecordKind::Snapshot,
        index: snapshot.index.to_wal(),
        term: snapshot.term.to_wal(),
        prev_term: snapshot.term.to_wal(),
        base_offset: snapshot.payload.base_offset,
        offset_count: 0,
        max_timestamp_ms: entry::NO_TIMESTAMP,
        payload: snapshot.payload.payload.clone(),
    }
}

/// The WAL record that deletes a group for good.
pub fn delete_record(group: helix_wal::GroupId) -> Record {
    Record {
        group,
        kind: RecordKind::Delete,
        index: helix_wal::LogIndex(0),
        term: helix_wal::Term(0),
        prev_term: helix_wal::Term(0),
        base_offset: helix_wal::Offset(0),
        offset_count: 0,
        max_timestamp_ms: entry::NO_TIMESTAMP,
        payload: helix_wal::Payload::empty(),
    }
}

/// Deletes cleaned segments that no snapshot names, durable or not.
pub fn delete_cleaned_segments(wal: &Wal, segments: impl IntoIterator<Item = CleanedSegmentId>) {
    wal.delete_eventually(segments.into_iter().map(CleanedSegmentId::group).map(delete_record).collect());
}

/// Why entries cannot be read from the WAL.
#[derive(Debug, Error)]
pub enum Unreadable {
    /// This entry is damaged. Another replica may have it.
    #[error("entry {0} is damaged")]
    Damaged(Index),
    /// Too many files are open, or the disk fails to read. That may pass, so the entry is never given up.
    #[error("entry {0} cannot be read at the moment: too many files are open, or the disk fails")]
    NotNow(Index),
    /// Any other reason.
    #[error("{0}")]
    Other(String),
}

impl Unreadable {
    /// Translates an error of the WAL from reading entry `requested`.
    pub(crate) fn from_read(error: &ReadError, requested: Index) -> Self {
        match error {
            ReadError::Damaged { index, .. } => Self::Damaged(Index(index.0)),
            ReadError::Io(error) if is_out_of_files(error) || is_unreadable(error) => Self::NotNow(requested),
            error => Self::Other(format!("entries cannot be read: {error}")),
        }
    }
}

/// Reads entries `from ..= through`: at least one, and no more than the limit allows.
pub(crate) fn read_entries(
    wal: &Wal,
    group: GroupId,
    from: Index,
    through: Index,
    limit: ReadLimit,
) -> Result<Vec<Entry<Command>>, Unreadable> {
    let stored = wal
        .read_some(group.to_wal(), from.to_wal(), limit)
        .map_err(|error| Unreadable::from_read(&error, from))?;
    let entries: Result<Vec<_>, _> = stored
        .iter()
        .take_while(|stored| stored.record.index.0 <= through.0)
        .map(|stored| entry::from_record(&stored.record))
        .collect();
    match entries {
        Ok(entries) if !entries.is_empty() => Ok(entries),
        Ok(_) => Err(Unreadable::Other(format!("entry {from} is missing in the WAL"))),
        Err(error) => Err(Unreadable::Other(error.to_string())),
    }
}

pub(crate) fn to_wal(durability: Durability) -> helix_wal::Durability {
    match durability {
        Durability::PageCache => helix_wal::Durability::PageCache,
        Durability::Synced => helix_wal::Durability::Synced,
    }
}
