//! How readers reach the head of a compacted partition and its segments.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_raft::Index;
use helix_wal::{GroupId, LogIndex, Offset, ReadError, Wal};

use crate::entry::ToWal;
use crate::partition::head::{CleanedSegment, CleanedSegmentId, Head};
use crate::partition::view::PartitionView;

/// The index under which damage in a head is reported. No entry has it.
pub(crate) const HEAD_INDEX: Index = Index::ZERO;

/// Reads with the current head, and again if that changes meanwhile: its cleaned segments, or the log after
/// it, may be gone.
pub(super) fn with_head<T>(view: &PartitionView, read: impl Fn(&Head) -> T) -> T {
    loop {
        let head = view.head();
        let result = read(&head);
        if Arc::ptr_eq(&head, &view.head()) {
            return result;
        }
    }
}

/// Whether the WAL has all pages of a cleaned segment. Reads none of them.
pub(crate) fn is_complete(wal: &Wal, segment: &CleanedSegment) -> bool {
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
pub(crate) fn loose_segments(wal: &Wal, views: &[Arc<PartitionView>]) -> usize {
    let mut segments: BTreeSet<CleanedSegmentId> =
        wal.groups().into_iter().filter_map(CleanedSegmentId::of).collect();
    for view in views {
        view.head().segments.iter().for_each(|segment| _ = segments.remove(&segment.id));
    }
    segments.len()
}

/// Reads from the WAL group of a cleaned segment. Its damage becomes that of the partition's head.
pub(super) fn in_segment<T>(
    wal: &Wal,
    view: &PartitionView,
    segment: &CleanedSegment,
    read: impl FnOnce(GroupId) -> Result<T, ReadError>,
) -> Result<T, ReadError> {
    match is_complete(wal, segment).then(|| read(segment.id.group())) {
        None | Some(Err(ReadError::Damaged { .. } | ReadError::UnknownGroup(_))) => {
            Err(ReadError::Damaged { group: view.group.to_wal(), index: HEAD_INDEX.to_wal() })
        }
        Some(result) => result,
    }
}
