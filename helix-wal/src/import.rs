//! Adds a whole group to the log at once, in a segment of its own, without the writer.
//!
//! The segment is one of copies, so it appears complete or not at all. Its entries get rising LSNs that are
//! synced already: a footer states that everything up to its highest LSN is durable.

use std::sync::Arc;

use crate::copies::CopyWriter;
use crate::entry_index::{GroupLog, LogStart};
use crate::error::ImportError;
use crate::format::frame::FrameHeader;
use crate::housekeeper::make_room;
use crate::payload::Payload;
use crate::range::Range;
use crate::record::{Bounds, Record, RecordKind, StoredRecord};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, Offset, Term};

/// The most entries of an imported group.
const MAX_ENTRIES: u64 = 4096;
/// An import is never further ahead of the disk than this, so that the syncs of the log stay short.
const UNSYNCED_BYTES: u64 = 4 << 20;

/// An entry of an imported group. Its offsets must lie above those of the entry before it; gaps are allowed.
#[derive(Clone, Debug)]
pub struct ImportedEntry {
    /// As in [`RecordKind::Entry`].
    pub tag: u8,
    /// First offset covered.
    pub base_offset: Offset,
    /// How many offsets are covered.
    pub offset_count: u32,
    /// The largest timestamp of the records covered.
    pub max_timestamp_ms: i64,
    /// The content.
    pub payload: Payload,
}

/// A group that is being imported. Dropping it removes what was written.
pub struct Import {
    shared: Arc<WalShared>,
    group: GroupId,
    /// `None` once the group is in the log.
    copy: Option<CopyWriter>,
    max_entries: u64,
    /// The entry with index 1 gets the LSN after this one.
    base_lsn: Lsn,
    last: LogIndex,
    unsynced_bytes: u64,
}

impl Import {
    /// The log must have been synced.
    pub(crate) fn begin(shared: &Arc<WalShared>, group: GroupId, bytes: u64) -> Result<Self, ImportError> {
        ensure_room(shared, bytes)?;
        let is_used = {
            let index = shared.index.read();
            index.groups.contains_key(&group) || index.deleted.contains_key(&group)
        };
        if is_used {
            return Err(ImportError::Refused("the group exists or has existed"));
        }
        let synced = shared.synced_lsn().0;
        let max_entries = synced.min(MAX_ENTRIES);
        Ok(Self {
            shared: Arc::clone(shared),
            group,
            copy: Some(CopyWriter::begin(shared)?.ok_or(ImportError::DiskFull)?),
            max_entries,
            base_lsn: Lsn(synced - max_entries),
            last: LogIndex(0),
            unsynced_bytes: 0,
        })
    }

    /// Whether no further entry fits. A young log has few LSNs to give.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.last.0 >= self.max_entries
    }

    /// Adds the next entry. Indexes begin at 1, and all terms are 1. Blocks on the disk.
    pub fn add(&mut self, entry: ImportedEntry) -> Result<(), ImportError> {
        let is_full = self.is_full();
        let copy =
            self.copy.as_mut().filter(|_| !is_full).ok_or(ImportError::Refused("the group is full"))?;
        let ImportedEntry { tag, base_offset, offset_count, max_timestamp_ms, payload } = entry;
        let record = Record {
            group: self.group,
            kind: RecordKind::Entry { tag },
            index: self.last.next(),
            term: Term(1),
            prev_term: Term(self.last.0.min(1)),
            base_offset,
            offset_count,
            max_timestamp_ms,
            payload,
        };
        self.last = record.index;
        let lsn = Lsn(self.base_lsn.0 + self.last.0);
        let header = FrameHeader::of(&record, lsn, Lsn(0), Lsn(0));
        copy.add(&header, &StoredRecord { record, lsn })?;
        self.unsynced_bytes += header.frame_bytes();
        if self.unsynced_bytes >= UNSYNCED_BYTES {
            self.unsynced_bytes = 0;
            copy.wait_for_disk()?;
        }
        Ok(())
    }

    /// Makes the group durable and readable. It takes no more entries, only a [`RecordKind::Delete`]. Blocks on
    /// the disk.
    pub fn finish(mut self) -> Result<Bounds, ImportError> {
        let shared = Arc::clone(&self.shared);
        ensure_open(&shared)?;
        let copy = self.copy.as_mut().filter(|copy| !copy.is_empty());
        let copied = copy.ok_or(ImportError::Refused("the group has no entries"))?.finish(&shared, false)?;
        self.copy = None;
        let mut index = shared.index.write();
        let (segment, directory) = copied.enter(&mut index);
        let run = directory.runs[0];
        let log = GroupLog {
            ranges: [Range::new(segment, run)].into(),
            last_index: run.last(),
            last_term: run.last_term,
            next_offset: run.next_offset,
            ..GroupLog::new(LogStart { offset: run.base_offset, ..LogStart::default() })
        };
        let bounds = log.bounds();
        index.groups.insert(self.group, log);
        drop(index);
        crate::cache::page_release::release_copy(&shared, segment);
        shared.space.refresh(&*shared.disk);
        Ok(bounds)
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        if let Some(copy) = self.copy.take().filter(|_| !self.shared.is_closed())
            && let Err(error) = copy.abandon(&self.shared)
        {
            tracing::debug!(%error, "could not remove an incomplete import; the next start removes it");
        }
    }
}

/// After a close, another process may own the files.
fn ensure_open(shared: &WalShared) -> Result<(), ImportError> {
    if shared.is_closed() { Err(shared.stop_reason().into()) } else { Ok(()) }
}

/// Spare files count as free space, but only the writer can use them. So they go if space is short.
pub(crate) fn ensure_room(shared: &WalShared, bytes: u64) -> Result<(), ImportError> {
    ensure_open(shared)?;
    make_room(shared, bytes)?;
    Ok(())
}
