//! The files that the writer uses next: prepared segments, and retired files that are kept for reuse.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Condvar, Mutex};

use crate::format::segment::Segment;
use crate::options::WalOptions;
use crate::types::SegmentId;

/// A fast writer gets up to this many times the usual number of prepared segments.
const MAX_PREPARED_FACTOR: usize = 4;

/// A retired file, kept for reuse.
pub(crate) struct SpareFile {
    pub(crate) id: SegmentId,
    pub(crate) bytes: u64,
    /// Its name is durable. Before, a crash of the machine could return it to the log as the segment that it
    /// was, so it must not be written to.
    pub(crate) durable: bool,
}

#[derive(Default)]
struct Files {
    /// In the order of their numbers.
    prepared: VecDeque<Arc<Segment>>,
    /// A thread is preparing the next one.
    preparing: bool,
    spares: Vec<SpareFile>,
}

/// Owns all files of the log that are not in the index.
pub(crate) struct SegmentPool {
    files: Mutex<Files>,
    changed: Condvar,
    /// Copies of the lengths in `files`, because every append asks for them.
    prepared_count: AtomicUsize,
    spare_count: AtomicUsize,
    /// How many files the writer may need before more are retired.
    demand: AtomicUsize,
    usual_prepared: usize,
    usual_spares: usize,
    segment_bytes: u64,
}

impl SegmentPool {
    pub(crate) fn new(options: &WalOptions, spares: Vec<SpareFile>) -> Self {
        Self {
            spare_count: AtomicUsize::new(spares.len()),
            files: Mutex::new(Files { spares, ..Files::default() }),
            changed: Condvar::new(),
            prepared_count: AtomicUsize::new(0),
            demand: AtomicUsize::new(0),
            usual_prepared: options.prepared_segments,
            usual_spares: options.recycled_segments,
            segment_bytes: options.segment_bytes,
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Files) -> T) -> T {
        let mut files = self.files.lock();
        let result = change(&mut files);
        self.prepared_count.store(files.prepared.len(), Ordering::Relaxed);
        self.spare_count.store(files.spares.len(), Ordering::Relaxed);
        result
    }

    pub(crate) fn prepared_count(&self) -> usize {
        self.prepared_count.load(Ordering::Relaxed)
    }

    pub(crate) fn spare_count(&self) -> usize {
        self.spare_count.load(Ordering::Relaxed)
    }

    /// The size of all files.
    pub(crate) fn bytes(&self) -> u64 {
        let files = self.files.lock();
        let spare_bytes: u64 = files.spares.iter().map(|spare| spare.bytes).sum();
        spare_bytes + files.prepared.len() as u64 * self.segment_bytes
    }

    /// The writer has filled this many segments since the last call.
    pub(crate) fn note_filled(&self, filled: usize) {
        // Segments die in bursts, hence the reserve. A look that soon follows another says little about the
        // load, so the demand falls only as fast as files are used.
        let left = self.demand.load(Ordering::Relaxed).saturating_sub(filled);
        self.demand.store(left.max(filled.saturating_mul(2)), Ordering::Relaxed);
    }

    /// Takes the first prepared segment, and waits if there is none but one is being prepared. If it returns
    /// `None`, the caller must prepare one itself and then call [`Self::end_preparing`] with `None`. No other
    /// thread prepares one meanwhile: segments must be written in the order of their numbers, because
    /// recovery derives their age from it.
    pub(crate) fn take_prepared(&self, has_failed: impl Fn() -> bool) -> Option<Arc<Segment>> {
        let mut files = self.files.lock();
        while files.prepared.is_empty() && files.preparing && !has_failed() {
            self.changed.wait(&mut files);
        }
        let taken = files.prepared.pop_front();
        files.preparing |= taken.is_none();
        self.prepared_count.store(files.prepared.len(), Ordering::Relaxed);
        taken
    }

    /// The segment that the writer takes next, which it may do at any time.
    pub(crate) fn next_prepared(&self) -> Option<Arc<Segment>> {
        self.files.lock().prepared.front().cloned()
    }

    /// Makes a waiting [`Self::take_prepared`] ask again whether the log has failed.
    pub(crate) fn wake(&self) {
        // With the lock, the waiter is either before its question or asleep.
        drop(self.files.lock());
        self.changed.notify_all();
    }

    /// Puts back a segment that could not be used; it will be taken first.
    pub(crate) fn put_back(&self, segment: Arc<Segment>) {
        self.change(|files| files.prepared.push_front(segment));
    }

    /// Whether another segment should be prepared and no thread does so. If true, the caller must call
    /// [`Self::end_preparing`].
    ///
    /// To prepare a file, the file system reads from the disk, which can take seconds under full load. So a
    /// fast writer gets more segments in advance, as long as there are retired files.
    pub(crate) fn begin_preparing(&self, is_short_of_space: bool) -> bool {
        let usual = self.usual_prepared;
        self.change(|files| {
            let wanted = if files.spares.iter().any(|spare| spare.durable) {
                self.demand.load(Ordering::Relaxed).clamp(usual, MAX_PREPARED_FACTOR * usual)
            } else if is_short_of_space && files.spares.is_empty() {
                1
            } else {
                usual
            };
            let begin = !files.preparing && files.prepared.len() < wanted;
            files.preparing |= begin;
            begin
        })
    }

    /// Preparation has ended, with a segment or without.
    pub(crate) fn end_preparing(&self, segment: Option<Arc<Segment>>) {
        self.change(|files| {
            files.prepared.extend(segment);
            files.preparing = false;
        });
        self.changed.notify_all();
    }

