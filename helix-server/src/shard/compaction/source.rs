//! Reads the records that another replica requests for its head. Blocks on the disk.

use std::sync::Arc;

use helix_wal::ReadError;

use super::parts::CompactionParts;
use crate::partition::reader::records::{self, Stored, Wanted};
use crate::peers::codec::repair::{HeadPart, WantedRecords};

/// The first of the wanted records, from the head or from the log. `None` unless this replica has all of them.
pub(super) fn read_part(
    parts: &CompactionParts,
    wanted: WantedRecords,
) -> Result<Option<HeadPart>, ReadError> {
    let WantedRecords { group, from, end, last_epoch } = wanted;
    let Some(view) = parts.partitions.get(group) else { return Ok(None) };
    let has_all = || {
        (view.log_start()..end).contains(&from)
            && end <= view.high_watermark()
            && view.epochs().epoch_at(end - 1) == Some(last_epoch)
    };
    if !has_all() {
        return Ok(None);
    }
    let stamp = view.head().progress.stamp;
    let wanted = Wanted { group, offset: from, end, max_bytes: parts.sizes.step_bytes() };
    let Stored::Records(slice) = records::read(&parts.wal, &view, wanted, true)? else { return Ok(None) };
    let head = view.head();
    let is_unchanged = head.progress.stamp == stamp
        && has_all()
        && parts.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &view));
    // Only a head may lack all of them. A log that does is being replaced.
    let is_complete = slice.bytes > 0 || end <= head.end;
    Ok((is_unchanged && is_complete && view.may_show(&head)).then(|| HeadPart {
        gone: head.progress.gone,
        through: head.progress.through.min(view.high_watermark()),
        stamp,
        batches: slice.into_bytes(),
    }))
}
