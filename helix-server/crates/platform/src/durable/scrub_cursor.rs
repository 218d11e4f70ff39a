//! How far the WAL has been scrubbed. Any numbers are safe, so the file has no checksum and needs no
//! feature level.

use std::io;

use helix_wal::disk::Disk;
use helix_wal::{ScrubCursor, SegmentId};

use super::whole_file;

const FILE: &str = "scrubbed";
const TEMPORARY_FILE: &str = "scrubbed.tmp";

pub fn load(directory: &dyn Disk) -> ScrubCursor {
    let (bytes, mut cursor) =
        (whole_file::read(directory, FILE).ok().flatten().unwrap_or_default(), ScrubCursor::default());
    if let Ok(numbers) = <[[u8; 8]; 3]>::try_from(bytes.as_chunks().0) {
        let [segment, position, last] = numbers.map(u64::from_le_bytes);
        (cursor.segment, cursor.position, cursor.last_segment) =
            (SegmentId(segment), position, SegmentId(last));
    }
    cursor
}

pub fn store(directory: &dyn Disk, cursor: ScrubCursor) -> io::Result<()> {
    let numbers = [cursor.segment.0, cursor.position, cursor.last_segment.0].map(u64::to_le_bytes);
    whole_file::replace(directory, FILE, TEMPORARY_FILE, numbers.as_flattened())
}