    /// Takes the prepared segment that would be used last, if there are more than `needed`.
    pub(crate) fn take_surplus(&self, needed: usize) -> Option<Arc<Segment>> {
        self.change(|files| if files.prepared.len() > needed { files.prepared.pop_back() } else { None })
    }

    /// Takes all prepared segments if the pool has no other file, with a number below those of all later
    /// ones.
    pub(crate) fn take_all_prepared(
        &self,
        allocate: impl FnOnce() -> SegmentId,
    ) -> Option<(VecDeque<Arc<Segment>>, SegmentId)> {
        self.change(|files| {
            (!files.preparing && files.spares.is_empty())
                .then(|| (std::mem::take(&mut files.prepared), allocate()))
        })
    }

    /// Whether another retired file should be kept. Creating and removing files under load delays writes,
    /// because the file system's journal has to wait for the disk.
    pub(crate) fn wants_spare(&self) -> bool {
        let wanted = self.usual_spares.max(self.demand.load(Ordering::Relaxed));
        self.usual_spares > 0 && self.spare_count() < wanted
    }

    pub(crate) fn add_spare(&self, spare: SpareFile) {
        self.change(|files| files.spares.push(spare));
    }

    /// The names of all retired files are durable.
    pub(crate) fn spares_are_durable(&self) {
        self.change(|files| files.spares.iter_mut().for_each(|spare| spare.durable = true));
    }

    /// Takes a retired file that can be written to.
    pub(crate) fn take_durable_spare(&self) -> Option<SpareFile> {
        self.change(|files| {
            let usable = files.spares.iter().rposition(|spare| spare.durable)?;
            Some(files.spares.remove(usable))
        })
    }

    /// Takes a retired file, to remove it.
    pub(crate) fn take_any_spare(&self) -> Option<SpareFile> {
        self.change(|files| files.spares.pop())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::disk::{Disk, FaultyDisk};

    /// A pool that wants two prepared segments, with one retired file.
    fn pool(durable: bool) -> SegmentPool {
        let options = WalOptions { segment_bytes: 4096, prepared_segments: 2, ..WalOptions::default() };
        SegmentPool::new(&options, vec![SpareFile { id: SegmentId(1), bytes: 3000, durable }])
    }

    fn segment(id: u64) -> Option<Arc<Segment>> {
        Some(Segment::new(SegmentId(id), FaultyDisk::new(1).create("x", 0).unwrap()))
    }

    fn take(pool: &SegmentPool) -> Option<u64> {
        pool.take_prepared(|| false).map(|segment| segment.id.0)
    }

    #[test]
    fn one_thread_prepares_segments_and_all_files_are_counted() {
        let pool = pool(true);
        let counts = || (pool.prepared_count(), pool.spare_count(), pool.bytes());
        assert_eq!(counts(), (0, 1, 3000));
        assert_eq!(take(&pool), None);
        assert!(!pool.begin_preparing(false), "the caller that got none prepares one");
        pool.end_preparing(None);
        assert!(pool.begin_preparing(false) && !pool.begin_preparing(false), "one is being prepared");
        pool.end_preparing(segment(5));
        assert!(pool.begin_preparing(false), "two are wanted");
        pool.end_preparing(segment(6));
        assert!(!pool.begin_preparing(false), "there are two");
        assert_eq!(counts(), (2, 1, 3000 + 2 * 4096));
        let first = pool.take_prepared(|| false).unwrap();
        assert!(pool.take_durable_spare().is_some());
        assert_eq!(counts(), (1, 0, 4096));
        pool.put_back(first);
        assert_eq!([take(&pool), take(&pool), take(&pool)], [Some(5), Some(6), None]);
    }

    #[test]
    fn short_of_space_only_one_segment_or_the_recycled_files_are_prepared() {
        let pool = pool(true);
        pool.end_preparing(segment(5));
        assert!(pool.begin_preparing(true), "there is a recycled file");
        pool.end_preparing(None);
        assert!(pool.take_any_spare().is_some());
        assert!(!pool.begin_preparing(true));
        assert!(pool.begin_preparing(false));
        pool.end_preparing(None);
        assert_eq!(take(&pool), Some(5));
        assert!(pool.begin_preparing(true), "at least one is always tried");
    }

    #[test]
    fn taking_a_segment_waits_for_the_next_one_but_not_for_later_ones() {
        let pool = pool(true);
        assert!(pool.begin_preparing(false));
        let (waits, waiting) = mpsc::channel();
        std::thread::scope(|scope| {
            let taker = scope.spawn(|| pool.take_prepared(|| waits.send(()).is_err()).map(|it| it.id.0));
            waiting.recv().unwrap();
            pool.end_preparing(segment(5));
            assert_eq!(taker.join().unwrap(), Some(5));
        });
        pool.end_preparing(segment(6));
        assert!(pool.begin_preparing(false));
        assert_eq!(take(&pool), Some(6), "7 is being prepared");
    }

    #[test]
    fn a_fast_writer_gets_more_prepared_segments_but_only_from_retired_files() {
        let prepared = |filled, durable| {
            let pool = pool(durable);
            pool.note_filled(filled);
            (0..)
                .take_while(|_| pool.begin_preparing(false))
                .inspect(|id| pool.end_preparing(segment(*id)))
                .count()
        };
        assert_eq!([0, 3, 100].map(|filled| prepared(filled, true)), [2, 6, 8]);
        assert_eq!(prepared(100, false), 2);
    }
}
