//! Finds the groups whose entries lie scattered over a segment, and queues the segment for sorting.
//!
//! Groups share the log in the order of arrival, so a reader of one group needs a disk request for each small
//! entry. A reclaim copies such groups into a new segment, one after the other (see `rewrite`). Until then the
//! pages of the segment stay in the page cache, so sorting reads nothing from the disk. With many groups, each has
//! little in one segment, so several segments are sorted together.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::format::frame::FrameHeader;
use crate::format::segment::Segment;
use crate::format::segment_index::{Run, SegmentIndex};
use crate::options::WalOptions;
use crate::read_ahead::pieces::REQUEST_BYTES;
use crate::shared::WalShared;
use crate::types::{GroupId, SegmentId};

/// A group in fewer pieces gains little.
const MIN_PIECES: u64 = 4;
/// A group that fills one part in this many of the bytes around it is read with them.
const DENSE_PARTS: u64 = 4;
/// The same for pieces of at least [`LARGE_PIECE_BYTES`], such as full batches of the Java client. Copying them
/// saves few requests for its bytes.
const DENSE_PARTS_OF_LARGE: u64 = 32;
const LARGE_PIECE_BYTES: u64 = 8 << 10;
/// Segments are sorted together until a group gets one part in this many of a segment, ...
const GROUPS_PER_COPY: usize = 128;
/// ... but no more than these.
const MAX_TOGETHER: usize = 8;
/// A segment is worth sorting with one piece for this many of its bytes. Fewer cost a reader no more requests
/// than the whole file does.
const BYTES_PER_PIECE: u64 = 512 << 10;
/// This many segments may wait, even if the page cache has no room for them.
const MIN_QUEUED: usize = 4;

/// Sorting is cheap if it copies at most one part in this many of a segment.
const CHEAP_PARTS: u64 = 8;
const TINY_PIECE_BYTES: u64 = 1 << 10;

/// The scattered groups that the log sorts without demand from readers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortEffort {
    /// All with pieces below [`WalOptions::sort_below_bytes`].
    #[default]
    All,
    /// Those with pieces below 8 KiB.
    Small,
    /// The same, if they have at most an eighth of a segment.
    Cheap,
}

/// After this many small requests, readers have cost the disk as much as sorting the segment does.
fn paying_requests(options: &WalOptions) -> u64 {
    2 * options.segment_bytes / REQUEST_BYTES
}

/// A reader is about to read these pieces, each with a request of its own.
pub(crate) fn note_requests(shared: &WalShared, segment: &Segment, pieces: impl Iterator<Item = (u64, u64)>) {
    let mut small = pieces.filter(|(position, end)| end - position < shared.options.sort_below_bytes);
    if small.next().is_none_or(|(position, end)| segment.file.is_cached(position, end - position)) {
        return;
    }
    let count = 1 + small.count() as u64;
    let before = segment.cache_state.small_requests.fetch_add(count, Ordering::Relaxed);
    if (before..before + count).contains(&paying_requests(&shared.options)) {
        let mut index = shared.index.write();
        if index.segments.contains_key(&segment.id) {
            index.unsorted.insert(segment.id);
        }
    }
}

/// The pieces that make a segment worth sorting.
pub(super) fn enough_pieces(options: &WalOptions) -> u64 {
    (options.segment_bytes / BYTES_PER_PIECE).max(MIN_PIECES)
}

/// The pieces that a group needs in a segment with this many groups. With many, the segments that are sorted with
/// it add theirs. One is never enough, or copies would be sorted again.
pub(super) fn min_pieces(groups: usize) -> u64 {
    if groups > GROUPS_PER_COPY { 2 } else { MIN_PIECES }
}

/// Tells early whether the active segment is likely to be sorted: its first pages would leave the cache before
/// it is full.
#[derive(Default)]
pub(crate) struct PieceCounter {
    last_group: Option<GroupId>,
    small_pieces: u64,
}

