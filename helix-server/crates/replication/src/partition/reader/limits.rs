//! Finds offsets by the age and size of what follows them, for retention and compaction. Blocks.

use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader};
use helix_platform::entry::ToWal;
use helix_raft::{GroupId, Index, planted};
use helix_wal::{Offset, ReadError, ReadLimit, Wal};

use super::clean_section::{in_segment, page_at, with_clean_section};
use super::room::Room;
use super::trimmed_end;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::slices;
use crate::partition::view::PartitionView;

/// A topic's retention limits, and the current time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// `retention.ms`; negative: no limit.
    pub(crate) retention_ms: i64,
    /// `retention.bytes`; negative: no limit.
    pub(crate) retention_bytes: i64,
    /// The time that most nodes have reached.
    pub(crate) now_ms: i64,
}

/// The log start that the limits require; `None` if it need not move. Retention removes only whole entries.
///
/// # Errors
/// If the WAL's index cannot be read.
pub(crate) fn log_start(wal: &Wal, view: &PartitionView, limits: Limits) -> Result<Option<i64>, ReadError> {
    loop {
        let trimmed = trimmed_end(wal, view);
        let found = log_start_with(wal, view, limits, trimmed);
        // A trim may have taken records from the log before they were looked at.
        if trimmed == trimmed_end(wal, view) {
            return found;
        }
    }
}

fn log_start_with(
    wal: &Wal,
    view: &PartitionView,
    limits: Limits,
    trimmed: i64,
) -> Result<Option<i64>, ReadError> {
    let (current, end) = (view.log_start(), view.high_watermark());
    with_clean_section(view, |section| {
        // Right after a pass, the log still has what the clean section has too.
        let overlaps =
            wal.bounds(view.group.to_wal()).is_some_and(|log| (log.start_offset.0 as i64) < section.end);
        if current >= end || overlaps || !view.segments().bridges(current, trimmed) {
            return Ok(None);
        }
        let mut start = current;
        if limits.retention_ms >= 0 {
            let oldest_ms = limits.now_ms.saturating_sub(limits.retention_ms);
            let remote =
                view.segments().up_to(trimmed).find(|it| it.written_ms >= oldest_ms).map(|it| it.start);
            start = start.max(match first_young_in_section(wal, view, section, oldest_ms)?.or(remote) {
                Some(offset) => offset,
                None => first_young(wal, view.group, 0, oldest_ms)?.unwrap_or(end),
            });
        }
        if let Ok(bytes) = u64::try_from(limits.retention_bytes) {
            let room =
                Room::of(wal, view, section).filter(|_| trimmed == 0 && !planted("retention-counts-spared"));
            let bytes = room.map_or(Ok(bytes), Room::most_bytes)?;
            start = start.max(match first_of_newest(wal, view.group, bytes)? {
                Some(offset) => offset,
                None if trimmed > 0 => {
                    view.segments().first_of_newest(trimmed, beside_log(wal, view, bytes)?)
                }
                None => first_of_newest_in_section(wal, view, section, beside_log(wal, view, bytes)?)?,
            });
            if let Some(bytes) = room.and_then(Room::section_limit) {
                start = start.max(first_of_newest_in_section(wal, view, section, bytes)?);
            }
        }
        Ok(Some(start.min(end)).filter(|start| *start > current))
    })
}

/// 0 if the entry has been removed meanwhile.
fn base_offset(wal: &Wal, group: helix_wal::GroupId, index: helix_wal::LogIndex) -> Result<i64, ReadError> {
    Ok(wal.base_offset_at(group, index)?.map_or(0, |base| base.0 as i64))
}

/// Where the first entry of the log begins that ends above `from` and is not older than `oldest_ms`.
pub fn first_young(wal: &Wal, group: GroupId, from: i64, oldest_ms: i64) -> Result<Option<i64>, ReadError> {
    let group = group.to_wal();
    // From the start, no offset is looked up: retention must get past damaged entries there.
    let from = if from == 0 {
        Some(helix_wal::LogIndex(0))
    } else {
        wal.index_at_offset(group, Offset(from as u64))?
    };
    let Some(from) = from else { return Ok(None) };
    wal.next_written_since(group, from, oldest_ms)?.map(|index| base_offset(wal, group, index)).transpose()
}

/// Where the entries begin that hold the newest `bytes` of the log. `None` if it has fewer.
pub(crate) fn first_of_newest(wal: &Wal, group: GroupId, bytes: u64) -> Result<Option<i64>, ReadError> {
    let group = group.to_wal();
    wal.index_keeping(group, bytes)?.map(|index| base_offset(wal, group, index)).transpose()
}

/// Where the newest entries begin that have less than `bytes` together.
pub(crate) fn first_within_newest(wal: &Wal, group: GroupId, bytes: u64) -> Result<i64, ReadError> {
    let Some(index) = wal.index_keeping(group.to_wal(), bytes)? else { return Ok(0) };
    Ok(wal.base_offset_at(group.to_wal(), index.next())?.map_or(i64::MAX, |base| base.0 as i64))
}

/// The end of the batches of the clean section that are all older than `oldest_ms`. `None` if that is the
/// whole section.
fn first_young_in_section(
    wal: &Wal,
    view: &PartitionView,
    section: &CleanSection,
    oldest_ms: i64,
) -> Result<Option<i64>, ReadError> {
    let mut start = 0;
    for segment in section.segments_from(view.log_start()) {
        let page = in_segment(wal, view, segment, |segment| {
            let first = page_at(wal, segment, view.log_start())?;
            let Some(index) = wal.next_written_since(segment, first, oldest_ms)? else { return Ok(None) };
            Ok(wal.scan(segment, index, ReadLimit { max_bytes: 1, max_records: 1 })?.pop())
        })?;
        let Some(page) = page.map(|stored| stored.record) else {
            start = segment.end;
            continue;
        };
        if page.index.0 > 1 {
            start = page.base_offset.0 as i64;
        }
        // A small table has a single page, which is always young.
        let headers =
            slices::headers::<BATCH_HEADER_BYTES>(&page.payload).map_while(|it| BatchHeader::parse(&it).ok());
        let old = headers.take_while(|header| (0..oldest_ms).contains(&header.max_timestamp_ms));
        return Ok(Some(old.last().map_or(start, |header| header.next_offset())));
    }
    Ok(None)
}

/// What the log leaves of these bytes.
fn beside_log(wal: &Wal, view: &PartitionView, bytes: u64) -> Result<u64, ReadError> {
    match wal.log_bytes(view.group.to_wal()) {
        Err(ReadError::UnknownGroup(_)) => Ok(bytes),
        log_bytes => Ok(bytes.saturating_sub(log_bytes?)),
    }
}

/// Where the pages begin that hold the newest bytes of the clean section; 0 if all of them are needed.
fn first_of_newest_in_section(
    wal: &Wal,
    view: &PartitionView,
    section: &CleanSection,
    mut left_bytes: u64,
) -> Result<i64, ReadError> {
    for segment in section.segments.iter().rev() {
        if left_bytes <= segment.bytes {
            return in_segment(wal, view, segment, |segment| {
                wal.index_keeping(segment, left_bytes)?
                    .map_or(Ok(0), |index| base_offset(wal, segment, index))
            });
        }
        left_bytes -= segment.bytes;
    }
    Ok(0)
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
