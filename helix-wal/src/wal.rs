//! The public handle: opens a log, runs its threads, and forwards calls.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::concurrent::Schedule;
use crate::damage::Counting;
use crate::disk::{Disk, NoteFile, is_out_of_space};
use crate::error::{
    AppendError, CloseError, FatalError, ImportError, OpenError, OutOfSpace, ReadError, ReclaimError,
    RepairError,
};
use crate::housekeeper::{self, Housekeeper};
use crate::import::Import;
use crate::inventory::Inventory;
use crate::lost_ends;
use crate::options::{SpaceClass, WalOptions, WalTask};
use crate::read_ahead::{self, ComingRead, ReadPlan};
use crate::reader::{self, ReadLimit};
use crate::reclaim::sorting::SortEffort;
use crate::reclaim::{self, ReclaimLimits, ReclaimReport, Reclaimer};
use crate::record::{Bounds, Durability, Record, StoredRecord};
use crate::recovered::{DamagedRange, Recovered, RecoveredGroup};
use crate::recovery::recover;
use crate::repair::{self, Content};
use crate::scratch::Scratch;
use crate::scrub::{self, ScrubCursor, ScrubReport};
use crate::search;
use crate::shared::{AppendUnit, WalShared, WriterCommand};
use crate::stats::WalStats;
use crate::types::{GroupId, LogIndex, Lsn, Offset, Term};
use crate::write::large_write;
use crate::write::syncer;
use crate::write::writer::{self, Writer};

/// Smaller segments would hold more metadata than data.
const MIN_SEGMENT_BYTES: u64 = 4096;

/// Space of the file system that holds the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Total size in bytes.
    pub total_bytes: u64,
    /// Free bytes.
    pub free_bytes: u64,
}

/// A log. Clones are handles to the same log.
///
/// Dropping the last handle without [`Wal::close`] is like a crash of the process: written records are kept,
/// queued ones may be lost.
#[derive(Clone)]
pub struct Wal {
    handle: Arc<WalHandle>,
}

struct WalHandle {
    shared: Arc<WalShared>,
    /// Locked during a turn, which the writer's thread or a caller runs.
    writer: Arc<Mutex<Writer>>,
    engine: Engine,
    reclaimer: Mutex<Reclaimer>,
}

/// What runs the tasks.
enum Engine {
    Threads(Mutex<Option<Threads>>),
    /// The caller, step by step.
    Stepped,
}

struct Threads {
    writer: JoinHandle<()>,
    syncer: JoinHandle<()>,
    housekeepers: [JoinHandle<()>; 3],
}

impl Wal {
    /// Opens the log in `disk`, recovers what is there, and starts its threads.
    pub fn open(disk: Arc<dyn Disk>, options: WalOptions) -> Result<(Self, Recovered), OpenError> {
        let (shared, writer, recovered) = open_shared(disk, options)?;
        let writer = Arc::new(Mutex::new(writer));
        let threads = Threads::start(&shared, Arc::clone(&writer))
            .map_err(|source| OpenError::Io { operation: "starting the log's threads".to_owned(), source })?;
        let engine = Engine::Threads(Mutex::new(Some(threads)));
        Ok((Self::of(shared, writer, engine), recovered))
    }

    /// Like [`Wal::open`], but without threads: work happens only in [`Wal::step`], `sync_now`, `reclaim` and
    /// `close`. [`WalOptions::on_work`] tells when there is work.
    pub fn open_stepped(disk: Arc<dyn Disk>, options: WalOptions) -> Result<(Self, Recovered), OpenError> {
        let (shared, writer, recovered) = open_shared(disk, options)?;
        Ok((Self::of(shared, Arc::new(Mutex::new(writer)), Engine::Stepped), recovered))
    }

    fn of(shared: Arc<WalShared>, writer: Arc<Mutex<Writer>>, engine: Engine) -> Self {
        Self { handle: Arc::new(WalHandle { shared, writer, engine, reclaimer: Mutex::default() }) }
    }

