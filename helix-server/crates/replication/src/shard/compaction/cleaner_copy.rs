//! The second half of a pass: copies the survivors into new cleaned segments, first those of the clean
//! section, then those of the log.
//!
//! The copy goes by rising offsets, and each step of the way is a valid clean section: the older values of a
//! key go no later than its tombstone. A cleaned segment in which nothing is dead stays as it is, unread.

use std::ops::Range;

use bytes::Bytes;
use helix_kafka::batch::thin::thin;
use helix_kafka::batch::{Allowance, BatchHeader, Compression, Effort, newest_record};
use helix_wal::{Record, Wal};

use super::due::PassPlan;
use super::error::CompactionError;
use super::parts::{CompactionParts, STEP_UNPACKED_BYTES, Steps};
use super::segment_writer::SegmentWriter;
use super::select::{Count, Survivors};
use crate::partition::compaction::clean_section::{CleanedSegment, LOOK_AGAIN};
use crate::partition::compaction::status::KeptBatch;
use crate::partition::reader::records::{self, Wanted};
use crate::partition::reader::slices;

/// New cleaned segments for a range of offsets.
pub(super) struct CopiedRange {
    pub(super) range: Range<i64>,
    pub(super) segments: Vec<CleanedSegment>,
    /// The pass ends with it.
    pub(super) is_last: bool,
}

/// The positions of the survivors in a batch, a bit for each. A compressed batch can have millions.
#[derive(Default)]
struct Positions {
    words: Vec<u64>,
    count: usize,
}

impl Positions {
    /// Adds one after all others.
    fn push(&mut self, position: usize) {
        self.words.resize(position / 64 + 1, 0);
        self.words[position / 64] |= 1 << (position % 64);
        self.count += 1;
    }

    fn iter(&self) -> impl Iterator<Item = usize> {
        (0..64 * self.words.len()).filter(|position| self.words[position / 64] >> (position % 64) & 1 == 1)
    }
}

/// The copying phase of a pass, in progress.
pub(super) struct CleanerCopy {
    wal: Wal,
    plan: PassPlan,
    segment_bytes: u64,
    step_bytes: usize,
    survivors: Survivors,
    writer: SegmentWriter,
    /// What the writer has replaces this range. It ends where a cleaned segment or an entry does.
    range: Range<i64>,
    /// Part of the cleaned segment after the range has been copied.
    is_in_segment: bool,
    moved_bytes: u64,
}

impl CleanerCopy {
    pub(super) fn new(parts: &CompactionParts, plan: PassPlan, survivors: Survivors) -> Self {
        Self {
            wal: parts.wal(&plan.view).clone(),
            writer: SegmentWriter::new(parts, &plan.view),
            plan,
            segment_bytes: parts.sizes.piece_bytes,
            step_bytes: parts.sizes.step_bytes(),
            survivors,

            range: 0..0,
            is_in_segment: false,
            moved_bytes: 0,
        }
    }

    /// The first of the batches that stay whole.
    pub(super) const fn kept(&self) -> Option<&KeptBatch> {
        self.survivors.kept.as_ref()
    }

    fn step_in_segment(
        &mut self,
        number: usize,
        segment: CleanedSegment,
    ) -> Result<Option<CopiedRange>, CompactionError> {
        if !self.is_in_segment {
            let Count { records, survivors } = self.survivors.counts[number];
            let stays = survivors == records && records > 0 && !self.is_joined(number);
            let coming_bytes = segment.bytes * survivors / records.max(1);
            let fits = self.writer.bytes() + coming_bytes <= self.segment_bytes;
            if !self.range.is_empty() && (stays || !fits) {
                return self.cut(false);
            }
            if stays {
                self.skip_below(segment.end)?;
                self.range = segment.end..segment.end;
                return Ok(None);
            }
        }
        let next = self.next_survivor(segment.end);
        self.is_in_segment = next.is_some();
        match next {
            Some(offset) => self.copy_from(offset).map(|_| None),
            None => {
                self.range.end = segment.end;
                Ok(None)
            }
        }
    }

    /// Whether a small cleaned segment is rewritten together with a neighbour, so that the number of segments
    /// stays low.
    fn is_joined(&self, number: usize) -> bool {
        let (section, half_bytes) = (&self.plan.section, self.segment_bytes / 2);
        let is_small = |segment: &CleanedSegment| segment.bytes < half_bytes;
        let has_next = section.segments.get(number + 1).map_or(self.plan.end > section.end, is_small);
        is_small(&section.segments[number]) && (has_next || (1..half_bytes).contains(&self.writer.bytes()))
    }

    fn cut(&mut self, is_last: bool) -> Result<Option<CopiedRange>, CompactionError> {
        let end = self.range.end;
        let segments = self.writer.take_segments()?;
        Ok(Some(CopiedRange { range: std::mem::replace(&mut self.range, end..end), segments, is_last }))
    }

