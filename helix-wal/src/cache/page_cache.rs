//! Decides which sealed segments stay in the page cache.
//!
//! Otherwise the log would fill all memory with old data. Each written byte would need a page that was never
//! used before, which is expensive on virtual machines, and would evict pages of other programs. So sealed
//! segments are dropped from the cache if they are older than the newest `keep_bytes` and are not being read.
//! The kernel then reuses their pages for the next writes.
//!
//! Consumers and followers that keep up read from memory. While no reader is further behind than the newest few
//! segments, this keeps nothing, unless told otherwise. The kernel then uses the pages of a write for another
//! one a moment later, which costs a quarter of what other free pages do.
//!
//! A segment counts as being read if the log has read it since the newest segment outside `keep_bytes` was
//! sealed. A reader at such an old segment is catching up, so all later segments stay too.
//!
//! Whatever else holds, segments stay while they await sorting, and up to `keep_bytes` of them while they have
//! entries that a reader has yet to ask for.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::format::segment::Segment;
use crate::types::SegmentId;

struct CachedSegment {
    segment: Arc<Segment>,
    bytes: u64,
    /// The round in which it was added.
    since: u64,
}

/// Writeback that was started this many bytes ago has usually ended. Followers that are a little behind read
/// what is newer.
const WRITEBACK_LAG_BYTES: u64 = 64 << 20;

/// Under load a follower may fall this many segments behind for a moment.
const NEWEST_SEGMENTS: u64 = 4;

/// How many segments are written after a read before nothing is kept any more.
const ROUNDS_AFTER_READ: u64 = 16;

/// The segments that may be in the page cache.
pub(crate) struct PageCache {
    keep_bytes: u64,
    /// Whether to keep that much even without readers.
    keep_unread: bool,
    /// The round of the last read by a reader that is far behind, 0 if none.
    last_read: AtomicU64,
    /// Number of segments begun so far.
    begun: AtomicU64,
    /// Number of segments sealed so far.
    round: AtomicU64,
    residents: Mutex<BTreeMap<SegmentId, CachedSegment>>,
    writing_back: Mutex<WritingBack>,
}

/// Ranges whose writeback was started last, oldest first.
#[derive(Default)]
struct WritingBack {
    /// Each with its segment, its end and its length. A segment that is removed meanwhile must not be held:
    /// its file could not be reused, and would still take up space.
    ranges: VecDeque<(Weak<Segment>, u64, u64)>,
    bytes: u64,
}

