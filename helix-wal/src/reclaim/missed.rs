//! Decides whether a segment that sorting has missed is worth it.

use std::io;
use std::sync::Arc;

use super::sorting::{Scattered, Unsorted, enough_pieces, min_pieces};
use crate::entry_index::SegmentContents;
use crate::format::footer::load_entries;
use crate::format::meta::RunSummary;
use crate::format::segment_index::{Run, SegmentIndex};
use crate::paging::lookup::live_entries;
use crate::recovery::scan::directory_of;
use crate::shared::WalShared;
use crate::types::SegmentId;

/// Judges a segment that has left the queue, by the live runs in its footer.
pub(crate) fn examine(shared: &WalShared, id: SegmentId) -> io::Result<Option<Unsorted>> {
    let segment = shared.index.read().segments.get(&id).and_then(|entry| match &entry.contents {
        SegmentContents::Sealed(sealed) if !sealed.damaged && !sealed.repair => {
            Some(Arc::clone(&entry.segment))
        }
        _ => None,
    });
    let Some(segment) = segment else { return Ok(None) };
    let (directory, mut index) = (directory_of(&segment)?, SegmentIndex::default());
    let is_possible = |run: &&RunSummary| {
        run.count >= min_pieces(directory.runs.len())
            && run.bytes / run.count < shared.options.sort_below_bytes
    };
    if directory.runs.iter().filter(is_possible).map(|run| run.count).sum::<u64>()
        < enough_pieces(&shared.options)
    {
        return Ok(None);
    }
    segment
        .file
        .will_read_parts(directory.data_end, segment.file.len_bytes()?.saturating_sub(directory.data_end))?;
    for run in &directory.runs {
        let RunSummary { group, first, prev_term, bytes, max_timestamp_ms, .. } = *run;
        if live_entries(shared, id, run)? > 0
            && let Some(entries) =
                load_entries(&*segment.file, run.entries_position, run.count, run.entries_crc)?
        {
            index.groups.entry(group).or_default().runs.push(Run {
                first,
                prev_term,
                entries,
                bytes,
                max_timestamp_ms,
            });
        }
    }
    let Some(scattered) = Scattered::of(shared, &segment, &index) else { return Ok(None) };
    // Otherwise each piece would be a request to the disk.
    segment.file.will_read_parts(0, directory.data_end)?;
    Ok(Some(Unsorted { segment: Arc::downgrade(&segment), id, scattered }))
}