    fn next_survivor(&self, end: i64) -> Option<i64> {
        self.survivors.offsets.peek().map(|[survivor]| (survivor / 2) as i64).filter(|offset| *offset < end)
    }

    fn skip_below(&mut self, end: i64) -> Result<(), CompactionError> {
        while self.next_survivor(end).is_some() {
            self.survivors.offsets.next()?;
        }
        Ok(())
    }

    /// Copies the survivors of some pages or entries, from this one on. Returns the offset after them, unless
    /// they take more than one step.
    fn copy_from(&mut self, offset: i64) -> Result<Option<i64>, CompactionError> {
        let PassPlan { view, section, end, .. } = &self.plan;
        let wanted = Wanted { group: view.group, offset, end: *end, max_bytes: self.step_bytes };
        let (entries, next) =
            records::scan(&self.wal, view, section, wanted)?.ok_or(CompactionError::Overtaken)?;
        let allowance = Allowance::new(Effort::Full);
        for entry in &entries {
            for batch in slices::batches(&entry.payload) {
                if allowance.spent_bytes() > STEP_UNPACKED_BYTES && self.next_survivor(next).is_some() {
                    return Ok(None);
                }
                self.copy(entry, batch, &allowance)?;
            }
        }
        // A survivor that is not there any more would be lost silently.
        if self.next_survivor(next).is_some() { Err(CompactionError::Overtaken) } else { Ok(Some(next)) }
    }

    fn copy(&mut self, entry: &Record, batch: Bytes, allowance: &Allowance) -> Result<(), CompactionError> {
        self.moved_bytes += batch.len() as u64;
        let header = BatchHeader::parse(&batch)?;
        let (mut kept, mut is_unreadable) = (Positions::default(), false);
        while let Some(offset) = self.next_survivor(header.next_offset()) {
            let position =
                usize::try_from(offset - header.base_offset).map_err(|_| CompactionError::Overtaken)?;
            is_unreadable = self.survivors.offsets.next()?.is_some_and(|[survivor]| survivor % 2 == 1);
            // Such a batch may claim any number of records.
            kept.push(if is_unreadable { 0 } else { position });
        }
        if kept.count == 0 {
            return Ok(());
        }
        let is_whole = is_unreadable || kept.count == header.record_count as usize;
        let offsets = kept.iter().map(|position| header.base_offset + position as i64);
        let batch = match (!is_whole).then(|| thin(&batch, offsets, allowance)).transpose() {
            Ok(filtered) => filtered.unwrap_or(batch),
            Err(error) => self.keep_whole(KeptBatch::new(&header, &error)).map(|()| batch)?,
        };
        // The first releases stored the largest timestamp that the producer claimed for compressed records.
        let is_doubtful = is_whole
            && !is_unreadable
            && header.base_offset >= self.plan.section.end
            && header.compression()? != Compression::None;
        let newest_ms = match is_doubtful {
            true => newest_record(&batch, allowance)?.map_or(-1, |newest| newest.timestamp_ms),
            false => BatchHeader::parse(&batch)?.max_timestamp_ms,
        };
        self.moved_bytes += batch.len() as u64;
        self.writer.add(&batch, if newest_ms >= 0 { newest_ms } else { entry.written_ms() })
    }

    /// A batch keeps its dead records. If the pass would remove their tombstones, it has to begin again.
    fn keep_whole(&mut self, batch: KeptBatch) -> Result<(), CompactionError> {
        if self.survivors.gone > batch.offsets.start {
            self.plan.view.compaction_status().kept = Some((batch, LOOK_AGAIN));
            return Err(CompactionError::Overtaken);
        }
        if self.kept().is_none_or(|first| first.offsets.start > batch.offsets.start) {
            self.survivors.kept = Some(batch);
        }
        Ok(())
    }
}

impl Steps for CleanerCopy {
    type Result = CopiedRange;

    fn step(&mut self) -> Result<Option<CopiedRange>, CompactionError> {
        // Retention continues meanwhile.
        self.skip_below(self.plan.view.log_start())?;
        let number = self.plan.section.segment_at(self.range.end);
        if let Some(segment) = self.plan.section.segments.get(number).copied() {
            return self.step_in_segment(number, segment);
        }
        let Some(offset) = self.next_survivor(self.plan.end) else {
            self.range.end = self.plan.end;
            return self.cut(true);
        };
        let Some(next) = self.copy_from(offset)? else { return Ok(None) };
        self.range.end = next;
        if self.writer.bytes() >= self.segment_bytes { self.cut(false) } else { Ok(None) }
    }

    fn moved_bytes(&self) -> u64 {
        self.moved_bytes
    }
}
