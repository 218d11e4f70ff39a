//! Corrects frame headers of an unsealed segment in which a single byte is wrong.
//!
//! Only its header tells whose a frame is. Without it, any group could have lost the end of its log there.

use std::io;

use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::segment::{SEGMENT_HEADER_BYTES, Segment};
use crate::recovery::scan::{Item, Scan};
use crate::types::Lsn;

/// Writes the corrected headers back. Returns whether there were any.
pub(super) fn mend_headers(segment: &Segment, scan: &Scan) -> io::Result<bool> {
    // The LSNs of copies are not consecutive.
    let Some(header) = scan.valid_header().filter(|header| !header.rewritten) else { return Ok(false) };
    let (mut position, mut lsn, mut is_mended) = (SEGMENT_HEADER_BYTES, header.first_lsn, false);
    for item in &scan.items {
        match item {
            Item::Frame(frame) => (position, lsn) = (frame.end(), frame.header.lsn.next()),
            Item::Gap { from, to } => is_mended |= mend_header(segment, *from..*to, lsn)?,
        }
    }
    Ok(mend_header(segment, position..scan.file_bytes, lsn)? || is_mended)
}

/// Mends the frame with this LSN at the start of `room`.
fn mend_header(segment: &Segment, room: std::ops::Range<u64>, lsn: Lsn) -> io::Result<bool> {
    let mut stored = [0; FRAME_HEADER_BYTES];
    if segment.file.read_at(&mut stored, room.start)? < FRAME_HEADER_BYTES {
        return Ok(false);
    }
    let fits = |header: &FrameHeader| {
        room.start + FRAME_HEADER_BYTES as u64 + u64::from(header.payload_len) <= room.end
    };
    let Some(header) = FrameHeader::correct(&stored, &segment.seed, room.start, lsn).filter(fits) else {
        return Ok(false);
    };
    tracing::warn!(segment = %segment.id, position = room.start, "correcting a corrupt byte in the header of a frame");
    segment.file.write_at(&header.encode(&segment.seed, room.start), room.start)?;
    Ok(true)
}
