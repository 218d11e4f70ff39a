//! Reads what a partition has stored: records, times and sizes. Nothing else asks the WAL about a partition's
//! records. All of it may block on the disk, except this file and [`dirt`].

pub(crate) mod aborted;
pub(crate) mod by_time;
pub(crate) mod clean_section;
pub(crate) mod dirt;
pub(crate) mod limits;
pub(crate) mod lost_markers;
pub(crate) mod records;
pub(crate) mod room;
pub(crate) mod salvage;

use helix_wal::Wal;

use crate::entry::ToWal;
use crate::partition::view::PartitionView;

/// The bytes that a partition takes on this node's disk; `None` if it has no log here.
pub(crate) fn stored_bytes(wal: &Wal, view: &PartitionView) -> Option<u64> {
    wal.bounds(view.group.to_wal()).map(|bounds| bounds.bytes + view.clean_section().bytes())
}

/// Only the store has the records from the log start up to this offset. It is 0 without segments.
pub(crate) fn trimmed_end(wal: &Wal, view: &PartitionView) -> i64 {
    if view.segments().last().is_none() {
        return 0;
    }
    wal.bounds(view.group.to_wal())
        .map_or(0, |log| log.start_offset.0 as i64)
        .max(view.segments().attached_end())
}

/// The first offset that is on this node's disk.
pub(crate) fn local_start(wal: &Wal, view: &PartitionView) -> i64 {
    trimmed_end(wal, view).max(view.log_start())
}
