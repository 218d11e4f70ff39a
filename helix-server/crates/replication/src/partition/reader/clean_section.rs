//! How readers reach the clean section of a compacted partition and its segments.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::entry::ToWal;
use helix_raft::Index;
use helix_wal::{GroupId, LogIndex, Offset, ReadError, Wal};

use crate::partition::compaction::clean_section::{CleanSection, CleanedSegment, CleanedSegmentId};
use crate::partition::view::PartitionView;

/// The index under which damage in a clean section is reported. No entry has it.
pub const CLEAN_SECTION_INDEX: Index = Index::ZERO;

/// Reads with the current clean section, and again if that changes meanwhile: its cleaned segments, or the
/// log after it, may be gone.
pub(super) fn with_clean_section<T>(view: &PartitionView, read: impl Fn(&CleanSection) -> T) -> T {
    loop {
        let section = view.clean_section();
        let result = read(&section);
        if Arc::ptr_eq(&section, &view.clean_section()) {
            return result;
        }
    }
}

/// Whether the WAL has all pages of a cleaned segment. Reads none of them.
pub fn is_complete(wal: &Wal, segment: &CleanedSegment) -> bool {
    wal.bounds(segment.id.group()).is_some_and(|bounds| bounds.bytes == segment.bytes)
}

/// Whether the pages of a cleaned segment are readable from this offset on. Reads all of them.
pub(crate) fn is_sound(wal: &Wal, segment: &CleanedSegment, offset: i64) -> Result<bool, ReadError> {
    if !is_complete(wal, segment) {
        return Ok(false);
    }
    let first = page_at(wal, segment.id.group(), offset).unwrap_or(LogIndex(1));
    Ok(wal.find_unreadable(segment.id.group(), first)?.iter().all(|damaged| damaged.last < first))
}

/// The first page of a cleaned segment that ends above `offset`.
pub(super) fn page_at(wal: &Wal, segment: GroupId, offset: i64) -> Result<LogIndex, ReadError> {
    Ok(wal.index_at_offset(segment, Offset(offset as u64))?.unwrap_or(LogIndex(1)))
}

/// The number of cleaned segments in the WAL that none of these replicas names.
pub fn loose_segments(wal: &Wal, views: &[Arc<PartitionView>]) -> usize {
    let mut segments: BTreeSet<CleanedSegmentId> =
        wal.groups().into_iter().filter_map(CleanedSegmentId::of).collect();
    for view in views {
        view.clean_section().segments.iter().for_each(|segment| _ = segments.remove(&segment.id));
    }
    segments.len()
}

/// Reads from the WAL group of a cleaned segment. Its damage becomes that of the partition's clean section.
pub(super) fn in_segment<T>(
    wal: &Wal,
    view: &PartitionView,
    segment: &CleanedSegment,
    read: impl FnOnce(GroupId) -> Result<T, ReadError>,
) -> Result<T, ReadError> {
    match is_complete(wal, segment).then(|| read(segment.id.group())) {
        None | Some(Err(ReadError::Damaged { .. } | ReadError::UnknownGroup(_))) => {
            Err(ReadError::Damaged { group: view.group.to_wal(), index: CLEAN_SECTION_INDEX.to_wal() })
        }
        Some(result) => result,
    }
}