impl PieceCounter {
    pub(crate) fn count(
        &mut self,
        header: &FrameHeader,
        groups: usize,
        segment: &Segment,
        shared: &WalShared,
    ) {
        let options = &shared.options;
        let is_new_piece = self.last_group.replace(header.group) != Some(header.group);
        let may_be_thin = header.frame_bytes() < LARGE_PIECE_BYTES
            || groups as u64 > DENSE_PARTS_OF_LARGE && *shared.unsorted.effort.lock() == SortEffort::All;
        if is_new_piece && may_be_thin && header.frame_bytes() < options.sort_below_bytes {
            self.small_pieces += 1;
            if self.small_pieces == enough_pieces(options) / 4 {
                segment.cache_state.awaits_sorting.store(true, Ordering::Relaxed);
            }
        }
    }
}

/// The scattered groups of a segment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Scattered {
    /// In order.
    groups: Vec<GroupId>,
    /// They have most of its bytes. The rest is then copied too, so that the segment can be retired.
    is_most: bool,
    /// Bytes of the copy.
    pub(crate) bytes: u64,
}

impl Scattered {
    /// `None` if the segment is not worth sorting.
    pub(crate) fn of(shared: &WalShared, segment: &Segment, index: &SegmentIndex) -> Option<Self> {
        let options = &shared.options;
        let below = |bytes: u64| Self::below(bytes.min(options.sort_below_bytes), index, options);
        let pays = segment.cache_state.small_requests.load(Ordering::Relaxed) > paying_requests(options);
        let effort = if pays { SortEffort::All } else { *shared.unsorted.effort.lock() };
        match effort {
            SortEffort::All => below(u64::MAX),
            SortEffort::Small => below(LARGE_PIECE_BYTES),
            SortEffort::Cheap => [LARGE_PIECE_BYTES, TINY_PIECE_BYTES]
                .into_iter()
                .map_while(below)
                .find(|it| it.bytes <= options.segment_bytes / CHEAP_PARTS),
        }
    }

    fn below(piece_bytes: u64, index: &SegmentIndex, options: &WalOptions) -> Option<Self> {
        let (mut found, mut all_pieces, mut all_bytes) = (Self::default(), 0, 0);
        for (group, contents) in &index.groups {
            let bytes: u64 = contents.runs.iter().map(|run| run.bytes).sum();
            let pieces: u64 = contents
                .runs
                .iter()
                .map(|run| scattered_pieces(run, piece_bytes))
                .filter(|pieces| *pieces >= min_pieces(index.groups.len()))
                .sum();
            all_bytes += bytes;
            if pieces > 0 {
                found.groups.push(*group);
                found.bytes += bytes;
                all_pieces += pieces;
            }
        }
        if found.bytes >= all_bytes / 2 {
            (found.is_most, found.bytes) = (true, all_bytes);
        }
        (all_pieces >= enough_pieces(options)).then_some(found)
    }

    pub(crate) fn is_most(&self) -> bool {
        self.is_most
    }

    pub(crate) fn is_copied(&self, group: GroupId) -> bool {
        self.is_most || self.groups.binary_search(&group).is_ok()
    }
}

/// In how many pieces a run lies; 0 if it is read well as it is.
fn scattered_pieces(run: &Run, below_bytes: u64) -> u64 {
    let (Some(first), Some(last)) = (run.entries.first(), run.entries.last()) else { return 0 };
    let apart =
        run.entries.windows(2).filter(|pair| pair[0].position + pair[0].frame_bytes() < pair[1].position);
    let pieces = apart.count() as u64 + 1;
    let parts = if run.bytes / pieces < LARGE_PIECE_BYTES { DENSE_PARTS } else { DENSE_PARTS_OF_LARGE };
    let is_thin = (last.position + last.frame_bytes()).saturating_sub(first.position) > parts * run.bytes;
    if is_thin && run.bytes / pieces < below_bytes { pieces } else { 0 }
}

