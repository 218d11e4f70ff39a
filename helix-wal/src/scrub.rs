//! Reads all sealed segments in turn, to find damage before a reader needs the records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::damage::{Counting, damaged_in};
use crate::entry_index::{GroupLog, Hole, SegmentContents};
use crate::error::ReadError;
use crate::format::footer::Extent;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::segment::{SEGMENT_HEADER_BYTES, Segment};
use crate::paging::lookup::first_range;
use crate::paging::page::Wanted;
use crate::recovered::DamagedRange;
use crate::segment_reader::read_state;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, SegmentId};

const STEP_BYTES: u64 = 4 << 20;

/// Where [`Wal::scrub`](crate::Wal::scrub) continues, also in a later process. Any numbers are safe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
pub struct ScrubReport {
    /// Bytes of files that the cursor has passed; 0 at the end of a round.
    pub bytes: u64,
    /// Live entries that cannot be read.
    pub damaged: Vec<DamagedRange>,
    /// Groups whose snapshot or checkpoint cannot be read.
    pub damaged_states: Vec<GroupId>,
}

pub(crate) fn step(shared: &WalShared, cursor: &mut ScrubCursor) -> Result<ScrubReport, ReadError> {
    let Some((segment, extent @ Extent { data_end, .. }, file_bytes)) = next_segment(shared, cursor) else {
        return Ok(ScrubReport::default());
    };
    let from = if segment.id == cursor.segment { cursor.position.min(data_end) } else { 0 };
    (cursor.segment, cursor.position) = (SegmentId(segment.id.0 + 1), 0);
    let (end, found) = match sound_frames(&segment, from.max(SEGMENT_HEADER_BYTES), data_end) {
        Some(end) if end < data_end => {
            (cursor.segment, cursor.position) = (segment.id, end);
            (end, ScrubReport::default())
        }
        Some(_) => (file_bytes, ScrubReport::default()),
        None => (file_bytes, find_damage(shared, &segment, extent)?),
    };
    if !segment.cache_state.listed.load(Ordering::Relaxed) {
        segment.file.drop_cached(u64::MAX)?;
    }
    Ok(ScrubReport { bytes: end.saturating_sub(from), ..found })
}

/// With the end of its frames and of its file. At the end of a round, it begins the next.
fn next_segment(shared: &WalShared, cursor: &mut ScrubCursor) -> Option<(Arc<Segment>, Extent, u64)> {
    let index = shared.index.read();
    let mut left = index.segments.range(cursor.segment..).take_while(|(id, _)| **id <= cursor.last_segment);
    let found = left.find_map(|(_, entry)| match &entry.contents {
        SegmentContents::Sealed(sealed) => {
            Some((Arc::clone(&entry.segment), sealed.extent, entry.file_bytes))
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

/// A bad frame may be a dead one, and the footer may be lost too, so the index decides.
fn find_damage(shared: &WalShared, segment: &Segment, extent: Extent) -> Result<ScrubReport, ReadError> {
    let mut report = ScrubReport::default();
    let groups = BTreeSet::from_iter(shared.index.read().groups.keys().copied());
    for group in groups {
        match damaged_entries(shared, group, segment.id, extent) {
            Err(ReadError::UnknownGroup(_)) => continue,
            holes => report.damaged.extend(holes?.into_iter().map(|Hole { first, last }| DamagedRange {
                group,
                first,
                last,
            })),
        }
        let states = Vec::from_iter(
            shared.index.read().groups.get(&group).into_iter().flat_map(GroupLog::states).copied(),
        );
        if states
            .iter()
            .any(|it| it.segment == segment.id && !matches!(read_state(segment, &it.meta), Ok(Some(_))))
        {
            report.damaged_states.push(group);
        }
    }
    Ok(report)
}

fn damaged_entries(
    shared: &WalShared,
    group: GroupId,
    segment: SegmentId,
    extent: Extent,
) -> Result<Vec<Hole>, ReadError> {
    let (mut holes, mut from) = (Vec::new(), LogIndex(0));
    while let Some(range) =
        first_range(shared, group, from, Wanted::From(&|it| it.run.last_lsn >= extent.min_lsn))?
        && range.run.first_lsn <= extent.max_lsn
    {
        if range.segment == segment {
            holes.extend(damaged_in(shared, &range, range.first, Counting::Unreadable)?);
        }
        from = range.last.next();
    }
    Ok(holes)
}
