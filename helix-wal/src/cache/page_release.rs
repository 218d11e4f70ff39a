//! Gives the pages of segments back to the system, unless a reader or the sorting still needs them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::entry_index::GroupLog;
use crate::format::segment::Segment;
use crate::format::segment_index::GroupContents;
use crate::shared::WalShared;
use crate::types::{Offset, SegmentId};

/// Cached segments are new ones, so only this many of a group's newest ranges can be in them.
const NEWEST_RANGES: usize = 1024;

/// Starts writing a range to the disk, and gives back the pages of ranges that are on disk by now.
pub(crate) fn write_back(
    shared: &WalShared,
    segment: &Arc<Segment>,
    position: u64,
    len: u64,
) -> io::Result<()> {
    segment.file.start_writeback(position, len)?;
    let is_unfinished = |earlier: &Segment, position, len| earlier.file.is_writing_back(position, len);
    for (written, end) in shared.page_cache.writing_back(segment, position + len, len, is_unfinished) {
        if written.cache_state.awaits_sorting.load(Ordering::Relaxed) {
            continue;
        }
        let end = end.min(first_unread_position(shared, written.id).unwrap_or(u64::MAX));
        if end > 0 {
            written.file.drop_cached(end)?;
        }
    }
    Ok(())
}

/// Drops the sealed segments from the page cache that are unlikely to be read.
pub(crate) fn release_sealed(shared: &WalShared) {
    for leaving in shared.page_cache.take_leaving(|segment| first_unread_position(shared, segment).is_some())
    {
        drop_pages(&leaving);
    }
}

/// Records have moved to a copy. Its pages stay only for readers that have yet to reach them.
pub(crate) fn release_copy(shared: &WalShared, copy: SegmentId) {
    let entry = shared.index.read().segments.get(&copy).map(|it| (Arc::clone(&it.segment), it.file_bytes));
    let Some((segment, file_bytes)) = entry else { return };
    if first_unread_position(shared, copy).is_some() {
        shared.page_cache.enter(&segment, file_bytes);
    } else {
        drop_pages(&segment);
    }
}

fn drop_pages(segment: &Segment) {
    // Only a hint; pages left in the cache do no harm.
    if let Err(error) = segment.file.drop_cached(u64::MAX) {
        tracing::debug!(%error, segment = %segment.id, "dropping a segment from the page cache");
    }
}

/// Where the first entry lies that a reader waits for; in a sealed segment, anywhere counts as 0.
fn first_unread_position(shared: &WalShared, segment: SegmentId) -> Option<u64> {
    let first_unread = &shared.options.first_unread;
    let index = shared.index.read();
    let entry = index.segments.get(&segment)?;
    if let Some(dense) = entry.dense() {
        let groups = dense.groups.iter();
        return groups.filter_map(|(group, contents)| position_of(contents, first_unread(*group)?)).min();
    }
    let is_unread = |group| Some(has_entries_in(index.groups.get(&group)?, first_unread(group)?, segment));
    entry.sealed_groups().iter().any(|group| is_unread(*group) == Some(true)).then_some(0)
}

fn position_of(contents: &GroupContents, offset: Offset) -> Option<u64> {
    contents.runs.iter().find_map(|run| {
        let at = run.entries.partition_point(|entry| entry.next_offset() <= offset);
        run.entries.get(at).map(|entry| entry.position)
    })
}

fn has_entries_in(log: &GroupLog, from: Offset, segment: SegmentId) -> bool {
    let newest = log.ranges.iter().rev().take(NEWEST_RANGES);
    newest.take_while(|range| range.run.next_offset > from).any(|range| range.segment == segment)
}
