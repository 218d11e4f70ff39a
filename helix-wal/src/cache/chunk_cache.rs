//! Caches recently read chunks of segments for all readers.
//!
//! Groups that are written together are interleaved in the log, and are mostly read together too. With this
//! cache each chunk is read from the file once instead of once per group. The memory of an evicted chunk is
//! reused for the next one.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::format::segment::Segment;
use crate::types::SegmentId;

/// Chunks begin at multiples of this.
pub(crate) const CHUNK_BYTES: u64 = 256 << 10;

/// The segment and the number of the chunk in it.
type ChunkKey = (SegmentId, u64);

/// A limited number of chunks; the least recently used one is evicted first.
pub(crate) struct ChunkCache {
    max_chunks: usize,
    cached: Mutex<CachedChunks>,
}

#[derive(Default)]
struct CachedChunks {
    /// Each with the time of its last use.
    chunks: HashMap<ChunkKey, (Arc<Vec<u8>>, u64)>,
    clock: u64,
    /// The clock at the last check for use.
    checked_at: u64,
}

impl ChunkCache {
    pub(crate) fn new(max_bytes: u64) -> Self {
        let max_chunks = usize::try_from(max_bytes / CHUNK_BYTES).unwrap_or(usize::MAX).max(1);
        Self { max_chunks, cached: Mutex::default() }
    }

    /// Reads a segment through the cache. The caller expects to read up to `end`.
    pub(crate) fn reader<'a>(&'a self, segment: &'a Segment, end: u64) -> ChunkReader<'a> {
        ChunkReader { cache: self, segment, end, current: None }
    }

    /// Frees the memory if nothing was read since the last call.
    pub(crate) fn clear_if_unused(&self) {
        let mut cached = self.cached.lock();
        if cached.checked_at == cached.clock {
            cached.chunks.clear();
        }
        cached.checked_at = cached.clock;
    }

    fn find(&self, key: &ChunkKey) -> Option<Arc<Vec<u8>>> {
        let mut cached = self.cached.lock();
        cached.clock += 1;
        let now = cached.clock;
        let (chunk, used) = cached.chunks.get_mut(key)?;
        *used = now;
        Some(Arc::clone(chunk))
    }

    fn put(&self, key: ChunkKey, chunk: &Arc<Vec<u8>>) {
        let mut cached = self.cached.lock();
        cached.clock += 1;
        let now = cached.clock;
        cached.chunks.insert(key, (Arc::clone(chunk), now));
    }

    /// The memory of the least recently used chunk, if the cache is full and no reader holds the chunk.
    fn make_room(&self) -> Option<Vec<u8>> {
        let mut cached = self.cached.lock();
        if cached.chunks.len() < self.max_chunks {
            return None;
        }
        let oldest = cached.chunks.iter().min_by_key(|(_, (_, used))| *used).map(|(key, _)| *key)?;
        let (chunk, _) = cached.chunks.remove(&oldest)?;
        Arc::into_inner(chunk)
    }
}

/// Reads one segment through the cache.
pub(crate) struct ChunkReader<'a> {
    cache: &'a ChunkCache,
    segment: &'a Segment,
    end: u64,
    current: Option<(u64, Arc<Vec<u8>>)>,
}

