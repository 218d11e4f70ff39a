//! Decides whether a copy continues a mirror, and turns it into entries.

use helix_kafka::batch::BatchError;
use helix_kafka::batch::settle::{self, Span};
use helix_platform::entry::{Command, EntryTag};
use helix_platform::ids::{Index, Offset, Term};
use helix_platform::ops::reports::mirror_fields::{CopyHeader, MAX_FACTS_BYTES, MAX_OFFSET};
use helix_raft::planted;
use helix_wal::Payload;

use super::MirrorEntry;
use crate::partition::append::request::{AppendError, AppendReply, Appended};
use crate::partition::producers::SequenceError;
use crate::partition::view::PartitionView;

/// Another copier was faster, or the mirror has been promoted.
pub const OVERTAKEN: AppendError = AppendError::Sequence(SequenceError::OutOfOrder);
pub const MALFORMED: BatchError =
    BatchError::Record { ordinal: 0, reason: "the header of the copy is not valid" };

/// A well-formed copy, whose batches have the leader's epoch.
#[derive(Debug)]
pub struct CheckedCopy {
    header: CopyHeader,
    leader_epoch: i32,
    span: Span,
    pub(crate) batches: Payload,
}

/// What a leader has proposed. It takes one copy at a time, so the committed state decides on the next.
#[derive(Debug, Default)]
pub(crate) struct Copying {
    pub(crate) pending: Option<((Index, Term), AppendReply)>,
    has_sealed: bool,
}

impl CheckedCopy {
    pub fn new(header: CopyHeader, batches: &[u8], leader_epoch: i32) -> Result<Self, BatchError> {
        let CopyHeader { expected_end, note, .. } = &header;
        if !(0..=*expected_end).contains(&note.compactable_end)
            || *expected_end > MAX_OFFSET
            || note.facts.len() > MAX_FACTS_BYTES
        {
            return Err(MALFORMED);
        }
        let mut batches = batches.to_vec();
        let span = settle::adopt(&mut batches, *expected_end, leader_epoch)?;
        if span.end > MAX_OFFSET || header.log_start > span.end {
            return Err(MALFORMED);
        }
        Ok(Self { header, leader_epoch, span, batches: Payload::from_chunks(vec![batches.into()]) })
    }

    /// A crash may keep any prefix of these. So the note comes before the records that it describes.
    fn into_entries(self, log_start: i64) -> Vec<Command> {
        let Self { header, span, batches, .. } = self;
        let (base_offset, mut entries) = (Offset(header.expected_end as u64), Vec::new());
        if header.expected_note.as_ref() != Some(&header.note) {
            entries.push(MirrorEntry::Note(header.note).command(base_offset));
        }
        let offset_count =
            (span.end - if planted("gap-is-closed") { span.start } else { header.expected_end }) as u32;
        let records = Command {
            tag: EntryTag::Data,
            base_offset,
            offset_count,
            max_timestamp_ms: span.max_timestamp_ms,
            payload: batches,
        };
        let end = records.next_offset();
        entries.extend((offset_count > 0).then_some(records));
        entries.extend((header.log_start > log_start).then(|| Command::log_start(header.log_start, end)));
        entries
    }
}

impl Copying {
    pub(crate) fn admit(
        &self,
        view: &PartitionView,
        copy: CheckedCopy,
        next_offset: Offset,
    ) -> Result<Vec<Command>, AppendError> {
        let (leadership, header) = (view.leadership(), &copy.header);
        if !leadership.serving || leadership.epoch != copy.leader_epoch {
            return Err(AppendError::NotLeader);
        }
        let (in_sync, required) = (view.in_sync(), view.min_in_sync());
        if in_sync < required {
            return Err(AppendError::NotEnoughReplicas { in_sync, required });
        }
        if view.tier_status().refuses_writes && !copy.batches.is_empty() {
            return Err(AppendError::Overloaded);
        }
        let attached_end = view.segments().attached_end();
        let is_expected = match &*view.mirrored() {
            None => header.expected_note.is_none() && header.expected_end == attached_end,
            Some(state) => {
                state.seal.is_none()
                    && (header.expected_note.as_ref() == Some(&state.note) || planted("any-note-counts"))
            }
        };
        if !is_expected
            || self.pending.is_some()
            || self.has_sealed
            || header.expected_end != next_offset.0 as i64
        {
            return Err(OVERTAKEN);
        }
        Ok(copy.into_entries(view.log_start()))
    }

    pub(crate) fn take_seal(&mut self, view: &PartitionView, next_offset: Offset) -> Option<Command> {
        let is_due = !self.has_sealed
            && (self.pending.is_some() || view.takes_copies())
            && !planted("mirror-never-sealed");
        self.has_sealed |= is_due;
        is_due.then(|| MirrorEntry::Seal.command(next_offset))
    }

    /// The entry at this position is applied. If it has replaced the copy, dropping the reply says so.
    pub(crate) fn respond(&mut self, view: &PartitionView, applied: (Index, Term)) {
        if let Some((position, reply)) = self.pending.take_if(|((index, _), _)| *index <= applied.0)
            && position == applied
        {
            reply.send(Ok(copied(view)));
        }
    }
}

/// The result of a committed copy.
pub(crate) fn copied(view: &PartitionView) -> Appended {
    Appended {
        base_offset: view.high_watermark(),
        log_append_time_ms: -1,
        log_start_offset: view.log_start(),
    }
}
