//! State shared by the writer, the syncer, the housekeeper and the readers, and the queues between them.
//!
//! No lock here is held during IO.

use std::collections::VecDeque;
use std::mem::discriminant;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, RwLock};

use crate::cache::chunk_cache::ChunkCache;
use crate::cache::extents::Extents;
use crate::cache::footer_cache::FooterCache;
use crate::cache::page_cache::PageCache;
use crate::disk::{Disk, DiskLock};
use crate::entry_index::EntryIndex;
use crate::error::{AppendError, FatalError};
use crate::format::segment::Segment;
use crate::inventory::Inventory;
use crate::options::{WalOptions, WalTask};
use crate::reclaim::sorting::SortQueue;
use crate::record::{Durability, Record};
use crate::segment_names::SegmentNames;
use crate::segment_pool::{SegmentPool, SpareFile};
use crate::space::Space;
use crate::stats::Stats;
use crate::types::{Lsn, SegmentId};

pub(crate) type Completion = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// Records appended together.
pub(crate) struct AppendUnit {
    pub(crate) records: Vec<Record>,
    pub(crate) durability: Durability,
    pub(crate) done: Completion,
    pub(crate) payload_bytes: u64,
    pub(crate) queued_at: Instant,
}

/// A command for the writer.
pub(crate) enum WriterCommand {
    Append(AppendUnit),
    /// Write a frame with the synced position.
    Mark,
    /// Write such frames up to this LSN.
    PadTo(Lsn),
    /// Begin another segment, unless the active one has this number or a higher one.
    RollBelow(SegmentId),
    /// Write everything queued before, accept nothing more, and have the last segment sealed.
    Close,
}

#[derive(Default)]
struct Queue {
    commands: VecDeque<WriterCommand>,
    closed: bool,
}

/// A segment whose frames end at `data_end` and are durable.
pub(crate) struct FullSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) data_end: u64,
}

/// A job for the housekeeper.
#[derive(Debug)]
pub(crate) enum HousekeeperJob {
    /// Write the footers of full segments.
    Seal,
    /// Prepare segments for the writer.
    Prepare,
    /// Write a piece of zeros into the next segment.
    ZeroFill,
    /// Make the names of new segments durable, so that no sync that somebody waits for has to do it.
    SyncNames,
    Writeback {
        segment: Arc<Segment>,
        position: u64,
        len: u64,
    },
    RefreshSpace,
}

#[derive(Default)]
struct Jobs {
    pending: VecDeque<HousekeeperJob>,
    /// Oldest first.
    full: VecDeque<FullSegment>,
    stop: bool,
}

struct SyncWaiter {
    lsn: Lsn,
    done: Completion,
}

/// The unsynced part of a segment.
#[derive(Clone)]
pub(crate) struct DirtySegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) last_lsn: Lsn,
    record_bytes: u64,
}

#[derive(Default)]
struct SyncQueue {
    written_lsn: Lsn,
    dirty: Vec<DirtySegment>,
    waiters: Vec<SyncWaiter>,
    /// Bytes of records not yet synced.
    dirty_bytes: u64,
    /// The synced position should be written to the log once it is idle.
    mark_due: bool,
    stop: bool,
}

pub(crate) struct WalShared {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: WalOptions,
    pub(crate) index: RwLock<EntryIndex>,
    pub(crate) footers: FooterCache,
    pub(crate) chunks: ChunkCache,
    pub(crate) extents: Extents,
    pub(crate) page_cache: PageCache,
    pub(crate) unsorted: SortQueue,
    pub(crate) space: Space,
    pub(crate) stats: Stats,
    pub(crate) pool: SegmentPool,
    pub(crate) names: SegmentNames,
    pub(crate) inventory: OnceLock<Inventory>,
    /// The first segment and its size, if the disk had no room for a whole one.
    pub(crate) short_segment: OnceLock<(SegmentId, u64)>,
    /// Entries have been repaired since the last reclaim, so segments that were unreadable may be readable
    /// again.
    pub(crate) repaired: AtomicBool,
    /// Deletions for which the disk had no space.
    pub(crate) undeleted: Arc<Mutex<Vec<Record>>>,
    next_segment_id: AtomicU64,
    synced_lsn: AtomicU64,
    queue: Mutex<Queue>,
    queue_changed: Condvar,
    sync: Mutex<SyncQueue>,
    sync_changed: Condvar,
    jobs: Mutex<Jobs>,
    jobs_changed: Condvar,
    failure: OnceLock<FatalError>,
    lock: Mutex<Option<DiskLock>>,
}

