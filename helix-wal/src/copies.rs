//! Segments of copied records: live records of rewritten segments, and repairs of damaged ones.
//!
//! The file has a temporary name until all of it is durable.

use std::io;
use std::sync::Arc;

use crate::disk::is_out_of_space;
use crate::entry_index::{EntryIndex, SealedContents, SegmentContents, SegmentEntry};
use crate::error::ReclaimError;
use crate::format::footer::{Directory, Footer};
use crate::format::frame::FrameHeader;
use crate::format::segment::{FileName, SEGMENT_HEADER_BYTES, Segment, SegmentHeader};
use crate::format::segment_index::SegmentIndex;
use crate::planted::planted;
use crate::record::StoredRecord;
use crate::shared::WalShared;
use crate::types::{Lsn, SegmentId};

/// Approximate size of a write.
const PIECE_BYTES: usize = 1 << 20;

/// A complete, durable segment of copies.
pub(crate) struct CopiedSegment {
    segment: Arc<Segment>,
    repair: bool,
    directory: Directory,
    file_bytes: u64,
}

impl CopiedSegment {
    /// Adds the segment to the index. The caller then points groups to it.
    pub(crate) fn enter(self, index: &mut EntryIndex) -> (SegmentId, Directory) {
        let Self { segment, repair, directory, file_bytes } = self;
        let id = segment.id;
        let contents = SegmentContents::Sealed(SealedContents::of(&directory, repair));
        index.segments.insert(id, SegmentEntry { segment, contents, file_bytes });
        (id, directory)
    }
}

/// Writes a segment of copies.
pub(crate) struct CopyWriter {
    segment: Arc<Segment>,
    index: SegmentIndex,
    position: u64,
    buffer: Vec<u8>,
    buffer_position: u64,
    /// Everything before this position is on disk.
    synced_position: u64,
}

impl CopyWriter {
    /// Returns `None` if there is no space.
    pub(crate) fn begin(shared: &WalShared) -> Result<Option<Self>, ReclaimError> {
        match Self::create(shared) {
            Err(error) if found_no_space(&error) => Ok(None),
            other => other.map(Some),
        }
    }

    pub(crate) fn create(shared: &WalShared) -> Result<Self, ReclaimError> {
        let id = shared.allocate_segment_id();
        let file = shared.disk.create(&FileName::Temporary(id).to_string(), 0).map_err(failed(id))?;
        Ok(Self {
            segment: Segment::new(id, file),
            index: SegmentIndex::default(),
            position: SEGMENT_HEADER_BYTES,
            buffer: vec![0; SEGMENT_HEADER_BYTES as usize],
            buffer_position: 0,
            synced_position: 0,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.position == SEGMENT_HEADER_BYTES
    }

    /// Adds a record with the LSN in its header.
    pub(crate) fn add(&mut self, header: &FrameHeader, record: &StoredRecord) -> Result<(), ReclaimError> {
        let header = FrameHeader { rewritten: true, synced_lsn: Lsn(0), ..*header };
        let indexed_at = if planted("stale-footer") { SEGMENT_HEADER_BYTES } else { self.position };
        self.index.add(&header, indexed_at);
        self.buffer.extend(header.encode(&self.segment.seed, self.position));
        record.record.payload.chunks().iter().for_each(|chunk| self.buffer.extend_from_slice(chunk));
        self.position += header.frame_bytes();
        let padded = usize::try_from(self.position - self.buffer_position).unwrap_or(self.buffer.len());
        self.buffer.resize(padded, 0);
        if self.buffer.len() >= PIECE_BYTES {
            self.write_out().map_err(failed(self.segment.id))
        } else {
            Ok(())
        }
    }

    fn write_out(&mut self) -> io::Result<()> {
        self.segment.file.write_at(&self.buffer, self.buffer_position)?;
        self.buffer_position = self.position;
        self.buffer.clear();
        Ok(())
    }

    /// Syncs if much has been written since the last time, so that copying never gets far ahead of the disk.
    pub(crate) fn wait_for_disk(&mut self) -> Result<(), ReclaimError> {
        if self.buffer_position - self.synced_position >= PIECE_BYTES as u64 {
            self.segment.file.sync_data().map_err(failed(self.segment.id))?;
            self.synced_position = self.buffer_position;
        }
        Ok(())
    }

    /// Completes the segment and renames it, durably.
    pub(crate) fn finish(&mut self, shared: &WalShared, repair: bool) -> Result<CopiedSegment, ReclaimError> {
        let id = self.segment.id;
        let (directory, file_bytes) = self.write_end(repair).map_err(failed(id))?;
        let (temporary, name) = (FileName::Temporary(id).to_string(), FileName::Segment(id).to_string());
        // The final name means that the copy is complete and durable.
        shared.disk.rename(&temporary, &name).map_err(failed(id))?;
        shared.disk.sync_dir().map_err(failed(id))?;
        self.segment.close_when_idle();
        Ok(CopiedSegment { segment: Arc::clone(&self.segment), repair, directory, file_bytes })
    }

    /// Writes footer and header and syncs the file.
    fn write_end(&mut self, repair: bool) -> io::Result<(Directory, u64)> {
        let footer = Footer::of(&self.index, self.segment.id, self.position);
        self.buffer.extend(&footer.bytes);
        self.position = footer.end();
        self.write_out()?;
        let header = SegmentHeader {
            segment: self.segment.id,
            rewritten: true,
            repair,
            first_lsn: self.index.min_lsn,
            previous: SegmentId(0),
            previous_end: 0,
        };
        self.segment.file.write_at(&header.encode(), 0)?;
        self.segment.file.sync_data()?;
        Ok((footer.directory, self.position))
    }

    /// Removes the file, whether or not it was complete.
    pub(crate) fn abandon(self, shared: &WalShared) -> Result<(), ReclaimError> {
        let id = self.segment.id;
        for name in [FileName::Temporary(id), FileName::Segment(id)] {
            match shared.disk.remove(&name.to_string()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.map_err(failed(id))?,
            }
        }
        Ok(())
    }
}

fn failed(id: SegmentId) -> impl Fn(io::Error) -> ReclaimError {
    move |source| ReclaimError::Io { operation: format!("writing copies to segment {id}"), source }
}

/// Whether the operation failed because the disk is full.
pub(crate) fn found_no_space(error: &ReclaimError) -> bool {
    matches!(error, ReclaimError::Io { source, .. } if is_out_of_space(source))
}
