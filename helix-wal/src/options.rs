//! Settings of a log.

use std::fmt;
use std::sync::Arc;

use crate::error::FatalError;
use crate::types::{GroupId, LogIndex, Offset, SegmentId};

/// Default of [`WalOptions::large_record_bytes`].
const LARGE_RECORD_BYTES: usize = 2 << 20;

/// The tasks of a log, for callers that run them step by step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalTask {
    /// Writes queued records.
    Writer,
    /// Syncs if a completion waits for it.
    Syncer,
    /// Syncs all unsynced data.
    BackgroundSync,
    /// Does the next job of the following three tasks, which get their work together.
    Housekeeper,
    /// Seals full segments, and syncs the directory.
    Sealer,
    /// Prepares and recycles segments.
    Preparer,
    /// Starts writeback, and releases pages.
    Flusher,
}

/// Called once, with the error that stopped the log.
pub type OnFatal = Arc<dyn Fn(&FatalError) + Send + Sync>;
/// Called for each segment once its footer is durable; not for those that are sealed while the log is opened.
pub type OnSeal = Arc<dyn Fn(SealedSegment) + Send + Sync>;
/// Called when a task may have work to do.
pub type OnWork = Arc<dyn Fn(WalTask) + Send + Sync>;

/// The lowest offset of a group that a reader will still ask for; `None` if the group has no readers.
pub type FirstUnread = Arc<dyn Fn(GroupId) -> Option<Offset> + Send + Sync>;

/// How many segment numbers to leave out before the next one.
pub type SkippedNumbers = Arc<dyn Fn() -> u32 + Send + Sync>;

/// Settings of a log. All have defaults.
#[derive(Clone)]
pub struct WalOptions {
    /// Size of a segment file. A record larger than that gets a segment of its own size.
    pub segment_bytes: u64,
    /// An entry of this size that is appended on its own is written in pieces, so that other groups don't
    /// wait for all of it.
    pub large_record_bytes: usize,
    /// The kernel is asked to start writeback after this many bytes, so that a later sync has little to do.
    /// Best a multiple of 2 MiB, the size of the largest pages in the page cache. Zeros for the next
    /// segment are written in sixteenths of it.
    pub writeback_bytes: u64,
    /// Unsynced bytes are synced after this time even without a request, ...
    pub background_sync_ms: u64,
    /// ... or as soon as there are this many of them.
    pub background_sync_bytes: u64,
    /// With more unsynced bytes than this, the writer slows down. Best several times `background_sync_bytes`.
    pub throttle_bytes: u64,
    /// How many retired segment files are kept for reuse; under load, as many as are filled between two
    /// looks for dead segments. With 0, none.
    pub recycled_segments: usize,
    /// How many segments are prepared in advance; under load, up to four times as many.
    pub prepared_segments: usize,
    /// Random numbers keep those who choose the contents of records from making them look like frames: the
    /// checksum of a frame covers the number of its segment.
    pub skipped_numbers: SkippedNumbers,
    /// Free space that [`SpaceClass::Normal`] may not use.
    pub reserve_bytes: u64,
    /// Bytes of the newest sealed segments that stay in the page cache. Older segments are dropped from it
    /// unless they are being read.
    pub page_cache_bytes: u64,
    /// Whether they also stay while the log's files have no readers.
    pub keep_unread_pages: bool,
    /// Pages with entries from these offsets on stay in the page cache, up to `page_cache_bytes`. Called on
    /// threads of the log; must not call the log.
    pub first_unread: FirstUnread,
    /// Groups whose entries lie among those of others, in pieces smaller than this, are copied together by a
    /// reclaim once their segment is sealed. With 0, none are.
    pub sort_below_bytes: u64,
    /// Memory for the index of sealed segments. Reclaims move what exceeds it to disk.
    pub footer_cache_bytes: u64,
    /// Memory for recently read parts of segments.
    pub read_cache_bytes: u64,
    /// Whether the page cache still holds everything written to the log. If so, only the last write can be
    /// torn. If not (the machine crashed), each group's log ends at its first gap above the last recorded
    /// synced position.
    pub trust_unsynced: bool,
    /// Called once when a write or sync fails; all later appends fail.
    pub on_fatal: OnFatal,
    /// Called on a thread of the log after a segment has been sealed.
    pub on_seal: OnSeal,
    /// For callers that run the tasks themselves: called when a task has work. Must not call
    /// [`Wal::step`](crate::Wal::step).
    pub on_work: Option<OnWork>,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 128 << 20,
            large_record_bytes: LARGE_RECORD_BYTES,
            writeback_bytes: 8 << 20,
            background_sync_ms: 1000,
            background_sync_bytes: 64 << 20,
            throttle_bytes: 1 << 30,
            recycled_segments: 4,
            prepared_segments: 3,
            skipped_numbers: Arc::new(|| 0),
            reserve_bytes: 256 << 20,
            page_cache_bytes: 1 << 30,
            keep_unread_pages: false,
            first_unread: Arc::new(|_| None),
            sort_below_bytes: 0,
            footer_cache_bytes: 64 << 20,
            read_cache_bytes: 32 << 20,
            trust_unsynced: false,
            on_fatal: Arc::new(|_| {}),
            on_seal: Arc::new(|_| {}),
            on_work: None,
        }
    }
}

impl fmt::Debug for WalOptions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("WalOptions")
            .field("segment_bytes", &self.segment_bytes)
            .field("large_record_bytes", &self.large_record_bytes)
            .field("writeback_bytes", &self.writeback_bytes)
            .field("background_sync_ms", &self.background_sync_ms)
            .field("background_sync_bytes", &self.background_sync_bytes)
            .field("throttle_bytes", &self.throttle_bytes)
            .field("recycled_segments", &self.recycled_segments)
            .field("prepared_segments", &self.prepared_segments)
            .field("reserve_bytes", &self.reserve_bytes)
            .field("page_cache_bytes", &self.page_cache_bytes)
            .field("keep_unread_pages", &self.keep_unread_pages)
            .field("sort_below_bytes", &self.sort_below_bytes)
            .field("footer_cache_bytes", &self.footer_cache_bytes)
            .field("read_cache_bytes", &self.read_cache_bytes)
            .field("trust_unsynced", &self.trust_unsynced)
            .finish_non_exhaustive()
    }
}

/// A segment that will not be written to again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSegment {
    /// Its number.
    pub sequence: SegmentId,
    /// The groups with entries in it, each with its last index there.
    pub groups: Vec<(GroupId, LogIndex)>,
}

/// The purpose of a space request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SpaceClass {
    /// Must leave the reserve free.
    Normal,
    /// May use the reserve: metadata, membership, rewriting.
    Critical,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_can_be_printed() {
        let shown = format!("{:?}", WalOptions { segment_bytes: 4096, ..WalOptions::default() });
        assert!(shown.contains("segment_bytes: 4096") && shown.contains("trust_unsynced: false"), "{shown}");
    }
}