    /// Runs one task of a log opened with [`Wal::open_stepped`] once. Returns whether there was work.
    pub fn step(&self, part: WalTask) -> bool {
        let Engine::Stepped = self.handle.engine else { return false };
        match part {
            WalTask::Writer => self.handle.writer.lock().step(),
            WalTask::Syncer => syncer::step(self.shared(), false),
            WalTask::BackgroundSync => syncer::step(self.shared(), true),
            WalTask::Housekeeper => housekeeper::step(self.shared(), None),
            WalTask::Sealer => housekeeper::step(self.shared(), Some(Housekeeper::Sealer)),
            WalTask::Preparer => housekeeper::step(self.shared(), Some(Housekeeper::Preparer)),
            WalTask::Flusher => housekeeper::step(self.shared(), Some(Housekeeper::Flusher)),
        }
    }

    /// How long the writer of a log opened with [`Wal::open_stepped`] should wait for the disk before its next
    /// step, by the caller's clock. A writer with a thread waits by itself.
    pub fn throttle_delay(&self, now: Instant) -> Option<Duration> {
        let Engine::Stepped = self.handle.engine else { return None };
        self.handle.writer.lock().throttle_delay(now)
    }

    /// Runs all tasks of a log opened with [`Wal::open_stepped`] until none has work.
    pub fn step_until_idle(&self) {
        while [WalTask::Writer, WalTask::Syncer, WalTask::Housekeeper]
            .map(|part| self.step(part))
            .contains(&true)
        {}
    }

    /// Queues records of any groups, in order, as one unit. Never blocks, and the queue has no limit: the
    /// caller must bound what is in flight. `done` runs on a thread of the log, or within
    /// [`Wal::write_queued`], once all records are as durable as requested. After an error, the first ones
    /// may be stored nevertheless.
    pub fn append(
        &self,
        records: Vec<Record>,
        durability: Durability,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) {
        self.queue(records, durability, done);
        self.wake_writer();
    }

    /// Like [`Wal::append`], but the writer's thread sleeps on. The records wait for [`Wal::write_queued`] or
    /// [`Wal::wake_writer`].
    pub fn queue(
        &self,
        records: Vec<Record>,
        durability: Durability,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) {
        let payload_bytes = records.iter().map(|record| record.payload.len() as u64).sum();
        self.enqueue(AppendUnit {
            records,
            durability,
            done: Box::new(done),
            payload_bytes,
            queued_at: Instant::now(),
        });
    }

    /// Writes the queued records on this thread, which saves a wake-up. Returns false, and leaves
    /// all to [`Wal::wake_writer`], unless that is one short write to the page cache. A failing disk can
    /// block even such a write.
    #[must_use]
    pub fn write_queued(&self) -> bool {
        let Some(mut writer) = self.handle.writer.try_lock() else { return false };
        stop_after_panic(self.shared(), "the writer", || writer.step_if_quick()).unwrap_or_else(|| {
            writer.drop_unfinished();
            false
        })
    }

    /// Wakes the writer's thread if records are queued.
    pub fn wake_writer(&self) {
        self.shared().wake_writer();
    }

    /// Appends deletions of groups that nobody waits for. If the disk is full, each reclaim tries again.
    pub fn delete_eventually(&self, mut deletions: Vec<Record>) {
        deletions.retain(|deletion| self.bounds(deletion.group).is_some());
        if deletions.is_empty() {
            return;
        }
        let undeleted = Arc::clone(&self.shared().undeleted);
        self.append(deletions.clone(), Durability::PageCache, move |result| {
            if matches!(result, Err(AppendError::DiskFull)) {
                undeleted.lock().extend(deletions);
            }
        });
    }

    /// Whether the record is written in pieces if it is appended on its own. Records appended with it would
    /// wait for all of it.
    #[must_use]
    pub fn is_large(&self, record: &Record) -> bool {
        large_write::is_large(record, self.shared().options.large_record_bytes)
    }