/// What recovery passes to the running log.
pub(crate) struct RecoveredState {
    pub(crate) index: EntryIndex,
    pub(crate) spares: Vec<SpareFile>,
    pub(crate) next_segment: SegmentId,
    pub(crate) last_lsn: Lsn,
    /// The segment that was written last, and the end of its frames.
    pub(crate) previous: (SegmentId, u64),
    pub(crate) lock: DiskLock,
}

impl WalShared {
    pub(crate) fn new(disk: Arc<dyn Disk>, options: WalOptions, foundation: RecoveredState) -> Self {
        let shared = Self {
            footers: FooterCache::new(options.footer_cache_bytes),
            chunks: ChunkCache::new(options.read_cache_bytes / 4),
            extents: Extents::new(options.read_cache_bytes / 4 * 3),
            page_cache: PageCache::new(options.page_cache_bytes, options.keep_unread_pages),
            unsorted: SortQueue::new(&options),
            pool: SegmentPool::new(&options, foundation.spares),
            disk,
            options,
            index: RwLock::new(foundation.index),
            space: Space::default(),
            stats: Stats::default(),
            names: SegmentNames::default(),
            repaired: AtomicBool::new(false),
            undeleted: Arc::default(),
            next_segment_id: AtomicU64::new(foundation.next_segment.0),
            inventory: OnceLock::new(),
            short_segment: OnceLock::new(),
            synced_lsn: AtomicU64::new(foundation.last_lsn.0),
            queue: Mutex::default(),
            queue_changed: Condvar::new(),
            sync: Mutex::new(SyncQueue { written_lsn: foundation.last_lsn, ..SyncQueue::default() }),
            sync_changed: Condvar::new(),
            jobs: Mutex::default(),
            jobs_changed: Condvar::new(),
            failure: OnceLock::new(),
            lock: Mutex::new(Some(foundation.lock)),
        };
        shared.space.refresh(&*shared.disk);
        shared.stats.index_bytes.set(shared.index.read().memory_bytes());
        shared
    }

    pub(crate) fn allocate_segment_id(&self) -> SegmentId {
        let skipped = u64::from((self.options.skipped_numbers)());
        SegmentId(self.next_segment_id.fetch_add(skipped + 1, Ordering::Relaxed) + skipped)
    }

    pub(crate) fn synced_lsn(&self) -> Lsn {
        Lsn(self.synced_lsn.load(Ordering::Acquire))
    }

    pub(crate) fn written_lsn(&self) -> Lsn {
        self.sync.lock().written_lsn
    }

    pub(crate) fn store_inventory(&self) -> std::io::Result<()> {
        self.inventory.get().map_or(Ok(()), |inventory| inventory.store(&self.index))
    }

    pub(crate) fn release_lock(&self) {
        drop(self.lock.lock().take());
    }

    // ---- failure ----

    pub(crate) fn failure(&self) -> Option<&FatalError> {
        self.failure.get()
    }

    /// Stops the log. Only the first failure counts. All completions that wait for a sync get the error.
    pub(crate) fn fail(&self, error: &FatalError) {
        if self.failure.set(error.clone()).is_ok() {
            tracing::error!(%error, "the log stopped");
            (self.options.on_fatal)(error);
        }
        self.fail_waiters();
        self.pool.wake();
    }

    fn fail_waiters(&self) {
        let waiters = std::mem::take(&mut self.sync.lock().waiters);
        for waiter in waiters {
            (waiter.done)(Err(self.stop_reason()));
        }
    }

    /// Why appends fail from now on.
    pub(crate) fn stop_reason(&self) -> AppendError {
        self.failure().map_or(AppendError::Closed, |error| AppendError::Failed(error.clone()))
    }

    /// Notifies a caller that steps the log. Threads wait for their condition variables instead.
    fn notify_stepper(&self, part: WalTask) {
        if let Some(on_work) = &self.options.on_work {
            on_work(part);
        }
    }

    // ---- appenders -> writer ----

    /// Returns the command if the log is closed.
    pub(crate) fn enqueue(&self, command: WriterCommand) -> Result<(), WriterCommand> {
        self.enqueue_quietly(command)?;
        self.wake_writer();
        Ok(())
    }

    /// Like [`Self::enqueue`], but the writer's thread sleeps on.
    pub(crate) fn enqueue_quietly(&self, command: WriterCommand) -> Result<(), WriterCommand> {
        let mut queue = self.queue.lock();
        if queue.closed {
            return Err(command);
        }
        if let WriterCommand::Append(unit) = &command {
            self.stats.queue_bytes.add(unit.payload_bytes);
            self.stats.queue_units.add(1);
            self.space.queued_bytes.add(unit.payload_bytes);
        }
        queue.closed = matches!(command, WriterCommand::Close);
        queue.commands.push_back(command);
        Ok(())
    }

