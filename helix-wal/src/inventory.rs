//! Lists, outside the log's directory, which segments it has and how far it is synced. Without that, a log
//! that has lost files looks like one that never had them.
//!
//! The list never claims too much: a segment enters it once it is durable, and leaves it before its file
//! does.

use std::collections::BTreeSet;
use std::io;

use parking_lot::{Mutex, RwLock};

use crate::disk::{Disk, NoteFile};
use crate::entry_index::{EntryIndex, SegmentContents, SegmentEntry};
use crate::format::segment::FileName;
use crate::types::{Lsn, SegmentId};

/// What a log lacks of its inventory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    /// The files with these names.
    #[error("{} segment file(s) are missing, such as {}", .0.len(), .0.last().map_or("", String::as_str))]
    Files(Vec<String>),
    /// The end of the file with this name.
    #[error("the segment file {0} ends before records that were synced")]
    End(String),
}

/// Its numbers are the segment and LSN of the last sync, and then all segments, each with its least size.
pub(crate) struct Inventory {
    file: NoteFile,
    /// Locked while the file is written, so that no older list overwrites a newer one.
    written: Mutex<()>,
    synced: Mutex<(SegmentId, Lsn)>,
}

impl Inventory {
    pub(crate) fn new(file: NoteFile) -> Self {
        Self { file, written: Mutex::default(), synced: Mutex::default() }
    }

    /// Notes a sync. A new segment is listed before anyone learns that its records are durable.
    pub(crate) fn on_sync(&self, index: &RwLock<EntryIndex>, segment: SegmentId, lsn: Lsn) -> io::Result<()> {
        let (before, _) = std::mem::replace(&mut *self.synced.lock(), (segment, lsn));
        if before == segment { Ok(()) } else { self.write(index) }
    }

    pub(crate) fn store(&self, index: &RwLock<EntryIndex>) -> io::Result<()> {
        self.write(index)?;
        self.file.sync()
    }

    fn write(&self, index: &RwLock<EntryIndex>) -> io::Result<()> {
        let _writing = self.written.lock();
        let (newest, lsn) = *self.synced.lock();
        // Recovery removes segments without records.
        let is_kept = |(id, entry): &(&SegmentId, &SegmentEntry)| {
            entry.dense().is_none_or(|unsealed| **id <= newest && !unsealed.groups.is_empty())
        };
        let mut numbers = vec![newest.0, lsn.0];
        numbers.extend(
            index.read().segments.iter().filter(is_kept).flat_map(|(id, entry)| [id.0, least_bytes(entry)]),
        );
        self.file.write(&numbers)
    }
}

/// A footer can be written again.
fn least_bytes(entry: &SegmentEntry) -> u64 {
    match &entry.contents {
        SegmentContents::Sealed(sealed) => sealed.extent.data_end,
        _ => 0,
    }
}

/// `last_lsn` reads a segment.
pub(crate) fn compare(
    disk: &dyn Disk,
    inventory: &[u64],
    last_lsn: impl FnOnce(FileName) -> io::Result<Lsn>,
) -> io::Result<Option<Loss>> {
    let [newest, lsn, segments @ ..] = inventory else { return Ok(None) };
    let (names, name) = (BTreeSet::from_iter(disk.list()?), |id: &u64| FileName::Segment(SegmentId(*id)));
    let segments = segments.as_chunks::<2>().0;
    let missing: Vec<String> =
        segments.iter().map(|[id, _]| name(id).to_string()).filter(|it| !names.contains(it)).collect();
    if !missing.is_empty() {
        return Ok(Some(Loss::Files(missing)));
    }
    for [id, least_bytes] in segments {
        let name = name(id).to_string();
        if disk.open(&name)?.len_bytes()? < *least_bytes {
            return Ok(Some(Loss::End(name)));
        }
    }
    let is_short = segments.iter().any(|[id, _]| id == newest) && last_lsn(name(newest))? < Lsn(*lsn);
    Ok(is_short.then(|| Loss::End(name(newest).to_string())))
}