impl PageCache {
    pub(crate) fn new(keep_bytes: u64, keep_unread: bool) -> Self {
        let (last_read, begun, round) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(1));
        Self {
            keep_bytes,
            keep_unread,
            last_read,
            begun,
            round,
            residents: Mutex::default(),
            writing_back: Mutex::default(),
        }
    }

    /// The writeback of `len` bytes before `end` was started. Returns what to drop from the page cache: each
    /// segment with the end of what is on disk. `is_unfinished` gets position and length of an earlier range.
    pub(crate) fn writing_back(
        &self,
        segment: &Arc<Segment>,
        end: u64,
        len: u64,
        is_unfinished: impl Fn(&Segment, u64, u64) -> bool,
    ) -> Vec<(Arc<Segment>, u64)> {
        let mut writing = self.writing_back.lock();
        writing.bytes += len;
        writing.ranges.push_back((Arc::downgrade(segment), end, len));
        let mut written = Vec::new();
        while writing.bytes > WRITEBACK_LAG_BYTES
            && let Some(&(ref oldest, end, len)) = writing.ranges.front()
        {
            let oldest = oldest.upgrade();
            // The kernel would keep such pages, and they would stay until the segment is sealed.
            if oldest.as_ref().is_some_and(|oldest| is_unfinished(oldest, end - len, len)) {
                break;
            }
            writing.ranges.pop_front();
            writing.bytes -= len;
            written.extend(oldest.map(|segment| (segment, end)));
        }
        if self.keeps_new_pages() { Vec::new() } else { written }
    }

    /// Whether the newest pages stay. If not, they can be dropped as soon as they are on disk.
    pub(crate) fn keeps_new_pages(&self) -> bool {
        let last_read = self.last_read.load(Ordering::Relaxed);
        let is_read = last_read > 0 && self.round.load(Ordering::Relaxed) <= last_read + ROUNDS_AFTER_READ;
        self.keep_unread || is_read
    }

    /// The segment is being written. Reads need not be tracked until it is sealed.
    pub(crate) fn expect(&self, segment: &Segment) {
        let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
        segment.cache_state.number.store(number, Ordering::Relaxed);
        segment.cache_state.listed.store(true, Ordering::Relaxed);
    }

    /// The segment is being read. Cheap if it is tracked already.
    pub(crate) fn read(&self, segment: &Arc<Segment>) -> io::Result<()> {
        let round = self.round.load(Ordering::Relaxed);
        segment.cache_state.read_in.store(round, Ordering::Relaxed);
        let number = segment.cache_state.number.load(Ordering::Relaxed);
        if number == 0 || number + NEWEST_SEGMENTS <= self.begun.load(Ordering::Relaxed) {
            self.last_read.store(round, Ordering::Relaxed);
        }
        if !segment.cache_state.listed.swap(true, Ordering::Relaxed) {
            self.enter(segment, segment.file.len_bytes()?);
        }
        Ok(())
    }

    /// The segment was sealed.
    pub(crate) fn sealed(&self, segment: &Arc<Segment>, bytes: u64) {
        self.round.fetch_add(1, Ordering::Relaxed);
        self.enter(segment, bytes);
    }

    /// The segment was removed.
    pub(crate) fn forget(&self, segment: SegmentId) {
        self.residents.lock().remove(&segment);
    }

    /// The pages of a sealed segment may be in the cache.
    pub(crate) fn enter(&self, segment: &Arc<Segment>, bytes: u64) {
        segment.cache_state.listed.store(true, Ordering::Relaxed);
        let since = self.round.load(Ordering::Relaxed);
        let resident = CachedSegment { segment: Arc::clone(segment), bytes, since };
        self.residents.lock().insert(segment.id, resident);
    }

    /// The segments to drop from the page cache now.
    pub(crate) fn take_leaving(&self, is_unread: impl Fn(SegmentId) -> bool) -> Vec<Arc<Segment>> {
        let mut residents = self.residents.lock();
        let keep_bytes = if self.keeps_new_pages() { self.keep_bytes } else { 0 };
        let (mut kept_bytes, mut read_since) = (0, self.round.load(Ordering::Relaxed));
        let mut older: Vec<SegmentId> = Vec::new();
        for (id, resident) in residents.iter().rev() {
            if older.is_empty() && kept_bytes + resident.bytes <= keep_bytes {
                kept_bytes += resident.bytes;
                read_since = resident.since - 1;
            } else {
                older.push(*id);
            }
        }
        let is_read = |id: &SegmentId| {
            let read_in = residents.get(id).map(|it| it.segment.cache_state.read_in.load(Ordering::Relaxed));
            read_in.is_some_and(|round| round >= read_since)
        };
        // Oldest first, up to the first one that is being read.
        let unused: Vec<SegmentId> = older.into_iter().rev().take_while(|id| !is_read(id)).collect();
        let mut stays = |id: &SegmentId| {
            let CachedSegment { segment, bytes, .. } = &residents[id];
            let is_kept = kept_bytes + bytes <= self.keep_bytes && is_unread(*id);
            kept_bytes += if is_kept { *bytes } else { 0 };
            is_kept || segment.cache_state.awaits_sorting.load(Ordering::Relaxed)
        };
        let leaving: Vec<SegmentId> = unused.into_iter().rev().filter(|id| !stays(id)).collect();
        let taken = leaving.iter().rev().filter_map(|id| residents.remove(id));
        taken
            .map(|resident| {
                resident.segment.cache_state.listed.store(false, Ordering::Relaxed);
                resident.segment
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, FaultyDisk};

    fn segments(count: u64) -> Vec<Arc<Segment>> {
        let disk = FaultyDisk::new(1);
        (1..=count)
            .map(|id| Segment::new(SegmentId(id), disk.create(&id.to_string(), 100).unwrap()))
            .collect()
    }

    fn seal(page_cache: &PageCache, segment: &Arc<Segment>) -> Vec<u64> {
        page_cache.sealed(segment, 100);
        page_cache.take_leaving(|_| false).iter().map(|segment| segment.id.0).collect()
    }

    #[test]
    fn the_newest_unread_segments_stay_until_they_are_read() {
        let (page_cache, all) = (PageCache::new(250, false), segments(5));
        let leaving = |unread: &[u64]| -> Vec<u64> {
            page_cache.take_leaving(|id| unread.contains(&id.0)).iter().map(|segment| segment.id.0).collect()
        };
        all.iter().for_each(|segment| page_cache.sealed(segment, 100));
        assert_eq!(leaving(&[1, 2, 4]), [1, 3, 5], "there is room for two");
        assert_eq!((leaving(&[4]), leaving(&[])), (vec![2], vec![4]));
    }

    #[test]
    fn the_newest_segments_stay_and_older_ones_leave_once() {
        let (page_cache, all) = (PageCache::new(250, true), segments(5));
        let leaving: Vec<_> = all.iter().map(|segment| seal(&page_cache, segment)).collect();
        assert_eq!(leaving, [vec![], vec![], vec![1], vec![2], vec![3]]);
    }

    #[test]
    fn a_segment_being_read_and_all_later_ones_stay() {
        let (page_cache, all) = (PageCache::new(200, true), segments(9));
        assert!(seal(&page_cache, &all[0]).is_empty() && seal(&page_cache, &all[1]).is_empty());
        page_cache.read(&all[0]).unwrap();
        assert_eq!(seal(&page_cache, &all[2]), [0; 0]);
        page_cache.read(&all[0]).unwrap();
        assert_eq!(seal(&page_cache, &all[3]), [0; 0], "2 is not read, but follows a segment that is");
        page_cache.read(&all[1]).unwrap();
        assert_eq!(seal(&page_cache, &all[4]), [0; 0], "1 was read a moment ago");
        assert_eq!(seal(&page_cache, &all[5]), [1], "the reader has passed it");
        assert_eq!(seal(&page_cache, &all[6]), [2, 3, 4, 5]);
    }

    #[test]
    fn a_segment_can_return_when_read_again_but_not_after_removal() {
        let (page_cache, all) = (PageCache::new(100, true), segments(6));
        assert!(seal(&page_cache, &all[0]).is_empty());
        assert_eq!(seal(&page_cache, &all[1]), [1]);
        page_cache.read(&all[0]).unwrap();
        assert_eq!(seal(&page_cache, &all[2]), [0; 0]);
        page_cache.forget(SegmentId(2));
        assert_eq!(seal(&page_cache, &all[3]), [1, 3]);
    }

    #[test]
    fn unread_segments_leave_at_once_until_a_reader_comes_and_again_after_it_left() {
        let (page_cache, all) = (PageCache::new(250, false), segments(30));
        assert!(!page_cache.keeps_new_pages());
        assert_eq!(seal(&page_cache, &all[0]), [1]);
        page_cache.read(&all[0]).unwrap();
        assert!(page_cache.keeps_new_pages());
        assert_eq!(seal(&page_cache, &all[1]), [0; 0]);
        let leaving: Vec<_> = all[2..].iter().flat_map(|segment| seal(&page_cache, segment)).collect();
        assert_eq!(leaving, (1..=30).collect::<Vec<_>>(), "in the end nothing is left");
        assert!(!page_cache.keeps_new_pages());
    }

    #[test]
    fn reads_of_the_newest_segments_keep_nothing() {
        let (page_cache, all) = (PageCache::new(250, false), segments(6));
        all[1..].iter().for_each(|segment| page_cache.expect(segment));
        all[2..].iter().for_each(|segment| page_cache.read(segment).unwrap());
        assert!(!page_cache.keeps_new_pages());
        page_cache.read(&all[1]).unwrap();
        assert!(page_cache.keeps_new_pages(), "this reader is far behind");
        let (page_cache, old) = (PageCache::new(250, false), segments(1));
        page_cache.read(&old[0]).unwrap();
        assert!(page_cache.keeps_new_pages(), "and so is one of a segment from before the start");
    }

    #[test]
    fn pages_leave_when_their_writeback_has_ended_unless_they_are_kept() {
        const PART: u64 = WRITEBACK_LAG_BYTES / 2;
        let (page_cache, all) = (PageCache::new(250, false), segments(2));
        let write = |segment: usize, end| {
            let leaving = page_cache.writing_back(&all[segment], end, PART, |_, _, _| false);
            leaving.iter().map(|(segment, end)| (segment.id.0, *end)).collect::<Vec<_>>()
        };
        let removed = segments(1).remove(0);
        assert!(page_cache.writing_back(&removed, PART, PART, |_, _, _| false).is_empty());
        assert_eq!(Arc::strong_count(&removed), 1, "its file could not be reused");
        drop(removed);
        assert_eq!((write(0, PART), write(0, 2 * PART)), (vec![], vec![]));
        assert_eq!((write(1, PART), write(1, 2 * PART)), (vec![(1, PART)], vec![(1, 2 * PART)]));
        page_cache.read(&all[0]).unwrap();
        assert_eq!(write(1, 3 * PART), [], "a reader is far behind");
    }

    #[test]
    fn pages_that_wait_for_a_slow_disk_leave_later() {
        const PART: u64 = WRITEBACK_LAG_BYTES;
        let (page_cache, all) = (PageCache::new(250, false), segments(1));
        let write = |parts: u64, parts_on_disk: u64| {
            let is_unfinished = |_: &Segment, position, len| position + len > parts_on_disk * PART;
            let leaving = page_cache.writing_back(&all[0], parts * PART, PART, is_unfinished);
            leaving.iter().map(|(_, end)| end / PART).collect::<Vec<_>>()
        };
        assert_eq!(
            [write(1, 0), write(2, 0), write(3, 1), write(4, 4)],
            [vec![], vec![], vec![1], vec![2, 3]]
        );
    }

    #[test]
    fn without_keep_bytes_every_sealed_segment_leaves() {
        let (page_cache, all) = (PageCache::new(0, true), segments(2));
        assert_eq!((seal(&page_cache, &all[0]), seal(&page_cache, &all[1])), (vec![1], vec![2]));
    }
}