impl ChunkReader<'_> {
    /// Passes `len` bytes from `position` on to `take`, in one part per chunk. Returns false if the file ends
    /// before.
    pub(crate) fn read(
        &mut self,
        position: u64,
        len: usize,
        mut take: impl FnMut(&[u8]),
    ) -> io::Result<bool> {
        let (mut at, end) = (position, position + len as u64);
        while at < end {
            let chunk = self.chunk(at / CHUNK_BYTES)?;
            let rest = chunk.get((at % CHUNK_BYTES) as usize..).unwrap_or_default();
            let part = &rest[..rest.len().min((end - at) as usize)];
            if part.is_empty() {
                return Ok(false);
            }
            take(part);
            at += part.len() as u64;
        }
        Ok(true)
    }

    /// Evicts these bytes because the file has changed: the active segment grows into its cached chunks.
    pub(crate) fn forget(&mut self, position: u64, len: u64) {
        self.current = None;
        let mut cached = self.cache.cached.lock();
        for number in position / CHUNK_BYTES..=(position + len) / CHUNK_BYTES {
            cached.chunks.remove(&(self.segment.id, number));
        }
    }

    fn chunk(&mut self, number: u64) -> io::Result<&[u8]> {
        if self.current.as_ref().is_none_or(|(current, _)| *current != number) {
            let key = (self.segment.id, number);
            let chunk = match self.cache.find(&key) {
                Some(chunk) => chunk,
                None => {
                    let chunk = Arc::new(self.load(number)?);
                    self.cache.put(key, &chunk);
                    chunk
                }
            };
            self.current = Some((number, chunk));
        }
        Ok(self.current.as_ref().map(|(_, chunk)| &chunk[..]).unwrap_or_default())
    }

    fn load(&self, number: u64) -> io::Result<Vec<u8>> {
        let (file, position) = (&self.segment.file, number * CHUNK_BYTES);
        let next = position + CHUNK_BYTES;
        if next < self.end
            && let Err(error) = file.will_read(next, self.end - next)
        {
            tracing::debug!(%error, segment = %self.segment.id, "reading ahead");
        }
        let len = CHUNK_BYTES.min(file.len_bytes()?.saturating_sub(position)) as usize;
        let mut memory = self.cache.make_room().unwrap_or_default();
        memory.resize(len, 0);
        let count = file.read_at(&mut memory, position)?;
        memory.truncate(count);
        Ok(memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, FaultyDisk};

    fn segment(disk: &FaultyDisk, id: u64, bytes: &[u8]) -> Arc<Segment> {
        let file = disk.create(&id.to_string(), 0).unwrap();
        file.write_at(bytes, 0).unwrap();
        Segment::new(SegmentId(id), file)
    }

    fn read(cache: &ChunkCache, segment: &Segment, position: u64, len: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let whole = cache.reader(segment, position).read(position, len, |part| bytes.extend_from_slice(part));
        whole.unwrap().then_some(bytes)
    }

    #[test]
    fn bytes_may_span_chunks() {
        let (disk, cache) = (FaultyDisk::new(1), ChunkCache::new(4 * CHUNK_BYTES));
        let bytes: Vec<u8> = (0..2 * CHUNK_BYTES + 10).map(|at| (at % 251) as u8).collect();
        let segment = segment(&disk, 1, &bytes);
        for (position, len) in [(0, 5), (CHUNK_BYTES - 2, 4), (7, bytes.len() - 7), (9, 0)] {
            let from = position as usize;
            let found = read(&cache, &segment, position, len);
            assert_eq!(found.as_deref(), Some(&bytes[from..from + len]));
        }
        assert_eq!(read(&cache, &segment, 2 * CHUNK_BYTES + 5, 6), None, "beyond the end of the file");
        assert_eq!(read(&cache, &segment, 9 * CHUNK_BYTES, 1), None);
    }

    #[test]
    fn a_chunk_is_read_again_only_after_it_was_forgotten() {
        let (disk, cache) = (FaultyDisk::new(1), ChunkCache::new(4 * CHUNK_BYTES));
        let segment = segment(&disk, 1, &[1; 100]);
        assert_eq!(read(&cache, &segment, 10, 1), Some(vec![1]));
        segment.file.write_at(&[2; 100], 0).unwrap();
        assert_eq!(read(&cache, &segment, 10, 1), Some(vec![1]));
        cache.reader(&segment, 0).forget(10, 1);
        assert_eq!(read(&cache, &segment, 10, 1), Some(vec![2]));
    }

    #[test]
    fn the_cache_is_bounded_and_evicts_the_least_recently_used() {
        let (disk, cache) = (FaultyDisk::new(1), ChunkCache::new(4 * CHUNK_BYTES));
        let segments: Vec<_> = (0..=4).map(|id| segment(&disk, id, &[3])).collect();
        for segment in &segments[..4] {
            read(&cache, segment, 0, 1).unwrap();
        }
        read(&cache, &segments[0], 0, 1).unwrap();
        assert_eq!(read(&cache, &segments[4], 0, 1), Some(vec![3]));
        let cached = cache.cached.lock();
        assert_eq!(cached.chunks.len(), 4);
        assert!(!cached.chunks.contains_key(&(SegmentId(1), 0)));
        assert!(cached.chunks.contains_key(&(SegmentId(0), 0)));
    }

    #[test]
    fn an_unused_cache_frees_its_memory() {
        let (disk, cache) = (FaultyDisk::new(1), ChunkCache::new(4 * CHUNK_BYTES));
        read(&cache, &segment(&disk, 1, &[1]), 0, 1).unwrap();
        let chunks_after_check = || {
            cache.clear_if_unused();
            cache.cached.lock().chunks.len()
        };
        assert_eq!([chunks_after_check(), chunks_after_check()], [1, 0]);
    }
}