/// A segment that waits. It does not keep its file: a reclaim may retire it first.
pub(crate) struct Unsorted {
    pub(super) segment: Weak<Segment>,
    pub(crate) id: SegmentId,
    pub(crate) scattered: Scattered,
}

impl Unsorted {
    /// If its pages have left the cache, each piece would be a request to the disk.
    pub(super) fn load(&self) {
        if self.scattered.is_most
            && let Some(segment) = self.segment.upgrade()
            && let Err(error) = segment.file.len_bytes().and_then(|len| segment.file.will_read_parts(0, len))
        {
            tracing::debug!(%error, segment = %self.id, "reading ahead");
        }
    }
}

impl Drop for Unsorted {
    fn drop(&mut self) {
        if let Some(segment) = self.segment.upgrade() {
            segment.cache_state.awaits_sorting.store(false, Ordering::Relaxed);
        }
    }
}

/// The sealed segments that wait, oldest first. If the disk has no time to sort them, the oldest ones
/// lose their pages, and are sorted later.
pub(crate) struct SortQueue {
    pub(crate) effort: Mutex<SortEffort>,
    max_segments: usize,
    /// Half of the page cache is for the segments that are being sorted.
    max_together: usize,
    /// Segments up to this one wait for no later ones.
    released: AtomicU64,
    waiting: Mutex<VecDeque<Unsorted>>,
}

impl SortQueue {
    pub(crate) fn new(options: &WalOptions) -> Self {
        let cached = usize::try_from(options.page_cache_bytes / options.segment_bytes).unwrap_or(usize::MAX);
        Self {
            effort: Mutex::default(),
            max_segments: cached.max(MIN_QUEUED),
            max_together: (cached / 2).clamp(1, MAX_TOGETHER),
            released: AtomicU64::new(0),
            waiting: Mutex::default(),
        }
    }

    /// A segment has been sealed.
    pub(crate) fn offer(&self, segment: &Arc<Segment>, scattered: Option<Scattered>) {
        segment.cache_state.awaits_sorting.store(scattered.is_some(), Ordering::Relaxed);
        let Some(scattered) = scattered else { return };
        let mut waiting = self.waiting.lock();
        waiting.push_back(Unsorted { segment: Arc::downgrade(segment), id: segment.id, scattered });
        if waiting.len() > self.max_segments {
            waiting.pop_front();
        }
    }

    /// How many segments like this one are best sorted together, with this many threads.
    pub(crate) fn together(&self, first: &Unsorted, threads: usize) -> usize {
        first.scattered.groups.len().div_ceil(GROUPS_PER_COPY).max(threads).min(self.max_together)
    }

    /// The segments that only wait for later ones.
    pub(crate) fn held_back(&self) -> usize {
        let waiting = self.waiting.lock();
        if self.is_ready(&waiting) { 0 } else { waiting.len() }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_ready(&self.waiting.lock())
    }

    fn is_ready(&self, waiting: &VecDeque<Unsorted>) -> bool {
        waiting.front().is_some_and(|first| {
            first.id.0 <= self.released.load(Ordering::Relaxed) || waiting.len() >= self.together(first, 1)
        })
    }

    pub(crate) fn release(&self, last: SegmentId) {
        self.released.fetch_max(last.0, Ordering::Relaxed);
    }

    pub(crate) fn oldest(&self) -> Option<SegmentId> {
        self.waiting.lock().front().map(|it| it.id)
    }

    pub(crate) fn take(&self, threads: usize) -> Vec<Unsorted> {
        let mut waiting = self.waiting.lock();
        let count = waiting.front().map_or(0, |first| self.together(first, threads)).min(waiting.len());
        waiting.drain(..count).collect()
    }

    pub(crate) fn clear(&self) {
        self.waiting.lock().clear();
    }
}
