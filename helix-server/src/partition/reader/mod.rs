//! Reads what a partition has stored: records, times and sizes. Nothing else asks the WAL about a partition's
//! records. All of it may block on the disk, except [`stored_bytes`] and [`dirt`].

pub(crate) mod aborted;
pub(crate) mod by_time;
pub(crate) mod dirt;
pub(crate) mod head;
pub(crate) mod limits;
pub(crate) mod records;
pub(crate) mod salvage;

use helix_wal::Wal;

use crate::entry::ToWal;
use crate::partition::view::PartitionView;

/// The bytes that a partition takes on this node's disk; `None` if it has no log here.
pub(crate) fn stored_bytes(wal: &Wal, view: &PartitionView) -> Option<u64> {
    wal.bounds(view.group.to_wal()).map(|bounds| bounds.bytes + view.head().bytes())
}