    /// Calls `done` once everything appended before this call is durable.
    pub fn sync(&self, done: impl FnOnce(Result<(), AppendError>) + Send + 'static) {
        self.append(Vec::new(), Durability::Synced, done);
    }

    fn enqueue(&self, unit: AppendUnit) {
        if let Err(WriterCommand::Append(unit)) = self.shared().enqueue_quietly(WriterCommand::Append(unit)) {
            self.shared().stats.appends_failed.add(1);
            (unit.done)(Err(self.shared().stop_reason()));
        }
    }

    /// Whether `bytes` more can be stored. Cheap; call it before an entry is sent to other nodes. After a
    /// refusal the log asks the file system for free space again, since a caller that was refused makes no
    /// appends that would do so.
    pub fn check_space(&self, bytes: u64, class: SpaceClass) -> Result<(), OutOfSpace> {
        let WalShared { space, pool, options, .. } = &**self.shared();
        let outcome = space.check(bytes, class, pool, options);
        if outcome.is_err() {
            self.shared().refresh_space_soon();
        }
        outcome
    }

    /// Size and free space of the file system. Asks the operating system.
    pub fn disk_space(&self) -> std::io::Result<DiskSpace> {
        let (disk, space) = (&self.shared().disk, &self.shared().space);
        let free_bytes = disk.free_bytes()?;
        space.free_bytes.set(free_bytes);
        space.note_inodes(disk.free_inodes());
        Ok(DiskSpace { total_bytes: disk.total_bytes()?, free_bytes })
    }

    /// Like [`Self::disk_space`], but without the blocks that are reserved for root. Shares of this size are
    /// those of `df`.
    pub fn usable_space(&self) -> std::io::Result<DiskSpace> {
        let (space, reserved_bytes) = (self.disk_space()?, self.shared().disk.reserved_bytes()?);
        Ok(DiskSpace { total_bytes: space.total_bytes.saturating_sub(reserved_bytes), ..space })
    }

    /// Whether the log refuses normal records because its file system has hardly any inodes left.
    #[must_use]
    pub fn is_out_of_inodes(&self) -> bool {
        self.shared().space.out_of_inodes.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// From now on lists the segments in `file`, which must be outside the log's directory.
    /// [`find_loss`](crate::inspect::find_loss) checks them. Call it once, before the first reclaim.
    pub fn keep_inventory(&self, file: NoteFile) -> std::io::Result<()> {
        self.shared().inventory.get_or_init(|| Inventory::new(file));
        self.store_inventory()
    }

    /// Brings that list up to date, and syncs it. Blocks on the disk.
    pub fn store_inventory(&self) -> std::io::Result<()> {
        self.shared().store_inventory()
    }

    /// The extent of a group's log, as written so far.
    #[must_use]
    pub fn bounds(&self, group: GroupId) -> Option<Bounds> {
        self.shared().index.read().groups.get(&group).map(crate::entry_index::GroupLog::bounds)
    }

    /// Like [`Bounds::bytes`], which can be far off between a trim and the next reclaim. May block on the disk.
    pub fn log_bytes(&self, group: GroupId) -> Result<u64, ReadError> {
        search::log_bytes(self.shared(), group)
    }

    /// All groups that have a log, in no order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.shared().index.read().groups.keys().copied().collect()
    }

    /// A group as a recovery would find it now. Its appends must have ended. Blocks on the disk.
    pub fn read_group(&self, group: GroupId) -> Result<RecoveredGroup, ReadError> {
        reader::read_group(self.shared(), group)
    }

    /// Entries from `from` on, without gaps. Returns at least one if it exists, whatever its size, and none
    /// above the last entry. May block on the disk.
    pub fn read(
        &self,
        group: GroupId,
        from: LogIndex,
        limit: ReadLimit,
    ) -> Result<Vec<StoredRecord>, ReadError> {
        reader::read(self.shared(), group, from, limit)
    }

