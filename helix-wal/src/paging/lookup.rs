//! Finds the ranges of a log, in memory or in pages. A damaged page is replaced by what the footers say.
//!
//! Pages are read without the lock, so a range that was found may have moved or died meanwhile.

use std::io;
use std::sync::Arc;

use super::page::{Page, PageFile, Wanted};
use crate::entry_index::{GroupLog, LogStart};
use crate::error::ReadError;
use crate::format::fields::damaged;
use crate::format::meta::RunSummary;
use crate::range::Range;
use crate::recovery::scan::directory_of;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, SegmentId};

/// Reads the page of a paged range. `None` if the log has changed there: the caller must look again.
pub(crate) fn in_page<T>(
    shared: &WalShared,
    part: &Range,
    read: impl FnOnce(&Page, &PageFile) -> io::Result<T>,
) -> io::Result<Option<T>> {
    let found = {
        let index = shared.index.read();
        let current = index.groups.get(&part.run.group).and_then(|log| log.range_at(part.first));
        if current.and_then(|it| it.within(part)) != Some(*part) {
            return Ok(None);
        }
        index.paging.page_at(part.run.group, part.first).cloned().zip(index.paging.file.clone())
    };
    match found.ok_or_else(damaged).and_then(|(page, file)| read(&page, &file)) {
        Ok(found) => Ok(Some(found)),
        Err(error) => restore(shared, part.run.group, part.first, &error).map(|()| None),
    }
}

/// The first wanted range that ends at or above `from`. It may be a paged one.
pub(crate) fn in_memory(
    shared: &WalShared,
    group: GroupId,
    from: LogIndex,
    wanted: Wanted<'_>,
) -> Result<Option<Range>, ReadError> {
    let index = shared.index.read();
    let ranges = &index.groups.get(&group).ok_or(ReadError::UnknownGroup(group))?.ranges;
    Ok(match wanted {
        Wanted::From(accepts) => ranges.get(ranges.partition_point(|it| it.last < from || !accepts(it))),
        Wanted::Any(accepts) => {
            ranges.range(ranges.partition_point(|it| it.last < from)..).find(|it| accepts(it))
        }
    }
    .copied())
}

/// The same, but never a paged one.
pub(crate) fn first_range(
    shared: &WalShared,
    group: GroupId,
    mut from: LogIndex,
    wanted: Wanted<'_>,
) -> Result<Option<Range>, ReadError> {
    loop {
        let part = match in_memory(shared, group, from, wanted)? {
            Some(part) if part.is_paged() => part,
            other => return Ok(other),
        };
        let Some(found) = in_page(shared, &part, |page, file| page.find(file, from.max(part.first), wanted))?
        else {
            continue;
        };
        match found.and_then(|range| range.within(&part)) {
            Some(range) => return Ok(Some(range)),
            None => from = part.last.next(),
        }
    }
}

/// The live ranges at the indexes of `bounds`; no paged ones.
pub(crate) fn ranges_within(shared: &WalShared, bounds: &Range) -> io::Result<Vec<Range>> {
    let (mut ranges, mut left) = (Vec::new(), *bounds);
    while let Ok(Some(next)) = in_memory(shared, left.run.group, left.first, Wanted::ALL)
        && let Some(part) = next.within(&left)
    {
        let found = if part.is_paged() {
            in_page(shared, &part, |page, file| page.ranges(file, &part))?
        } else {
            Some(vec![part])
        };
        if let Some(found) = found {
            ranges.extend(found);
            left.first = part.last.next();
        }
    }
    Ok(ranges)
}

/// How many entries of a run are read from this segment.
pub(crate) fn live_entries(shared: &WalShared, segment: SegmentId, run: &RunSummary) -> io::Result<u64> {
    let ranges = ranges_within(shared, &Range::new(segment, *run))?;
    Ok(ranges.iter().filter(|range| range.segment == segment).map(Range::count).sum())
}

/// Brings the paged range at this index back into memory, unless the log changes meanwhile.
pub(crate) fn restore(shared: &WalShared, group: GroupId, at: LogIndex, error: &io::Error) -> io::Result<()> {
    let Some(part) = in_memory(shared, group, at, Wanted::ALL).ok().flatten().filter(Range::is_paged) else {
        return Ok(());
    };
    tracing::warn!(%group, %error, "rebuilding a page of the index from the footers of its segments");
    // If much is damaged, a start rebuilds it in less memory.
    let _removed = shared.disk.remove(crate::format::segment::CATALOG_NAME);
    let ranges = from_footers(shared, &part)?;
    let index = &mut *shared.index.write();
    if ranges.iter().all(|range| index.paging.is_used(range.segment))
        && let Some(log) = index.groups.get_mut(&group)
        && let Some(place) = log.ranges.iter().position(|it| *it == part)
    {
        let later = log.ranges.split_off(place).into_iter().skip(1);
        log.ranges.extend(ranges.into_iter().chain(later));
    }
    index.paging.is_outdated = true;
    Ok(())
}

/// Replays the runs as a start does.
fn from_footers(shared: &WalShared, part: &Range) -> io::Result<Vec<Range>> {
    let segments: Vec<_> = {
        let index = shared.index.read();
        let possible = index.paging.covered.iter().filter(|(_, it)| {
            it.paged_bytes > 0
                && it.extent.min_lsn <= part.run.last_lsn
                && part.run.first_lsn <= it.extent.max_lsn
        });
        possible.filter_map(|(id, _)| Some(Arc::clone(&index.segments.get(id)?.segment))).collect()
    };
    let mut runs = Vec::new();
    for segment in segments {
        let of_group = directory_of(&segment)?.runs.into_iter().filter(|run| run.group == part.run.group);
        runs.extend(of_group.filter_map(|run| Range::new(segment.id, run).within(part)));
    }
    runs.sort_by_key(Range::replay_order);
    let mut log = GroupLog::new(LogStart::default());
    for range in runs {
        log.truncate_from(range.first);
        log.ranges.push_back(range);
    }
    Ok(log.ranges.into())
}
