//! The entries that take the place of corrupt ones which no replica has. Pure.
//!
//! A substitute keeps the markers of transactions. Empty batches cover its other offsets, so consumers pass
//! them like a gap that compaction has left.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use helix_kafka::batch::thin::empty_over;
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader, Marker};
use helix_platform::entry::{Command, EntryTag, NO_TIMESTAMP, ToRaft};
use helix_wal::{Offset, Payload, Record, RecordKind, without_timestamps};

use super::epochs::EpochNumbering;
use super::reader::slices;

/// The offsets of consecutive entries.
pub(crate) fn offsets_of(entries: &[Record]) -> Range<i64> {
    entries
        .first()
        .zip(entries.last())
        .map_or(0..0, |(first, last)| first.base_offset.0 as i64..last.next_offset().0 as i64)
}

/// Completes a record of [`helix_wal::Wal::outline_damage`].
pub(crate) fn from_outline(
    outline: &Record,
    markers: &BTreeMap<i64, Marker>,
    numbering: EpochNumbering,
    now_ms: i64,
) -> Record {
    let (mut left, epoch) =
        (offsets_of(std::slice::from_ref(outline)), numbering.epoch_of(outline.term.to_raft()));
    if left.is_empty() {
        return Record {
            kind: RecordKind::Entry { tag: EntryTag::NoOp.as_u8() },
            payload: Payload::empty(),
            ..*outline
        };
    }
    let mut chunks = Vec::new();
    for (&offset, marker) in markers.range(left.clone()) {
        chunks.extend(gap(left.start..offset, epoch));
        chunks.extend(marker.batch(NO_TIMESTAMP).chunks(offset, epoch));
        left.start = offset + 1;
    }
    chunks.extend(gap(left, epoch));
    let written_ms = if outline.max_timestamp_ms == NO_TIMESTAMP { now_ms } else { outline.written_ms() };
    Record {
        kind: RecordKind::Entry { tag: EntryTag::Data.as_u8() },
        max_timestamp_ms: without_timestamps(written_ms),
        payload: Payload::from_chunks(chunks),
        ..*outline
    }
}

/// The entries that lead over offsets which a recovery may have lost.
pub(crate) fn gap_entries(offsets: Range<i64>, leader_epoch: i32) -> impl Iterator<Item = Command> {
    // All are equally wide, so that each looks like a gap to a fetch.
    let width = (offsets.end - offsets.start).cast_unsigned();
    let step = width.div_ceil(width.div_ceil(i32::MAX as u64));
    offsets.clone().step_by(step as usize).map(move |start| {
        let count = (offsets.end - start).min(step.cast_signed());
        Command {
            tag: EntryTag::Data,
            base_offset: Offset(start as u64),
            offset_count: count as u32,
            max_timestamp_ms: NO_TIMESTAMP,
            payload: Payload::from_chunks(Vec::from_iter(gap(start..start + count, leader_epoch))),
        }
    })
}

fn gap(offsets: Range<i64>, leader_epoch: i32) -> Option<Bytes> {
    let last_offset_delta = i32::try_from(offsets.end - offsets.start - 1).unwrap_or(i32::MAX);
    (!offsets.is_empty()).then(|| empty_over(offsets.start, last_offset_delta, leader_epoch).to_vec().into())
}

/// Whether an entry of a partition may be a substitute: it has nothing for consumers.
pub(crate) fn may_be_one(entry: &Record) -> bool {
    if entry.offset_count == 0 {
        return entry.payload.is_empty();
    }
    slices::headers::<BATCH_HEADER_BYTES>(&entry.payload)
        .all(|bytes| BatchHeader::parse(&bytes).is_ok_and(|it| it.record_count == 0 || it.is_control()))
}
