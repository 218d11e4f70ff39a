//! How entries are read: calls, memory, and mismatches with the index.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::*;
use crate::cache::chunk_cache::CHUNK_BYTES;
use crate::disk::DiskFile;
use crate::format::meta::StateKind;
use crate::types::{Lsn, Offset, SegmentId, Term};

/// A read-only file that records how it is read.
#[derive(Default)]
struct Watched {
    bytes: Vec<u8>,
    reads: Mutex<Vec<(u64, usize)>>,
    /// Ranges announced by `will_read`, each with the number of reads before it.
    announced: Mutex<Vec<(u64, u64, usize)>>,
    lengths_asked: AtomicU64,
}

impl DiskFile for Watched {
    fn write_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.reads.lock().push((position, buffer.len()));
        let rest = self.bytes.get(position as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn start_writeback(&self, _: u64, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn will_read(&self, position: u64, len: u64) -> io::Result<()> {
        self.announced.lock().push((position, len, self.reads.lock().len()));
        Err(io::ErrorKind::Unsupported.into())
    }

    fn drop_cached(&self, _end: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len_bytes(&self) -> io::Result<u64> {
        self.lengths_asked.fetch_add(1, Ordering::Relaxed);
        Ok(self.bytes.len() as u64)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

const GROUP: GroupId = GroupId(1);

/// Entries of the group from index 1 on, at these positions and with payloads of these sizes, all zeros.
fn entries_at(places: &[(u64, usize)]) -> (Arc<Watched>, Arc<Segment>, Vec<EntryMeta>) {
    let seed = Segment::new(SegmentId(1), Arc::new(Watched::default()));
    let mut file = Watched::default();
    let mut metas = Vec::new();
    for ((position, size), index) in places.iter().copied().zip(1..) {
        let record = Record {
            group: GROUP,
            kind: RecordKind::Entry { tag: 0 },
            index: LogIndex(index),
            term: Term(1),
            prev_term: Term(1),
            base_offset: Offset(0),
            offset_count: 0,
            max_timestamp_ms: 0,
            payload: Payload::from_chunks(vec![Bytes::from(vec![0; size])]),
        };
        let header = FrameHeader::of(&record, Lsn(index), Lsn(0), Lsn(0));
        let (from, to) = (position as usize, (position + header.frame_bytes()) as usize);
        file.bytes.resize(file.bytes.len().max(to), 0);
        file.bytes[from..from + FRAME_HEADER_BYTES].copy_from_slice(&header.encode(&seed.seed, position));
        metas.push(EntryMeta::of(&header, position));
    }
    let file = Arc::new(file);
    (Arc::clone(&file), Segment::new(SegmentId(1), file), metas)
}

/// The read calls for these entries.
fn calls(places: &[(u64, usize)], mode: ReadMode<'_>) -> Vec<(u64, usize)> {
    let (file, segment, metas) = entries_at(places);
    let mut records = Vec::new();
    read_entries(&segment, GROUP, LogIndex(1), &metas, mode, &mut records).unwrap();
    assert!(records.iter().map(|stored| stored.record.index.0).eq(1..=places.len() as u64));
    assert!(records.iter().zip(places).all(|(stored, (_, size))| stored.record.payload.len() == *size));
    file.reads.lock().clone()
}

#[test]
fn neighbours_are_read_with_one_call() {
    let calls = |places: &[(u64, usize)]| calls(places, ReadMode::UNCACHED);
    assert_eq!(calls(&[(64, 0), (160, 0), (256, 0)]), [(64, 288)]);
    let near = 160 + MAX_GAP_BYTES;
    assert_eq!(calls(&[(64, 0), (near, 0)]), [(64, 96 + MAX_GAP_BYTES as usize + 96)]);
    assert_eq!(calls(&[(64, 0), (near + 8, 0)]), [(64, 96), (near + 8, 96)]);
    assert_eq!(calls(&[(256, 0), (160, 0)]), [(256, 96), (160, 96)], "copied entries may be out of order");
    let half = (MAX_CALL_BYTES / 2) as usize;
    let large = |number: u64| (number * MAX_CALL_BYTES / 2, half - FRAME_HEADER_BYTES);
    let three = [large(0), large(1), large(2)];
    assert_eq!(calls(&three), [(0, 2 * half), (MAX_CALL_BYTES, half)]);
}

#[test]
fn small_entries_that_lie_far_apart_come_from_the_chunk_cache() {
    let cache = ChunkCache::new(1 << 20);
    let mode = ReadMode { chunks: Some(&cache), max_foreign_bytes: u64::MAX, loaded: None };
    let (file, segment, metas) =
        entries_at(&[(64, 0), (64 + CHUNK_BYTES, 0), (1000, 100), (4000, 200), (7000, 300)]);
    let read = |metas: &[EntryMeta]| {
        let mut records = Vec::new();
        read_entries(&segment, GROUP, LogIndex(3), metas, mode, &mut records).unwrap();
        let sizes: Vec<_> = records.iter().map(|stored| stored.record.payload.len()).collect();
        (sizes, std::mem::take(&mut *file.reads.lock()))
    };
    assert_eq!(read(&metas[2..]), (vec![100, 200, 300], vec![(0, CHUNK_BYTES as usize)]));
    assert_eq!(read(&metas[2..]), (vec![100, 200, 300], vec![]));
}

#[test]
fn only_small_entries_that_lie_far_apart_are_copied() {
    let cache = ChunkCache::new(1 << 20);
    let mode = ReadMode { chunks: Some(&cache), max_foreign_bytes: u64::MAX, loaded: None };
    let frame = |size: usize| FRAME_HEADER_BYTES + size;
    // Half of the span is wanted.
    assert_eq!(calls(&[(0, 904), (2000, 904)], mode), [(0, 3000)]);
    // A large entry is not copied, whatever follows it.
    let large = 2 * MAX_COPIED_BYTES as usize - FRAME_HEADER_BYTES;
    let after = 2 * MAX_COPIED_BYTES;
    assert_eq!(calls(&[(0, large), (after + 8000, 0)], mode), [(0, frame(large) + 8000 + 96)]);
    let far = after + MAX_GAP_BYTES;
    assert_eq!(calls(&[(0, 0), (8000, large)], mode), [(0, 8000 + frame(large))]);
    assert_eq!(calls(&[(0, large), (far + 8, 0)], mode), [(0, frame(large)), (far + 8, 96)]);
}

#[test]
fn a_read_ends_at_the_limit_of_foreign_bytes() {
    let places: Vec<_> = (0..10).map(|number| (number * 1096, 0)).collect();
    let (_, segment, metas) = entries_at(&places);
    let cache = ChunkCache::new(1 << 20);
    let count = |max_foreign_bytes| {
        let mut records = Vec::new();
        let mode = ReadMode { chunks: Some(&cache), max_foreign_bytes, loaded: None };
        read_entries(&segment, GROUP, LogIndex(1), &metas, mode, &mut records).unwrap();
        records.len()
    };
    assert_eq!([0, 999, 1000, 3999, 4000, u64::MAX].map(count), [1, 1, 2, 4, 5, 10]);
}

#[test]
fn a_frame_written_after_its_chunk_was_cached_is_found() {
    let places: Vec<_> = (0..4).map(|number| (number * 1000, 100)).collect();
    let (file, segment, metas) = entries_at(&places);
    let cache = ChunkCache::new(1 << 20);
    // The same segment before the last two entries were written.
    let early = Arc::new(Watched { bytes: file.bytes[..2000].to_vec(), ..Watched::default() });
    let early = Segment::new(SegmentId(1), early);
    let mode = ReadMode { chunks: Some(&cache), max_foreign_bytes: u64::MAX, loaded: None };
    read_entries(&early, GROUP, LogIndex(1), &metas[..2], mode, &mut Vec::new()).unwrap();
    let mut records = Vec::new();
    read_entries(&segment, GROUP, LogIndex(1), &metas, mode, &mut records).unwrap();
    assert_eq!(records.len(), 4);
    assert_eq!(*file.reads.lock(), [(2000, 200), (0, 3200)], "the first frame alone, then the chunk again");
}

#[test]
fn all_calls_but_the_first_are_announced_in_advance() {
    let far = |number: u64| (number << 20, 104);
    let (file, segment, metas) = entries_at(&[far(0), far(1), (far(1).0 + 200, 0), far(2)]);
    let read = |metas| {
        read_entries(&segment, GROUP, LogIndex(1), metas, ReadMode::UNCACHED, &mut Vec::new()).unwrap();
    };
    read(&metas[..1]);
    assert_eq!(*file.announced.lock(), [], "there is only one");
    file.reads.lock().clear();
    read(&metas);
    assert_eq!(*file.announced.lock(), [(1 << 20, 296, 0), (2 << 20, 200, 0)]);
    assert_eq!(*file.reads.lock(), [(0, 200), (1 << 20, 296), (2 << 20, 200)]);
}

#[test]
fn an_entry_that_differs_from_its_index_entry_is_damaged() {
    let (_, segment, metas) = entries_at(&[(64, 0), (160, 0)]);
    let read = |group, first, meta| {
        read_entries(&segment, GroupId(group), LogIndex(first), &[meta], ReadMode::UNCACHED, &mut Vec::new())
    };
    read(1, 2, metas[1]).unwrap();
    let wrong_lsn = EntryMeta { lsn: Lsn(9), ..metas[1] };
    for outcome in [read(2, 2, metas[1]), read(1, 1, metas[1]), read(1, 2, wrong_lsn)] {
        assert!(matches!(outcome, Err(ReadError::Damaged { .. })), "{outcome:?}");
    }
}

#[test]
fn a_large_buffer_is_allocated_only_if_the_file_is_long_enough() {
    let large = MAX_CALL_BYTES as usize;
    let (file, segment, metas) = entries_at(&[(64, 0), (160, large)]);
    let read = |position, len| read_bytes(&segment, position, len).unwrap().map(|bytes| bytes.len());
    assert_eq!(read(64, 96), Some(96));
    assert_eq!(read(160, MAX_CALL_BYTES), Some(large));
    assert_eq!(file.lengths_asked.load(Ordering::Relaxed), 0, "not checked for small reads");
    let whole = metas[1].frame_bytes();
    assert_eq!(read(160, whole), Some(large + FRAME_HEADER_BYTES), "up to the end of the file");
    file.reads.lock().clear();
    assert_eq!(read(168, whole), None);
    assert_eq!(*file.reads.lock(), []);
}

#[test]
fn a_state_that_differs_from_its_index_entry_is_damaged() {
    let seed = Segment::new(SegmentId(1), Arc::new(Watched::default()));
    let record = Record {
        group: GROUP,
        kind: RecordKind::Snapshot,
        index: LogIndex(3),
        term: Term(1),
        prev_term: Term(1),
        base_offset: Offset(3),
        offset_count: 0,
        max_timestamp_ms: 0,
        payload: Payload::empty(),
    };
    let header = FrameHeader::of(&record, Lsn(7), Lsn(0), Lsn(0));
    let mut file = Watched { bytes: vec![0; 160], ..Watched::default() };
    file.bytes[64..].copy_from_slice(&header.encode(&seed.seed, 64));
    let segment = Segment::new(SegmentId(1), Arc::new(file));
    let meta = StateMeta::of(&header, StateKind::Snapshot, 64);
    assert_eq!(read_state(&segment, &meta).unwrap().unwrap().record, record);
    for wrong in [StateMeta { lsn: Lsn(8), ..meta }, StateMeta { group: GroupId(2), ..meta }] {
        assert_eq!(read_state(&segment, &wrong).unwrap(), None);
    }
}
