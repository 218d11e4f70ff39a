//! Reads all sealed segments in turn, to find damage before a reader needs the records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::damage::damaged_in;
use crate::entry_index::{Hole, SegmentContents};
use crate::error::ReadError;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::segment::{SEGMENT_HEADER_BYTES, Segment};
use crate::paging::lookup::ranges_within;
use crate::range::Range;
use crate::recovered::DamagedRange;
use crate::recovery::scan::directory_of;
use crate::shared::WalShared;
use crate::types::SegmentId;

const STEP_BYTES: u64 = 4 << 20;

/// Where [`Wal::scrub`](crate::Wal::scrub) continues, also in a later process. Any numbers are safe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubCursor {
    /// The lowest segment that is left in this round.
    pub segment: SegmentId,
    /// Its next frame.
    pub position: u64,
    /// The round ends with this one. Otherwise it might never return to the oldest.
    pub last_segment: SegmentId,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubReport {
    /// Bytes of files that the cursor has passed; 0 at the end of a round.
    pub bytes: u64,
    /// Live entries that cannot be read.
    pub damaged: Vec<DamagedRange>,
}

pub(crate) fn step(shared: &WalShared, cursor: &mut ScrubCursor) -> Result<ScrubReport, ReadError> {
    let Some((segment, data_end, file_bytes)) = next_segment(shared, cursor) else {
        return Ok(ScrubReport::default());
    };
    let from = if segment.id == cursor.segment { cursor.position.min(data_end) } else { 0 };
    (cursor.segment, cursor.position) = (SegmentId(segment.id.0 + 1), 0);
    let (end, damaged) = match sound_frames(&segment, from.max(SEGMENT_HEADER_BYTES), data_end) {
        Some(end) if end < data_end => {
            (cursor.segment, cursor.position) = (segment.id, end);
            (end, Vec::new())
        }
        Some(_) => (file_bytes, Vec::new()),
        None => (file_bytes, damaged_entries(shared, &segment)?),
    };
    if !segment.cache_state.listed.load(Ordering::Relaxed) {
        segment.file.drop_cached(u64::MAX)?;
    }
    Ok(ScrubReport { bytes: end.saturating_sub(from), damaged })
}

/// With the end of its frames and of its file. At the end of a round, it begins the next.
fn next_segment(shared: &WalShared, cursor: &mut ScrubCursor) -> Option<(Arc<Segment>, u64, u64)> {
    let index = shared.index.read();
    let mut left = index.segments.range(cursor.segment..).take_while(|(id, _)| **id <= cursor.last_segment);
    let found = left.find_map(|(_, entry)| match &entry.contents {
        SegmentContents::Sealed(sealed) => {
            Some((Arc::clone(&entry.segment), sealed.extent.data_end, entry.file_bytes))
        }
        _ => None,
    });
    if found.is_none() {
        *cursor = ScrubCursor {
            last_segment: index.segments.keys().next_back().copied().unwrap_or_default(),
            ..ScrubCursor::default()
        };
    }
    found
}

/// Checks the frames that begin within a step, and returns their end. `None` if one is unreadable.
fn sound_frames(segment: &Segment, from: u64, data_end: u64) -> Option<u64> {
    let read = |position: u64, len: u64| {
        segment.file.read_new(len.min(data_end.saturating_sub(position)) as usize, position).ok()
    };
    let (bytes, mut position) = (read(from, STEP_BYTES + FRAME_HEADER_BYTES as u64)?, from);
    while position < data_end.min(from + STEP_BYTES) {
        let frame = bytes.get((position - from) as usize..)?;
        let header = FrameHeader::decode(frame, &segment.seed, position)?;
        let checksum = match frame.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + header.payload_len as usize) {
            Some(payload) => crc32fast::hash(payload),
            None => crc32fast::hash(&read(position + FRAME_HEADER_BYTES as u64, header.payload_len.into())?),
        };
        position += (checksum == header.payload_crc).then(|| header.frame_bytes())?;
    }
    Some(position)
}

/// A bad frame may be a dead one, so the index decides.
fn damaged_entries(shared: &WalShared, segment: &Segment) -> Result<Vec<DamagedRange>, ReadError> {
    let mut damaged = Vec::new();
    for run in directory_of(segment)?.runs {
        for range in
            ranges_within(shared, &Range::new(segment.id, run))?.iter().filter(|it| it.segment == segment.id)
        {
            let holes = match damaged_in(shared, range, range.first) {
                Err(ReadError::UnknownGroup(_)) => break,
                other => other?,
            };
            damaged.extend(holes.into_iter().map(|Hole { first, last }| DamagedRange {
                group: run.group,
                first,
                last,
            }));
        }
    }
    Ok(damaged)
}
