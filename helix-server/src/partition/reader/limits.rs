//! Finds the log start that retention requires. Reads only the WAL's index; blocks.

use helix_raft::{GroupId, Index};
use helix_wal::{Offset, ReadError, Wal};

use crate::entry::ToWal;
use crate::partition::view::PartitionView;

/// A topic's retention limits, and the current time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// `retention.ms`; negative: no limit.
    pub(crate) retention_ms: i64,
    /// `retention.bytes`; negative: no limit.
    pub(crate) retention_bytes: i64,
    /// The leader's clock.
    pub(crate) now_ms: i64,
}

/// The log start that the limits require; `None` if it need not move. Retention removes only whole entries.
///
/// # Errors
/// If the WAL's index cannot be read.
pub(crate) fn log_start(wal: &Wal, view: &PartitionView, limits: Limits) -> Result<Option<i64>, ReadError> {
    let group = view.group.to_wal();
    let (current, end) = (view.log_start(), view.high_watermark());
    if current >= end {
        return Ok(None);
    }
    // The entry may have been removed meanwhile.
    let base_offset =
        |index| wal.base_offset_at(group, index).map(|base| base.map_or(current, |base| base.0 as i64));
    let mut start = current;
    if limits.retention_ms >= 0 {
        let oldest_kept_ms = limits.now_ms.saturating_sub(limits.retention_ms);
        start = start.max(match wal.index_written_since(group, oldest_kept_ms)? {
            Some(index) => base_offset(index)?,
            None => end,
        });
    }
    if limits.retention_bytes >= 0
        && let Some(index) = wal.index_keeping(group, limits.retention_bytes as u64)?
    {
        start = start.max(base_offset(index)?);
    }
    let start = start.min(end);
    Ok((start > current).then_some(start))
}

/// The first entry to keep when the log starts at `log_start`, and its base offset.
///
/// # Errors
/// If the WAL's index cannot be read.
pub(crate) fn first_kept(
    wal: &Wal,
    group: GroupId,
    log_start: i64,
) -> Result<Option<(Index, Offset)>, ReadError> {
    let wal_group = group.to_wal();
    let Some(bounds) = wal.bounds(wal_group) else { return Ok(None) };
    match wal.index_at_offset(wal_group, Offset(log_start as u64))? {
        Some(index) => Ok(wal.base_offset_at(wal_group, index)?.map(|base| (Index(index.0), base))),
        None => Ok(Some((Index(bounds.last_index.0 + 1), bounds.next_offset))),
    }
}
