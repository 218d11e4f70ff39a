//! Tells whether commands need nothing but one short write to the page cache. Pure.

use std::collections::VecDeque;

use crate::format::frame::{FRAME_ALIGNMENT, FRAME_HEADER_BYTES};
use crate::format::meta::{ENTRY_BYTES, RUN_BYTES};
use crate::record::{Record, RecordKind};
use crate::shared::WriterCommand;
use crate::write::large_write;

/// Copying this much takes a millisecond or two.
const MAX_BYTES: u64 = 4 << 20;
/// The most that an entry takes in a segment beside its payload.
const ENTRY_OVERHEAD_BYTES: u64 = (FRAME_HEADER_BYTES + ENTRY_BYTES + RUN_BYTES) as u64 + FRAME_ALIGNMENT;

/// Whether all commands are appends of ordinary entries that fit into `room_bytes`. A snapshot may have to
/// read the index from the disk.
pub(super) fn are_quick(
    commands: &VecDeque<WriterCommand>,
    room_bytes: u64,
    large_record_bytes: usize,
) -> bool {
    let is_ordinary = |record: &Record| {
        matches!(record.kind, RecordKind::Entry { .. }) && !large_write::is_large(record, large_record_bytes)
    };
    let left_bytes =
        commands.iter().try_fold(room_bytes.min(MAX_BYTES), |left_bytes, command| match command {
            WriterCommand::Append(unit) if unit.records.iter().all(is_ordinary) => {
                left_bytes.checked_sub(unit.payload_bytes + unit.records.len() as u64 * ENTRY_OVERHEAD_BYTES)
            }
            _ => None,
        });
    left_bytes.is_some()
}
