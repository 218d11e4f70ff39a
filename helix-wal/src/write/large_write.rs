//! Writes a large record in pieces, so that the records of other groups don't wait for all of it.
//!
//! Its frame gets a place a little after the end of the log. While the payload is written there, other
//! records fill the gap. In the end a mark covers the rest of the gap, and the header makes the frame a part
//! of the log.

use std::collections::{HashSet, VecDeque};
use std::io::{self, IoSlice};

use crate::disk::DiskFile;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader};
use crate::format::segment::{BLOCK_BYTES, zeros_after};
use crate::payload::Payload;
use crate::record::{Record, RecordKind};
use crate::shared::AppendUnit;
use crate::types::GroupId;

const HEADER: u64 = FRAME_HEADER_BYTES as u64;

/// Part of a segment that is set aside for a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Place {
    /// The place of a frame after the end of the log. Its payload begins with a block, so that no block holds
    /// both the payload and other records.
    pub(crate) fn after(log_end: u64, header: &FrameHeader) -> Self {
        let gap = u64::from(header.payload_len) / 32;
        let from = (log_end + gap + HEADER).next_multiple_of(BLOCK_BYTES) - HEADER;
        Self { from, to: from + header.frame_bytes() }
    }

    pub(crate) fn payload_at(&self) -> u64 {
        self.from + HEADER
    }

    /// Whether a frame fits between the end of the log and this place, and leaves either nothing or room for
    /// a mark.
    pub(crate) fn allows(&self, log_end: u64, frame_bytes: u64) -> bool {
        let end = log_end + frame_bytes;
        end == self.from || end + HEADER <= self.from
    }
}

/// A large record while its payload is written.
pub(crate) struct LargeWrite {
    pub(crate) unit: AppendUnit,
    pub(crate) place: Place,
    written_bytes: usize,
    /// Later units that have to be written after it, and their groups.
    waiting: VecDeque<AppendUnit>,
    groups: HashSet<GroupId>,
}

/// Whether the record is worth writing in pieces.
pub(crate) fn is_large(record: &Record, large_bytes: usize) -> bool {
    record.payload.len() >= large_bytes && matches!(record.kind, RecordKind::Entry { .. })
}

impl LargeWrite {
    pub(crate) fn new(unit: AppendUnit, place: Place) -> Self {
        let groups = unit.records.iter().map(|record| record.group).collect();
        Self { unit, place, written_bytes: 0, waiting: VecDeque::new(), groups }
    }

    /// Keeps a unit back that must follow the record: one of the same group, or a sync of everything before
    /// it. Other units are returned.
    pub(crate) fn keep_back(&mut self, unit: AppendUnit, is_large: bool) -> Option<AppendUnit> {
        let follows = unit.records.iter().any(|record| self.groups.contains(&record.group));
        if !(follows || is_large || unit.records.is_empty()) {
            return Some(unit);
        }
        self.groups.extend(unit.records.iter().map(|record| record.group));
        self.waiting.push_back(unit);
        None
    }

    /// Writes the next piece of the payload, in whole blocks, to a file of `capacity` bytes. Returns whether
    /// all of it is written.
    pub(crate) fn write_piece(
        &mut self,
        file: &dyn DiskFile,
        piece_bytes: usize,
        capacity: u64,
    ) -> io::Result<bool> {
        let Some(record) = self.unit.records.first() else { return Ok(true) };
        let (from, payload) = (self.written_bytes, &record.payload);
        let to = payload.len().min(from + piece_bytes.next_multiple_of(BLOCK_BYTES as usize));
        if from < to {
            let payload_at = self.place.payload_at();
            let (position, end) = (payload_at + from as u64, payload_at + to as u64);
            let zeros = [0; BLOCK_BYTES as usize];
            let mut slices = slices(payload, from, to);
            slices.push(IoSlice::new(&zeros[..zeros_after(position, end, capacity)]));
            file.write_vectored_at(&slices, position)?;
        }
        self.written_bytes = to;
        Ok(to == payload.len())
    }

    /// The record, and the units that waited for it.
    pub(crate) fn into_parts(self) -> (AppendUnit, VecDeque<AppendUnit>) {
        (self.unit, self.waiting)
    }
}

/// The bytes of a payload from `from` to `to`.
fn slices(payload: &Payload, from: usize, to: usize) -> Vec<IoSlice<'_>> {
    let mut at = 0;
    let mut slices = Vec::new();
    for chunk in payload.chunks() {
        let end = at + chunk.len();
        if at < to && end > from {
            slices.push(IoSlice::new(&chunk[from.max(at) - at..to.min(end) - at]));
        }
        at = end;
    }
    slices
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::Lsn;

    #[test]
    fn pieces_of_a_payload_cover_all_of_its_chunks() {
        let payload = Payload::from_chunks(vec!["abc".into(), "defgh".into(), "i".into()]);
        let piece = |from, to| -> Vec<u8> {
            slices(&payload, from, to).iter().flat_map(|slice| slice.iter().copied()).collect()
        };
        assert_eq!((piece(0, 9), piece(0, 3)), (b"abcdefghi".to_vec(), b"abc".to_vec()));
        assert_eq!(
            (piece(2, 4), piece(3, 8), piece(8, 9)),
            (b"cd".to_vec(), b"defgh".to_vec(), b"i".to_vec())
        );
    }

    #[test]
    fn a_place_begins_its_payload_with_a_block_and_leaves_a_gap() {
        let mut header = FrameHeader::mark(Lsn(1), Lsn(1));
        header.payload_len = 1 << 20;
        for log_end in [64, 4000, 4096, 8184] {
            let place = Place::after(log_end, &header);
            assert_eq!((place.from + HEADER) % BLOCK_BYTES, 0);
            assert!(place.from - log_end >= (1 << 20) / 32 && place.to - place.from == header.frame_bytes());
        }
        let place = Place { from: 1000, to: 2000 };
        assert!(place.allows(500, 500) && place.allows(500, 404));
        assert!(!place.allows(500, 408) && !place.allows(500, 504));
    }

    #[test]
    fn zeros_fill_what_is_left_of_a_gap() {
        assert_eq!(Bytes::from(vec![0; 3]), Payload::zeros(3).to_bytes());
        assert!(Payload::zeros(300_000).verify());
    }
}
