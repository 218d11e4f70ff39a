//! What a snapshot transfer is to copy, what it keeps of its own clean section, and what it has so far.

use std::sync::Arc;

use helix_kafka::batch::BatchHeader;
use helix_raft::planted;
use helix_wal::Payload;

use super::error::CompactionError;
use super::parts::CompactionParts;
use super::segment_writer::SegmentWriter;
use crate::partition::compaction::clean_section::{CleanSection, Progress, SectionChange};
use crate::partition::epochs::EpochCache;
use crate::partition::reader::clean_section::{is_complete, is_sound};
use crate::partition::reader::slices;
use crate::partition::view::PartitionView;
use crate::peers::codec::repair::HeadPart;

/// The offsets that a clean section is to cover, and the leader epochs of its records.
#[derive(Debug, Clone)]
pub(crate) struct Goal {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) epochs: Arc<EpochCache>,
    /// The partition is moving here, so the throttle applies.
    pub(crate) is_move: bool,
}

impl Goal {
    /// The replica's own offsets up to `end`.
    pub(super) fn own(view: &PartitionView, end: i64) -> Self {
        Self { start: view.log_start(), end, epochs: view.epochs(), is_move: false }
    }

    /// Whether the records that were copied for `earlier` are the beginning of these.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        let last = earlier.end - 1;
        (earlier.start..earlier.end).contains(&self.start)
            && self.end >= earlier.end
            && self.epochs.epoch_at(last) == earlier.epochs.epoch_at(last)
    }
}

/// The offset up to which a replica keeps its own clean section; 0 for none of it. `is_checked` reads all
/// pages.
pub(super) fn kept_end(
    wal: &helix_wal::Wal,
    view: &PartitionView,
    section: &CleanSection,
    goal: &Goal,
    is_checked: bool,
) -> Result<i64, CompactionError> {
    // After an unclean recovery, the leader may have other records at these offsets.
    let last = view.high_watermark() - 1;
    let is_same_history =
        goal.epochs.epoch_at(last).is_some_and(|epoch| view.epochs().epoch_at(last) == Some(epoch));
    if !is_same_history || section.end > goal.end || section.end <= goal.start {
        return Ok(0);
    }
    let mut end = 0;
    for segment in section.segments_from(goal.start) {
        if !(if is_checked { is_sound(wal, segment, goal.start)? } else { is_complete(wal, segment) }) {
            return Ok(end);
        }
        end = segment.end;
    }
    Ok(section.end)
}

/// What a snapshot transfer has so far: its own clean section below `from`, and copies from there up to
/// `next`.
pub(super) struct Copied {
    pub(super) from: i64,
    pub(super) next: i64,
    /// The stamp of the last part.
    stamp: Option<u64>,
    pub(super) progress: Progress,
    pub(super) writer: SegmentWriter,
    /// Only with a planted bug.
    pub(super) takes_any_part: bool,
}

impl Copied {
    pub(super) fn after(
        parts: &CompactionParts,
        view: &PartitionView,
        own: &CleanSection,
        from: i64,
        goal: &Goal,
    ) -> Self {
        let (progress, writer) = (own.progress.below(from), SegmentWriter::new(parts, view));
        Self {
            from,
            next: from.max(goal.start),
            stamp: None,
            progress,
            writer,
            takes_any_part: planted("head-of-two-sources"),
        }
    }

    /// The source must not have removed a tombstone whose older value is here already: the key would be back.
    pub(super) fn may_continue_with(&self, part: &HeadPart, goal: &Goal) -> bool {
        self.next == goal.start
            || part.gone <= self.next
            || self.stamp == Some(part.stamp)
            || self.takes_any_part
    }

    /// Adds the records of a part that are below `end`.
    pub(super) async fn with(
        self,
        parts: &CompactionParts,
        part: HeadPart,
        end: i64,
    ) -> Result<Self, CompactionError> {
        let (segment_bytes, now_ms) = (parts.sizes.piece_bytes, parts.env.stamp_ms());
        Ok(parts.step(self, move |it| it.add(part, end, segment_bytes, now_ms)).await?.0)
    }

    /// Makes the copies durable, for the clean section of this version.
    pub(super) async fn finish(
        self,
        parts: &CompactionParts,
        version: u64,
        to: i64,
    ) -> Result<SectionChange, CompactionError> {
        let (Self { from, mut progress, .. }, segments) =
            parts.step(self, |it| it.writer.take_segments()).await?;
        progress.stamp = parts.env.random_u64();
        Ok(SectionChange { version, from, to, segments, progress })
    }

    fn add(
        &mut self,
        part: HeadPart,
        end: i64,
        segment_bytes: u64,
        now_ms: i64,
    ) -> Result<(), CompactionError> {
        self.progress.gone = self.progress.gone.max(part.gone);
        self.progress.through = self.progress.through.max(part.through);
        self.stamp = Some(part.stamp);
        let (is_rest_empty, before) = (part.batches.is_empty(), self.next);
        for batch in slices::batches(&Payload::from_chunks(vec![part.batches])) {
            let header = BatchHeader::parse(&batch)?;
            if header.record_count > 0 && header.base_offset < end && header.next_offset() > self.next {
                self.writer.add(
                    &batch,
                    if header.max_timestamp_ms >= 0 { header.max_timestamp_ms } else { now_ms },
                )?;
            }
            self.next = self.next.max(header.next_offset().min(end));
        }
        if is_rest_empty {
            self.next = end;
        }
        if self.writer.bytes() >= segment_bytes {
            self.writer.end_segment()?;
        }
        if self.next > before { Ok(()) } else { Err(CompactionError::NoSource) }
    }
}