    /// Wakes the writer if commands are queued.
    pub(crate) fn wake_writer(&self) {
        let has_work = !self.queue.lock().commands.is_empty();
        if has_work {
            self.queue_changed.notify_one();
            self.notify_stepper(WalTask::Writer);
        }
    }

    /// Whether the log was closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Takes all queued commands.
    pub(crate) fn take_commands(&self) -> VecDeque<WriterCommand> {
        std::mem::take(&mut self.queue.lock().commands)
    }

    /// Moves all queued commands to `taken`, if `are_wanted` accepts them. The queue keeps its memory.
    pub(crate) fn take_commands_if(
        &self,
        taken: &mut VecDeque<WriterCommand>,
        are_wanted: impl FnOnce(&VecDeque<WriterCommand>) -> bool,
    ) {
        let commands = &mut self.queue.lock().commands;
        if are_wanted(commands) {
            taken.append(commands);
        }
    }

    /// Waits until commands are queued. False once the log is closed and has none left.
    pub(crate) fn wait_for_commands(&self) -> bool {
        let mut queue = self.queue.lock();
        while queue.commands.is_empty() && !queue.closed {
            self.queue_changed.wait(&mut queue);
        }
        !queue.commands.is_empty()
    }

    /// The last handle was dropped: lets the threads end without further writes.
    pub(crate) fn abandon(&self) {
        {
            let mut queue = self.queue.lock();
            queue.closed = true;
        }
        self.queue_changed.notify_all();
        self.stop_syncer();
        self.stop_housekeeper();
    }

    /// Lets the syncer end once no completion waits.
    pub(crate) fn stop_syncer(&self) {
        self.sync.lock().stop = true;
        self.sync_changed.notify_all();
    }

    /// Lets the housekeeper end once it has no jobs.
    pub(crate) fn stop_housekeeper(&self) {
        self.jobs.lock().stop = true;
        self.jobs_changed.notify_all();
    }

    // ---- writer -> syncer ----

    /// Records that frames up to `lsn` have been written to `segment`.
    pub(crate) fn written(
        &self,
        segment: &Arc<Segment>,
        lsn: Lsn,
        record_bytes: u64,
        waiters: Vec<Completion>,
    ) {
        let notify = {
            let mut sync = self.sync.lock();
            sync.written_lsn = lsn;
            sync.dirty_bytes += record_bytes;
            match sync.dirty.last_mut() {
                Some(dirty) if dirty.segment.id == segment.id => {
                    dirty.last_lsn = lsn;
                    dirty.record_bytes += record_bytes;
                }
                _ => sync.dirty.push(DirtySegment {
                    segment: Arc::clone(segment),
                    last_lsn: lsn,
                    record_bytes,
                }),
            }
            self.stats.unsynced_bytes.set(sync.dirty_bytes);
            let before = sync.dirty_bytes.saturating_sub(record_bytes);
            let threshold = self.options.background_sync_bytes;
            let notify =
                !waiters.is_empty() || before == 0 || (before < threshold && sync.dirty_bytes >= threshold);
            sync.waiters.extend(waiters.into_iter().map(|done| SyncWaiter { lsn, done }));
            notify
        };
        if notify {
            self.sync_changed.notify_one();
            self.notify_stepper(WalTask::Syncer);
        }
    }

    /// Runs `done` once everything written so far is durable.
    pub(crate) fn when_synced(&self, done: Completion) {
        if self.failure().is_some() {
            done(Err(self.stop_reason()));
            return;
        }
        {
            let mut sync = self.sync.lock();
            let lsn = sync.written_lsn;
            sync.waiters.push(SyncWaiter { lsn, done });
        }
        self.sync_changed.notify_one();
        self.notify_stepper(WalTask::Syncer);
        if self.failure().is_some() {
            // The log failed in between, after `fail` had looked at the waiters.
            self.fail_waiters();
        }
    }

    // ---- syncer ----

    /// What has to be synced, oldest first. Without `background`, only if a completion waits or the limit of
    /// unsynced bytes is reached.
    pub(crate) fn sync_round(&self, background: bool) -> Option<Vec<DirtySegment>> {
        if self.failure().is_some() {
            self.fail_waiters();
            return None;
        }
        let sync = self.sync.lock();
        let due = !sync.waiters.is_empty()
            || sync.dirty_bytes >= self.options.background_sync_bytes
            || (background && sync.dirty_bytes > 0);
        due.then(|| sync.dirty.clone())
    }

