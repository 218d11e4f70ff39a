//! Reads what a partition has stored: records, times and sizes. Nothing else asks the WAL about a partition's
//! records. All of it may block on the disk, except this file and [`dirt`].

pub mod aborted;
pub mod by_time;
pub mod clean_section;
pub mod dirt;
pub mod last_record;
pub mod limits;
pub(crate) mod lost_markers;
pub mod records;
pub(crate) mod room;
pub mod salvage;
pub mod slices;

use helix_platform::entry::ToWal;
use helix_wal::Wal;

use crate::partition::view::PartitionView;

/// The bytes that a partition takes on this node's disk; `None` if it has no log here.
pub fn stored_bytes(wal: &Wal, view: &PartitionView) -> Option<u64> {
    wal.bounds(view.group.to_wal()).map(|bounds| bounds.bytes + view.clean_section().bytes())
}

/// Only the store has the records from the log start up to this offset. It is 0 without segments.
pub fn trimmed_end(wal: &Wal, view: &PartitionView) -> i64 {
    if view.segments().last().is_none() {
        return 0;
    }
    wal.bounds(view.group.to_wal())
        .map_or(0, |log| log.start_offset.0 as i64)
        .max(view.segments().attached_end())
}

/// The first offset that is on this node's disk.
pub fn local_start(wal: &Wal, view: &PartitionView) -> i64 {
    trimmed_end(wal, view).max(view.log_start())
}
