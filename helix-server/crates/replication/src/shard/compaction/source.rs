//! Reads the records that another replica requests for its clean section. Blocks on the disk.

use std::sync::Arc;

use bytes::Bytes;
use helix_kafka::batch::BatchHeader;
use helix_kafka::batch::thin::emptied;
use helix_wal::{Payload, ReadError, Wal};

use super::parts::CompactionParts;
use crate::partition::reader::aborted;
use crate::partition::reader::records::{self, Stored, Wanted};
use crate::partition::reader::slices::{self, Slice};
use crate::partition::view::PartitionView;
use crate::peers::codec::repair::{HeadPart, WantedRecords};

/// The first of the wanted records, from the clean section or from the log. `None` unless this replica has
/// all of them.
pub(super) fn read_part(
    parts: &CompactionParts,
    wanted: WantedRecords,
) -> Result<Option<HeadPart>, ReadError> {
    let WantedRecords { group, from, end, last_epoch } = wanted;
    let Some(view) = parts.partitions.get(group) else { return Ok(None) };
    let has_all = || {
        (view.log_start()..end).contains(&from)
            && end <= view.last_stable()
            && view.epochs().epoch_at(end - 1) == Some(last_epoch)
    };
    if !has_all() {
        return Ok(None);
    }
    let stamp = view.clean_section().progress.stamp;
    let wanted = Wanted { group, offset: from, end, max_bytes: parts.sizes.step_bytes() };
    let Stored::Records(slice) =
        records::read(parts.wal(&view), &helix_wal::ReadPlan::default(), &view, wanted, true)?
    else {
        return Ok(None);
    };
    let Some((slice, _)) = aborted::among(parts.wal(&view), &view, slice, from)? else { return Ok(None) };
    let has_records = slice.bytes > 0;
    let Some(batches) = without_aborted(parts.wal(&view), &view, slice, end) else { return Ok(None) };
    let section = view.clean_section();
    let is_unchanged = section.progress.stamp == stamp
        && has_all()
        && parts.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &view));
    // Only a clean section may lack all of them. A log that does is being replaced.
    let is_complete = has_records || end <= section.end;

    Ok((is_unchanged && is_complete && view.may_show(&section)).then(|| HeadPart {
        gone: section.progress.gone,
        through: section.progress.through.min(view.high_watermark()),
        stamp,
        batches,
    }))
}

/// Empties aborted batches, and markers before the end. Their headers tell the other replica how far it has
/// come.
fn without_aborted(wal: &Wal, view: &PartitionView, slice: Slice, end: i64) -> Option<Bytes> {
    if !slice.headers().any(|header| header.is_transactional()) {
        return Some(slice.into_bytes());
    }
    let mut kept = Vec::with_capacity(slice.bytes);
    for batch in slices::batches(&Payload::from_chunks(slice.chunks)) {
        let header = BatchHeader::parse(&batch).ok()?;
        if (header.is_control() && header.next_offset() < end)
            || aborted::is_aborted(wal, view, &header).ok()??
        {
            kept.extend_from_slice(&emptied(&header));
        } else {
            kept.extend_from_slice(&batch);
        }
    }
    Some(kept.into())
}