    /// Like [`Wal::read`], but returns fewer entries if those of many other groups lie between them. For
    /// callers that continue later and read the other groups too: each part of the log is then read about
    /// once.
    pub fn read_some(
        &self,
        group: GroupId,
        from: LogIndex,
        limit: ReadLimit,
    ) -> Result<Vec<StoredRecord>, ReadError> {
        reader::read_some(self.shared(), None, group, from, limit)
    }

    /// Like [`Wal::read_some`], for work in the background: it displaces nothing from the caches of readers.
    pub fn scan(
        &self,
        group: GroupId,
        from: LogIndex,
        limit: ReadLimit,
    ) -> Result<Vec<StoredRecord>, ReadError> {
        reader::scan_entries(self.shared(), group, from, limit)
    }

    /// Has the disk begin these calls of [`Wal::read_some`] together, and those that will continue them. They get
    /// `max_bytes` in all, in this order. May block on the disk.
    pub fn will_read(&self, reads: &[ComingRead], max_bytes: u64) {
        read_ahead::will_read(self.shared(), reads, max_bytes);
    }

    /// Reads for these groups together, with few requests. They get `max_bytes` in all, in this order.
    /// Blocks on the disk, and leaves errors to [`Wal::read_planned`].
    #[must_use]
    pub fn plan_reads(&self, reads: &[ComingRead], max_bytes: u64) -> ReadPlan {
        read_ahead::plan(self.shared(), reads, max_bytes, self.schedule())
    }

    /// Like [`Wal::read_some`], but a group of the plan gets no more than its part.
    pub fn read_planned(
        &self,
        plan: &ReadPlan,
        group: GroupId,
        from: LogIndex,
        limit: ReadLimit,
    ) -> Result<Vec<StoredRecord>, ReadError> {
        let Some(bytes) = plan.payload_bytes.get(&group) else { return self.read_some(group, from, limit) };
        reader::read_some(
            self.shared(),
            Some(&plan.loaded),
            group,
            from,
            ReadLimit { max_bytes: limit.max_bytes.min(*bytes), ..limit },
        )
    }

    /// Reads for a later [`Wal::plan_reads`], as far as [`WalOptions::read_cache_bytes`] has room.
    /// Blocks on the disk.
    pub fn prefetch(&self, reads: &[ComingRead], max_bytes: u64) {
        read_ahead::prefetch(self.shared(), reads, max_bytes, self.schedule());
    }

    /// Frees unused buffers, and prefetched data that has waited since the last call.
    pub fn expire_prefetched(&self) {
        self.shared().extents.expire();
    }

    /// The term of the entry at `index`, or the start term if the log begins there. `None` outside the log.
    pub fn term_at(&self, group: GroupId, index: LogIndex) -> Result<Option<Term>, ReadError> {
        reader::term_at(self.shared(), group, index)
    }

    /// The base offset of the entry at `index`, without a read of the entry. `None` outside the log.
    pub fn base_offset_at(&self, group: GroupId, index: LogIndex) -> Result<Option<Offset>, ReadError> {
        reader::base_offset_at(self.shared(), group, index)
    }

