//! Settled batches: those that a mirror stores. No marker decides on them any more. Pure.

use super::codec::FetchedBatch;
use super::thin::{empty_at, outside_transaction};
use super::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader, NO_TIMESTAMP, patch_prefix};

/// The most offsets that one copy covers, with its gaps.
pub const MAX_SPAN: i64 = u32::MAX as i64;

/// What the batches of a copy cover.
#[derive(Debug, Clone, Copy)]
pub struct Span {
    pub start: i64,
    pub end: i64,
    pub max_timestamp_ms: i64,
}

const fn malformed(reason: &'static str) -> BatchError {
    BatchError::Record { ordinal: 0, reason }
}

/// Checks a batch of any age. Unlike a produced one, it may be filtered, empty, or a marker.
pub fn check(header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
    let (stored, computed) = (header.checksum, header.compute_checksum(&batch[BATCH_HEADER_BYTES..]));
    if stored != computed {
        return Err(BatchError::Checksum { stored, computed });
    }
    let (count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    let is_odd_marker = header.is_control() && last_offset_delta != 0;
    if count < 0 || last_offset_delta < 0 || count - 1 > last_offset_delta || is_odd_marker {
        return Err(BatchError::Count { count, last_offset_delta });
    }
    header.compression().map(drop)
}

/// Joins checked batches, without the aborted and empty ones. The result covers the last offset all the same,
/// because only a batch gets consumers there.
pub fn settle(batches: &[FetchedBatch]) -> Vec<u8> {
    let stays = |batch: &&FetchedBatch| !batch.is_aborted && batch.header.record_count > 0;
    let mut settled = Vec::with_capacity(batches.iter().map(|batch| batch.bytes.len()).sum());
    for FetchedBatch { header, bytes, .. } in batches.iter().filter(stays) {
        let records = &bytes[BATCH_HEADER_BYTES..];
        let header = if header.needs_marker() { outside_transaction(header, records) } else { *header };
        settled.extend_from_slice(&header.encode());
        settled.extend_from_slice(records);
    }
    if let Some(last) = batches.last().filter(|last| !stays(last)) {
        settled.extend_from_slice(&empty_at(last.header.last_offset(), -1));
    }
    settled
}

/// Checks that batches are settled and may follow the offset `from`, and gives them a leader epoch.
pub fn adopt(mut batches: &mut [u8], from: i64, leader_epoch: i32) -> Result<Span, BatchError> {
    let start = BatchHeader::parse(batches).map_or(from, |first| first.base_offset);
    let mut span = Span { start, end: from, max_timestamp_ms: NO_TIMESTAMP };
    while !batches.is_empty() {
        let header = BatchHeader::parse(batches)?;
        let truncated = BatchError::Truncated { needed: header.total_bytes(), available: batches.len() };
        let batch = batches.split_off_mut(..header.total_bytes()).ok_or(truncated)?;
        check(&header, batch)?;
        if header.needs_marker() || (header.is_control() && header.record_count == 0) {
            return Err(malformed("the batch is not settled"));
        }
        if header.base_offset < span.end || header.next_offset() - from > MAX_SPAN {
            return Err(malformed("its offset doesn't follow those before it"));
        }
        batch[..BATCH_PREFIX_BYTES].copy_from_slice(&patch_prefix(
            header.base_offset,
            header.length,
            leader_epoch,
        ));
        span.end = header.next_offset();
        span.max_timestamp_ms = span.max_timestamp_ms.max(header.max_timestamp_ms);
    }
    Ok(span)
}
