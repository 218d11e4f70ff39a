//! The entries that take the place of corrupt ones which no replica has. Pure.
//!
//! A substitute has an empty batch over the same offsets, so consumers pass it like a gap that compaction has left.

use helix_wal::{Payload, Record, RecordKind, without_timestamps};

use super::batch::BATCH_HEADER_BYTES;
use super::batch::thin::empty_over;
use super::epochs::EpochNumbering;
use crate::entry::{EntryTag, NO_TIMESTAMP, ToRaft};

/// Completes a record of [`helix_wal::Wal::outline_damage`].
pub(crate) fn from_outline(outline: Record, numbering: EpochNumbering, now_ms: i64) -> Record {
    let Some(last_offset_delta) = outline.offset_count.checked_sub(1) else {
        return Record { kind: RecordKind::Entry { tag: EntryTag::NoOp.as_u8() }, ..outline };
    };
    let batch = empty_over(
        outline.base_offset.0 as i64,
        i32::try_from(last_offset_delta).unwrap_or(i32::MAX),
        numbering.epoch_of(outline.term.to_raft()),
    );
    let written_ms = if outline.max_timestamp_ms == NO_TIMESTAMP { now_ms } else { outline.written_ms() };
    Record {
        kind: RecordKind::Entry { tag: EntryTag::Data.as_u8() },
        max_timestamp_ms: without_timestamps(written_ms),
        payload: Payload::from_chunks(vec![batch.to_vec().into()]),
        ..outline
    }
}

/// Whether an entry of a partition may be a substitute: it has no content.
pub(crate) fn may_be_one(entry: &Record) -> bool {
    entry.payload.len() == if entry.offset_count == 0 { 0 } else { BATCH_HEADER_BYTES }
}