    /// [`WalStats::bytes`], without a look at the index.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.shared().stats.bytes.get()
    }

    /// The LSN of the last record that has been written.
    #[must_use]
    pub fn written_lsn(&self) -> Lsn {
        self.shared().written_lsn()
    }

    /// The base offset of the group's first entry that was written after `lsn`. May block on the disk.
    pub fn first_offset_after(&self, group: GroupId, lsn: Lsn) -> Result<Option<Offset>, ReadError> {
        reader::first_offset_after(self.shared(), group, lsn)
    }

    /// The first entry that ends above `offset`; `None` if there is none.
    pub fn index_at_offset(&self, group: GroupId, offset: Offset) -> Result<Option<LogIndex>, ReadError> {
        search::index_at_offset(self.shared(), group, offset)
    }

    /// When the first entry that ends above `offset` was written, in milliseconds since 1970: its largest
    /// timestamp or, without timestamps, the time of its append (see
    /// [`without_timestamps`](crate::without_timestamps)). `None` if there is no such entry. May block on the
    /// disk.
    pub fn written_at(&self, group: GroupId, offset: Offset) -> Result<Option<i64>, ReadError> {
        search::written_at(self.shared(), group, offset)
    }

    /// The first entry from `from` on that covers offsets and has a largest timestamp of at least
    /// `timestamp_ms`.
    pub fn index_at_timestamp(
        &self,
        group: GroupId,
        from: LogIndex,
        timestamp_ms: i64,
    ) -> Result<Option<LogIndex>, ReadError> {
        search::index_at_timestamp(self.shared(), group, from, timestamp_ms)
    }

    /// The first entry that covers offsets and is not older than `oldest_ms`, by its largest timestamp or,
    /// without timestamps, by the time of its append (see [`without_timestamps`](crate::without_timestamps)).
    pub fn index_written_since(&self, group: GroupId, oldest_ms: i64) -> Result<Option<LogIndex>, ReadError> {
        self.next_written_since(group, LogIndex(0), oldest_ms)
    }

    /// Like [`Wal::index_written_since`], among the entries from `from` on.
    pub fn next_written_since(
        &self,
        group: GroupId,
        from: LogIndex,
        oldest_ms: i64,
    ) -> Result<Option<LogIndex>, ReadError> {
        search::index_written_since(self.shared(), group, from, oldest_ms)
    }

    /// Of the entries that cover offsets and end at or below `end`, the first one with the largest timestamp.
    pub fn index_of_max_timestamp(&self, group: GroupId, end: Offset) -> Result<Option<LogIndex>, ReadError> {
        search::index_of_max_timestamp(self.shared(), group, end)
    }

    /// The index at which the group's log could begin and still keep at least its newest `bytes`. `None` if
    /// the log has fewer. May read the index of a segment.
    pub fn index_keeping(&self, group: GroupId, bytes: u64) -> Result<Option<LogIndex>, ReadError> {
        search::index_keeping(self.shared(), group, bytes)
    }

    /// Reclaims all space of superseded records. Partly dead segments are rewritten if all their live entries
    /// are committed; `committed` returns the commit index of a group. Blocks on the disk; must not be called
    /// from a completion.
    pub fn reclaim(&self, committed: &dyn Fn(GroupId) -> LogIndex) -> Result<ReclaimReport, ReclaimError> {
        let mut report = ReclaimReport { unfinished: true, ..ReclaimReport::default() };
        while report.unfinished {
            report.add(self.reclaim_some(committed, ReclaimLimits::NONE)?);
        }
        Ok(report)
    }

    /// Like [`Wal::reclaim`], but in small steps, so that appends do not wait long for the disk.
    /// [`ReclaimReport::unfinished`] tells whether there is more to do.
    pub fn reclaim_some(
        &self,
        committed: &dyn Fn(GroupId) -> LogIndex,
        limits: ReclaimLimits,
    ) -> Result<ReclaimReport, ReclaimError> {
        let undeleted = std::mem::take(&mut *self.shared().undeleted.lock());
        self.delete_eventually(undeleted);

        reclaim::reclaim(
            self.shared(),
            &self.handle.reclaimer,
            committed,
            &|| self.sync_now(),
            limits,
            self.schedule(),
        )
    }

    fn schedule(&self) -> Schedule {
        match self.handle.engine {
            Engine::Threads(_) => Schedule::Concurrent,
            Engine::Stepped => Schedule::NewestFirst,
        }
    }

    /// Chooses the groups that the log sorts without demand from readers.
    pub fn set_sort_effort(&self, effort: SortEffort) {
        *self.shared().unsorted.effort.lock() = effort;
    }

    /// Lets reclaims copy on up to this many threads; by default they use the caller's alone.
    pub fn set_copy_threads(&self, count: usize) {
        self.handle.reclaimer.lock().copy_threads = count;
    }

    /// Has the next reclaims sort what is written, without waiting for more. For the end of a load: frequent
    /// calls leave small segments.
    pub fn sort_written(&self) {
        reclaim::sort_written(self.shared());
    }

    /// Has the next reclaims remove from all files the dead entries of these groups and of deleted ones. They
    /// copy the live records of the same segments. Waits for a reclaim that is running.
    pub fn begin_erasure(&self, groups: &[GroupId]) {
        self.handle.reclaimer.lock().erasure.begin(groups);
    }

    /// Like [`Wal::begin_erasure`], for the dead records of all groups, but only in segments that are mostly
    /// dead. In a quiet log, these never add up to what ordinary reclaims tolerate.
    pub fn begin_erasing_mostly_dead(&self) {
        self.handle.reclaimer.lock().erasure.begin_with_mostly_dead();
    }

    /// Whether an erasure needs further reclaims. It waits for space, and for segments with entries that are
    /// damaged or not committed.
    #[must_use]
    pub fn is_erasing(&self) -> bool {
        self.handle.reclaimer.lock().erasure.is_running()
    }

    /// Whether a reclaim has segments to sort; see [`WalOptions::sort_below_bytes`].
    #[must_use]
    pub fn has_unsorted(&self) -> bool {
        self.shared().unsorted.is_due()
    }

    /// The segments that wait for sorting, or for a look at whether they need it. Those that wait for later
    /// segments don't count.
    #[must_use]
    pub fn unsorted_segments(&self) -> usize {
        if self.shared().options.sort_below_bytes == 0 {
            0
        } else {
            let held_back = self.shared().unsorted.held_back();
            self.shared().index.read().unsorted.len().saturating_sub(held_back)
        }
    }

    /// Whether a reclaim has to move a part of the index to disk; see [`WalOptions::footer_cache_bytes`].
    #[must_use]
    pub fn is_index_full(&self) -> bool {
        crate::paging::upkeep::is_too_heavy(self.shared())
    }

    /// The memory that the index of sealed segments takes, as of the last reclaim.
    #[must_use]
    pub fn index_bytes(&self) -> u64 {
        self.shared().stats.index_bytes.get() + self.shared().footers.bytes()
    }

    /// Checks the next few megabytes of the sealed segments, and leaves them out of the page cache. After an
    /// error, the cursor is at the next segment. Blocks on the disk.
    pub fn scrub(&self, cursor: &mut ScrubCursor) -> Result<ScrubReport, ReadError> {
        scrub::step(self.shared(), cursor)
            .inspect(|report| self.shared().stats.scrubbed_bytes.add(report.bytes))
    }

    /// The bytes that it has checked since the log was opened.
    #[must_use]
    pub fn scrubbed_bytes(&self) -> u64 {
        self.shared().stats.scrubbed_bytes.get()
    }

    /// The damaged entries of a group from `from` on, up to the end of its entries in one segment or of a
    /// hole. Reads all of them; blocks on the disk.
    pub fn find_damage(&self, group: GroupId, from: LogIndex) -> Result<Vec<DamagedRange>, ReadError> {
        repair::find(self.shared(), group, from, Counting::Damaged)
    }

    /// The same, with the entries that the disk fails to read. These may be intact: repair them, but give
    /// none up.
    pub fn find_unreadable(&self, group: GroupId, from: LogIndex) -> Result<Vec<DamagedRange>, ReadError> {
        repair::find(self.shared(), group, from, Counting::Unreadable)
    }

    /// Narrows [`Recovered::possibly_truncated`] to the groups whose newest entries the damage can have held.
    /// `None` if it is known to have taken the end of no log, nor a whole one. Call it before the first
    /// append.
    /// Blocks on the disk if there is damage of unknown scope.
    pub fn lost_ends(&self, recovered: &Recovered) -> std::io::Result<Option<BTreeSet<GroupId>>> {
        lost_ends::find(self.shared(), recovered)
    }

    /// Replaces damaged entries by those of another replica. `entries` are consecutive entries of one group;
    /// intact ones are skipped. The last one must end its damaged range or be followed by an intact entry,
    /// because terms prove that the entries are the original ones. Returns how many were written, durably.
    /// Blocks on the disk; must not be called from a completion.
    pub fn repair(&self, entries: &[Record]) -> Result<u64, RepairError> {
        repair::repair(self.shared(), entries, Content::Original, &|| self.sync_now())
    }

    /// The terms, offsets and timestamps of damaged entries, and the remains of their payloads. An unknown
    /// timestamp is -1. Blocks on the disk.
    pub fn outline_damage(&self, range: DamagedRange) -> Result<Vec<Record>, RepairError> {
        let log = self.bounds(range.group).ok_or(ReadError::UnknownGroup(range.group))?;
        repair::outline(self.shared(), log, range)
    }

    /// Like [`Wal::repair`], for entries that no replica has any more. The substitutes need the terms and
    /// offsets of [`Wal::outline_damage`], and may have any payloads.
    pub fn replace_damaged(&self, substitutes: &[Record]) -> Result<u64, RepairError> {
        repair::repair(self.shared(), substitutes, Content::Substitute, &|| self.sync_now())
    }

    /// Begins to write a new group of about `bytes` into a file of its own; appends do not wait for it. Everything
    /// appended before this call is durable before the group is. It may use the reserve. Blocks on the disk; must
    /// not be called from a completion.
    pub fn import(&self, group: GroupId, bytes: u64) -> Result<Import, ImportError> {
        self.sync_now()?;
        Import::begin(self.shared(), group, bytes)
    }

    /// Writes empty frames if the log is too young for an import of so many entries; see [`Import::is_full`].
    pub fn prepare_import(&self, entries: u64) {
        let _is_closed = self.shared().enqueue(WriterCommand::PadTo(Lsn(entries)));
    }

    /// Stops the log without waiting for the disk. Queued and later appends fail.
    pub fn abort(&self, reason: &str) {
        let shared = self.shared();
        shared.fail(&FatalError::new("using the disk", std::io::Error::other(reason)));
        shared.abandon();
        for command in shared.take_commands() {
            if let WriterCommand::Append(unit) = command {
                (unit.done)(Err(shared.stop_reason()));
            }
        }
    }

    /// Creates a temporary file on the log's disk. Blocks on the disk.
    pub fn scratch(&self) -> Result<Scratch, ImportError> {
        Scratch::create(self.shared())
    }

    /// Waits until everything appended before this call is durable. Blocks on the disk; must not be called
    /// from a completion.
    pub fn sync_now(&self) -> Result<(), AppendError> {
        let (done, outcome) = mpsc::channel();
        self.sync(move |result| {
            // The receiver lives until this function returns.
            let _ = done.send(result);
        });
        if matches!(self.handle.engine, Engine::Stepped) {
            self.step_until_idle();
        }
        outcome.recv().unwrap_or(Err(AppendError::Closed))
    }

    /// Counters.
    #[must_use]
    pub fn stats(&self) -> WalStats {
        let mut stats = self.shared().stats.snapshot();
        {
            let index = self.shared().index.read();
            stats.segments = index.segments.len() as u64;
            stats.disk_bytes = index.segments.values().map(|entry| entry.file_bytes).sum();
            stats.disk_bytes += index.paging.end_row * crate::paging::page::ROW_BYTES;
            stats.spare_bytes = index.segments.values().map(|entry| entry.unwritten_bytes()).sum();
        }
        let pool_bytes = self.shared().pool.bytes();
        stats.disk_bytes += pool_bytes;
        stats.spare_bytes += pool_bytes;
        stats
    }

    /// Writes and syncs queued records, seals the last segment and stops the threads. Later appends fail;
    /// reads still work. Must not be called from a completion.
    pub fn close(&self) -> Result<(), CloseError> {
        let shared = self.shared();
        // If the log has been closed already, nothing is queued.
        let _ = shared.enqueue(WriterCommand::Close);
        match &self.handle.engine {
            Engine::Stepped => self.step_until_idle(),
            Engine::Threads(threads) => {
                let threads = threads.lock().take();
                if let Some(threads) = threads {
                    threads.end(shared);
                }
            }
        }
        self.handle.reclaimer.lock().stop(shared);
        shared.release_lock();
        shared.failure().map_or(Ok(()), |error| Err(CloseError::Failed(error.clone())))
    }

    pub(crate) fn shared(&self) -> &Arc<WalShared> {
        &self.handle.shared
    }
}