    /// The next part of a round is durable.
    pub(crate) fn synced(&self, part: &DirtySegment) {
        let mut sync = self.sync.lock();
        if let Some(oldest) = sync.dirty.first_mut() {
            oldest.record_bytes -= part.record_bytes;
        }
        sync.dirty.retain(|dirty| dirty.last_lsn > part.last_lsn);
        sync.dirty_bytes -= part.record_bytes;
        sync.mark_due |= part.record_bytes > 0;
        self.stats.unsynced_bytes.set(sync.dirty_bytes);
        self.synced_lsn.fetch_max(part.last_lsn.0, Ordering::Release);
    }

    /// Runs the completions whose records are durable.
    pub(crate) fn complete_synced(&self) {
        let synced_lsn = self.synced_lsn();
        let ready: Vec<_> =
            self.sync.lock().waiters.extract_if(.., |waiter| waiter.lsn <= synced_lsn).collect();
        for waiter in ready {
            (waiter.done)(Ok(()));
        }
    }

    /// Whether the synced position should be written to the log: everything is synced, and no frame says so
    /// yet.
    pub(crate) fn take_mark_due(&self) -> bool {
        let mut sync = self.sync.lock();
        sync.dirty_bytes == 0 && std::mem::take(&mut sync.mark_due)
    }

    /// Waits until there may be something to sync. True after a timeout, `None` when the syncer has to end.
    pub(crate) fn wait_for_sync(&self, wait: Duration) -> Option<bool> {
        let mut sync = self.sync.lock();
        let failed = self.failure().is_some();
        let much = !failed && sync.dirty_bytes >= self.options.background_sync_bytes;
        if !sync.waiters.is_empty() || much {
            return Some(false);
        }
        if sync.stop {
            return None;
        }
        if failed || (sync.dirty_bytes == 0 && !sync.mark_due) {
            self.sync_changed.wait(&mut sync);
            return Some(false);
        }
        Some(self.sync_changed.wait_for(&mut sync, wait).timed_out())
    }

    // ---- anyone -> housekeeper ----

    pub(crate) fn push_job(&self, job: HousekeeperJob) {
        self.jobs.lock().pending.push_back(job);
        // Each waiting thread takes only some kinds of jobs.
        self.jobs_changed.notify_all();
        self.notify_stepper(WalTask::Housekeeper);
    }

    pub(crate) fn seal_soon(&self, full: FullSegment) {
        self.jobs.lock().full.push_back(full);
        self.push_job(HousekeeperJob::Seal);
    }

    /// Takes the oldest segments that wait for a footer.
    pub(crate) fn take_full(&self, max_count: usize) -> Vec<FullSegment> {
        let full = &mut self.jobs.lock().full;
        full.drain(..max_count.min(full.len())).collect()
    }

    /// Queues a refresh of the free space, unless one is queued.
    pub(crate) fn refresh_space_soon(&self) {
        self.push_job_once(HousekeeperJob::RefreshSpace);
    }

    /// Queues a job, unless one of its kind is queued.
    pub(crate) fn push_job_once(&self, job: HousekeeperJob) {
        let is_queued = self.jobs.lock().pending.iter().any(|it| discriminant(it) == discriminant(&job));
        if !is_queued {
            self.push_job(job);
        }
    }

    pub(crate) fn take_job(&self, wanted: impl Fn(&HousekeeperJob) -> bool) -> Option<HousekeeperJob> {
        let pending = &mut self.jobs.lock().pending;
        pending.remove(pending.iter().position(wanted)?)
    }

    /// Takes the next job that is `wanted`; waits for one. `None` when the thread has to end.
    pub(crate) fn wait_job(&self, wanted: impl Fn(&HousekeeperJob) -> bool) -> Option<HousekeeperJob> {
        let mut jobs = self.jobs.lock();
        loop {
            if let Some(next) = jobs.pending.iter().position(&wanted) {
                return jobs.pending.remove(next);
            }
            if jobs.stop {
                return None;
            }
            self.jobs_changed.wait(&mut jobs);
        }
    }

    /// Whether another segment would use the reserve.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let left = self.space.free_bytes.get().checked_sub(self.options.segment_bytes);
        left.is_none_or(|left| left < self.options.reserve_bytes)
    }
}

#[cfg(test)]
#[path = "shared_tests.rs"]
mod tests;
