//! Writes batches as the pages of new cleaned segments. All calls may block on the disk.

use std::ops::Range;

use helix_kafka::batch::thin::outside_transaction;
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader};
use helix_platform::config::topic::compaction::HeadSizes;
use helix_platform::entry::EntryTag;
use helix_platform::env::Env;
use helix_wal::{Import, ImportedEntry, Offset, Payload, Wal};

use super::error::CompactionError;
use super::parts::CompactionParts;
use crate::partition::compaction::clean_section::{CleanedSegment, CleanedSegmentId};
use crate::partition::view::PartitionView;
use crate::shard::log::entries::delete_cleaned_segments;

/// Dropping it deletes the cleaned segments that were not taken.
pub(super) struct SegmentWriter {
    wal: Wal,
    env: Env,
    sizes: HeadSizes,
    page: Vec<u8>,
    page_offsets: Range<i64>,
    page_newest_ms: i64,
    import: Option<(CleanedSegmentId, Import)>,
    segments: Vec<CleanedSegment>,
    bytes: u64,
}

impl SegmentWriter {
    pub(super) fn new(parts: &CompactionParts, view: &PartitionView) -> Self {
        // Nothing else may have been written there.
        if !parts.dirs.of(view).is_primary() {
            parts.wal(view).prepare_import(parts.sizes.piece_bytes.div_ceil(parts.sizes.page_bytes as u64));
        }
        Self {
            wal: parts.wal(view).clone(),
            env: parts.env.clone(),
            sizes: parts.sizes,
            page: Vec::new(),
            page_offsets: 0..0,
            page_newest_ms: 0,
            import: None,
            segments: Vec::new(),
            bytes: 0,
        }
    }

    /// The bytes added since the last cleaned segment was ended by the caller.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a batch that is not aborted after the others. Retention and searches take `newest_ms` for its
    /// time.
    pub(super) fn add(&mut self, batch: &[u8], newest_ms: i64) -> Result<(), CompactionError> {
        let header = BatchHeader::parse(batch)?;
        let is_too_far = u32::try_from(header.next_offset() - self.page_offsets.start).is_err();
        if is_too_far || self.page.len() + batch.len() > self.sizes.page_bytes {
            self.write_page()?;
        }
        if self.page.is_empty() {
            (self.page_offsets.start, self.page_newest_ms) = (header.base_offset, 0);
        }
        let records = &batch[BATCH_HEADER_BYTES..];
        let kept = if header.needs_marker() { outside_transaction(&header, records) } else { header };
        self.page.extend_from_slice(&kept.encode());
        self.page.extend_from_slice(records);
        self.page_offsets.end = header.next_offset();
        self.page_newest_ms = self.page_newest_ms.max(newest_ms);
        self.bytes += batch.len() as u64;
        Ok(())
    }

    fn write_page(&mut self) -> Result<(), CompactionError> {
        if self.page.is_empty() {
            return Ok(());
        }
        let (_, import) = match &mut self.import {
            Some(import) => import,
            None => {
                let id = CleanedSegmentId::random(self.env.random_u64());
                self.import.insert((id, self.wal.import(id.group(), 2 * self.sizes.piece_bytes)?))
            }
        };
        import.add(ImportedEntry {
            tag: EntryTag::Data.as_u8(),
            base_offset: Offset(self.page_offsets.start as u64),
            offset_count: (self.page_offsets.end - self.page_offsets.start) as u32,
            max_timestamp_ms: self.page_newest_ms,
            payload: Payload::from_chunks(vec![std::mem::take(&mut self.page).into()]),
        })?;
        if import.is_full() { self.finish_import() } else { Ok(()) }
    }

    fn finish_import(&mut self) -> Result<(), CompactionError> {
        if let Some((id, import)) = self.import.take() {
            let bounds = import.finish()?;
            self.segments.push(CleanedSegment { id, end: bounds.next_offset.0 as i64, bytes: bounds.bytes });
        }
        Ok(())
    }

    /// Makes everything durable. The next batch begins another cleaned segment.
    pub(super) fn end_segment(&mut self) -> Result<(), CompactionError> {
        self.bytes = 0;
        self.write_page()?;
        self.finish_import()
    }

    /// Ends the cleaned segment and returns all of them. The caller must hand them to the shard.
    pub(super) fn take_segments(&mut self) -> Result<Vec<CleanedSegment>, CompactionError> {
        self.end_segment()?;
        Ok(std::mem::take(&mut self.segments))
    }
}

impl Drop for SegmentWriter {
    fn drop(&mut self) {
        delete_cleaned_segments(&self.wal, self.segments.iter().map(|segment| segment.id));
    }
}