impl Drop for WalHandle {
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

impl Threads {
    fn start(shared: &Arc<WalShared>, writer: Arc<Mutex<Writer>>) -> std::io::Result<Self> {
        let housekeeper =
            |name, housekeeper: Housekeeper| spawn(name, shared, move |shared| housekeeper.run(shared));
        Ok(Self {
            writer: spawn("wal-writer", shared, move |shared| run_writer(shared, &writer))?,
            syncer: spawn("wal-syncer", shared, syncer::run)?,
            housekeepers: [
                housekeeper("wal-sealer", Housekeeper::Sealer)?,
                housekeeper("wal-preparer", Housekeeper::Preparer)?,
                housekeeper("wal-flusher", Housekeeper::Flusher)?,
            ],
        })
    }

    /// Stops the threads in the order in which work passes through them.
    fn end(self, shared: &WalShared) {
        join(self.writer);
        shared.stop_syncer();
        join(self.syncer);
        shared.stop_housekeeper();
        self.housekeepers.into_iter().for_each(join);
    }
}

fn run_writer(shared: &WalShared, writer: &Mutex<Writer>) {
    if stop_after_panic(shared, "the thread wal-writer", || writer::run(shared, writer)).is_none() {
        writer.lock().drop_unfinished();
    }
}

/// Starts a thread whose panic stops the log.
fn spawn(
    name: &'static str,
    shared: &Arc<WalShared>,
    work: impl FnOnce(&Arc<WalShared>) + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        stop_after_panic(&shared, &format!("the thread {name}"), || work(&shared));
    })
}

/// Stops the log if `work` panics. Otherwise appends would wait for that work for ever.
fn stop_after_panic<T>(shared: &WalShared, what: &str, work: impl FnOnce() -> T) -> Option<T> {
    let outcome = catch_unwind(AssertUnwindSafe(work)).ok();
    if outcome.is_none() {
        let cause = std::io::Error::other("it has panicked; report this bug with the log");
        shared.fail(&FatalError::new(what, cause));
    }
    outcome
}

fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("a thread of the log panicked");
    }
}

fn open_shared(
    disk: Arc<dyn Disk>,
    options: WalOptions,
) -> Result<(Arc<WalShared>, Writer, Recovered), OpenError> {
    if options.segment_bytes < MIN_SEGMENT_BYTES {
        return Err(OpenError::Options(format!("segment_bytes must be at least {MIN_SEGMENT_BYTES}")));
    }
    let (foundation, recovered) = recover(&*disk, &options)?;
    let (last_lsn, previous) = (foundation.last_lsn, foundation.previous);
    let shared = Arc::new(WalShared::new(disk, options, foundation));
    match housekeeper::prepare(&shared) {
        Ok(segment) => shared.pool.end_preparing(Some(segment)),
        // Without space the log can still be read, and appends succeed once there is space.
        Err(error) if is_out_of_space(&error) => {
            shared.pool.end_preparing(housekeeper::prepare_short(&shared));
        }
        Err(source) => {
            return Err(OpenError::Io { operation: "preparing a segment".to_owned(), source });
        }
    }
    shared.space.refresh(&*shared.disk);
    let writer = Writer::new(Arc::clone(&shared), last_lsn, previous);
    Ok((shared, writer, recovered))
}
