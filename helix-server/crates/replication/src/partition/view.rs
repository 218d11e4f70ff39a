//! The published state of a partition. Its shard writes it; every connection reads it without waiting.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use helix_platform::config::topic::TopicConfig;
use helix_platform::entry::PAYLOAD_OVERHEAD_BYTES;
use helix_platform::ops::metrics::{RequestCounters, Traffic};
use helix_raft::{GroupId, planted};
use helix_wal::Payload;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::compaction::clean_section::CleanSection;
use super::compaction::compactable::Compactable;
use super::compaction::consumers::Consumers;
use super::compaction::status::CompactionStatus;
use super::epochs::EpochCache;
use super::mirror::Mirrored;
use super::news::{News, Subscription, Subscriptions};
use super::producers::{Refusals, Repeats};
use super::reader::slices::{self, Slice};
use super::tier::segments::Segments;
use super::tier::status::TierStatus;
use super::transactions::Transactions;
use super::transactions::marker_windows::MarkerWindows;

/// A committed entry that is in memory.
#[derive(Debug, Clone)]
pub struct TailEntry {
    /// The offset of its first record.
    pub base_offset: i64,
    /// The offset after its last record.
    pub next_offset: i64,
    /// Its record batches.
    pub payload: Payload,
}

impl TailEntry {
    /// The memory that the entry occupies.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.payload.len() + PAYLOAD_OVERHEAD_BYTES
    }
}

/// The state, apart from new records, that determines the response to a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadState {
    leadership: Leadership,
    following: bool,
    log_start: i64,
    remote_changes: u64,
}

/// The published state of one partition replica.
#[derive(Debug)]
pub struct PartitionView {
    /// The partition's Raft group.
    pub group: GroupId,
    /// The number of its log directory. A replica that moves gets a new view.
    dir: AtomicUsize,
    config: ArcSwap<TopicConfig>,
    high_watermark: AtomicI64,
    applied_index: AtomicU64,
    producer_bytes: AtomicU64,
    log_start: AtomicI64,
    log_end: AtomicI64,
    /// The leader epoch (Raft term) shifted left by one. Bit 0 says whether this replica leads and serves
    /// clients.
    leadership: AtomicU64,
    quorum_contact: AtomicBool,
    /// This replica has won an unclean recovery. The schema registry resets it.
    pub has_unnoted_loss: AtomicBool,
    /// Whether this replica follows a leader that it hears.
    following: AtomicBool,
    in_sync: AtomicU32,
    /// As leader: the number of replicas that could be in sync.
    replicas: AtomicU32,
    /// As leader: it is the last one of two replicas, and may not acknowledge records alone.
    needs_partner: AtomicBool,
    pending_bytes: AtomicUsize,
    committed_bytes: AtomicU64,
    tail: RwLock<VecDeque<TailEntry>>,
    epochs: ArcSwap<EpochCache>,
    clean_section: ArcSwap<CleanSection>,
    compactable: Mutex<Option<Compactable>>,
    compaction_status: Mutex<CompactionStatus>,
    mirrored: Mutex<Option<Mirrored>>,
    segments: Mutex<Segments>,
    tier_status: Mutex<TierStatus>,
    remote_changes: AtomicU64,
    /// Producers that must repeat batches that this replica has refused.
    refusals: Mutex<Refusals>,
    repeats: Mutex<Repeats>,
    consumers: Mutex<Consumers>,
    transactions: Mutex<Transactions>,
    marker_windows: Mutex<MarkerWindows>,
    /// Held during a search for markers, so that readers of the same records share one.
    pub(super) marker_search: Mutex<()>,
    empty_end: Mutex<Range<i64>>,
    /// The last gap after a loss that this replica has begun as leader.
    left_gap: Mutex<Range<i64>>,
    traffic: TrafficCounters,
    requests: RequestCounters,
    waiters: Waiters,
    pending_waiters: Waiters,
    subscriptions: Subscriptions,
}

/// The records and bytes that this replica has received and sent as leader.
#[derive(Debug, Default)]
struct TrafficCounters {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

/// Whether this replica serves clients, and in which epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The Raft term, which clients see as the leader epoch.
    pub epoch: i32,
    /// Whether this replica leads and has applied an entry of its own term.
    pub serving: bool,
}

impl PartitionView {
    /// The view of a replica that has just been opened.
    pub fn new(
        group: GroupId,
        config: Arc<TopicConfig>,
        log_start: i64,
        high_watermark: i64,
        epochs: EpochCache,
    ) -> Self {
        Self {
            group,
            dir: AtomicUsize::new(0),
            config: ArcSwap::new(config),
            high_watermark: AtomicI64::new(high_watermark),
            applied_index: AtomicU64::new(0),
            producer_bytes: AtomicU64::new(0),
            log_start: AtomicI64::new(log_start),
            log_end: AtomicI64::new(high_watermark),
            leadership: AtomicU64::new(0),
            quorum_contact: AtomicBool::new(false),
            has_unnoted_loss: AtomicBool::new(false),
            following: AtomicBool::new(false),
            in_sync: AtomicU32::new(0),
            replicas: AtomicU32::new(u32::MAX),
            needs_partner: AtomicBool::new(false),
            pending_bytes: AtomicUsize::new(0),
            committed_bytes: AtomicU64::new(0),
            tail: RwLock::default(),
            epochs: ArcSwap::from_pointee(epochs),
            clean_section: ArcSwap::default(),
            compactable: Mutex::default(),
            compaction_status: Mutex::default(),
            mirrored: Mutex::default(),
            segments: Mutex::default(),
            tier_status: Mutex::default(),
            remote_changes: AtomicU64::new(0),
            refusals: Mutex::default(),
            repeats: Mutex::default(),
            consumers: Mutex::default(),
            transactions: Mutex::default(),
            marker_windows: Mutex::default(),
            marker_search: Mutex::default(),
            empty_end: Mutex::default(),
            left_gap: Mutex::default(),
            traffic: TrafficCounters::default(),
            requests: RequestCounters::default(),
            waiters: Waiters::default(),
            pending_waiters: Waiters::default(),
            subscriptions: Subscriptions::default(),
        }
    }

    /// The topic's current configuration, with the broker's values as defaults.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    pub fn dir(&self) -> usize {
        self.dir.load(Ordering::Acquire)
    }

    /// The offset after the last committed record.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// The offset below which every transaction has ended.
    pub fn last_stable(&self) -> i64 {
        // In this order: the shard changes the transactions before it moves the high watermark.
        let high_watermark = self.high_watermark();
        let first_unstable = self.transactions().first_unstable();
        first_unstable.map_or(high_watermark, |offset| offset.max(self.log_start()).min(high_watermark))
    }

    /// The last beginning of an entry at or below the last stable offset. A clean section must end there at
    /// the latest.
    pub(crate) fn stable_end(&self) -> i64 {
        let high_watermark = self.high_watermark();
        let first_unstable = self.transactions().first_unstable_entry();
        let end = first_unstable.filter(|_| !planted("compacts-beyond-stable"));
        end.map_or(high_watermark, |end| end.min(high_watermark))
    }

    /// The transactions. Only the shard changes them. Hold the lock only briefly.
    pub fn transactions(&self) -> MutexGuard<'_, Transactions> {
        self.transactions.lock()
    }

    pub(crate) fn marker_windows(&self) -> MutexGuard<'_, MarkerWindows> {
        self.marker_windows.lock()
    }

    /// The result of the last search for lag: the offsets from the last record to the high watermark.
    pub fn empty_end(&self) -> MutexGuard<'_, Range<i64>> {
        self.empty_end.lock()
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    /// The memory of the producers that the partition remembers, as of some seconds ago.
    pub fn producer_bytes(&self) -> u64 {
        self.producer_bytes.load(Ordering::Relaxed)
    }

    /// The offset of the first record that the partition keeps.
    pub fn log_start(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    /// The offset after the last appended record, committed or not.
    pub fn log_end(&self) -> i64 {
        self.log_end.load(Ordering::Acquire)
    }

    /// Whether this replica serves clients, and its epoch.
    pub fn leadership(&self) -> Leadership {
        let packed = self.leadership.load(Ordering::Acquire);
        Leadership { epoch: (packed >> 1) as i32, serving: packed & 1 == 1 }
    }

    /// Whether a majority has responded to this leader within the election timeout.
    pub fn quorum_contact(&self) -> bool {
        self.quorum_contact.load(Ordering::Acquire)
    }

    /// Whether this replica has a complete log and has heard its leader within the election timeout. What is
    /// committed here is then at most slightly behind the leader.
    pub fn is_following(&self) -> bool {
        self.following.load(Ordering::Acquire)
    }

    /// Whether it serves as the leader, or [follows](Self::is_following) one.
    pub fn is_current(&self) -> bool {
        self.is_following() || self.leadership().serving
    }

    /// The number of in-sync replicas, according to the leader.
    pub fn in_sync(&self) -> u32 {
        self.in_sync.load(Ordering::Acquire)
    }

    /// `min.insync.replicas`. As in Kafka 4, it demands no more replicas than the partition has.
    pub fn min_in_sync(&self) -> u32 {
        let least = if self.needs_partner.load(Ordering::Acquire) { 2 } else { 0 };
        self.config().min_insync_replicas.max(least).min(self.replicas.load(Ordering::Acquire))
    }

    /// The bytes of records committed here since the replica was opened. A reader compares two values to see
    /// how much more it can read.
    pub fn committed_bytes(&self) -> u64 {
        self.committed_bytes.load(Ordering::Acquire)
    }

    /// The state, apart from new records, that determines the response to a reader.
    pub fn read_state(&self) -> ReadState {
        ReadState {
            leadership: self.leadership(),
            following: self.is_following(),
            log_start: self.log_start(),
            remote_changes: self.remote_changes.load(Ordering::Acquire),
        }
    }

    /// The committed leader epochs.
    pub fn epochs(&self) -> Arc<EpochCache> {
        self.epochs.load_full()
    }

    /// What compaction has left of the records before the log. It is published before the log loses them, and
    /// before the cleaned segments of the previous clean section are deleted.
    pub fn clean_section(&self) -> Arc<CleanSection> {
        self.clean_section.load_full()
    }

    /// Whether this replica has the records that have superseded those that `clean_section` lacks. A leader
    /// without them has won an unclean recovery, and will never get them.
    pub(crate) fn may_show(&self, clean_section: &CleanSection) -> bool {
        self.high_watermark() >= clean_section.progress.through || self.leadership().serving
    }

    /// The leader's last permission to compact.
    pub fn compactable(&self) -> Option<Compactable> {
        *self.compactable.lock()
    }

    /// The state of a mirror, promoted or not. Only the shard changes it.
    pub fn mirrored(&self) -> MutexGuard<'_, Option<Mirrored>> {
        self.mirrored.lock()
    }

    /// What is in the store. Only the shard changes it.
    pub fn segments(&self) -> MutexGuard<'_, Segments> {
        self.segments.lock()
    }

    pub fn tier_status(&self) -> MutexGuard<'_, TierStatus> {
        self.tier_status.lock()
    }

    /// Wakes those who wait for a segment, or for a read from the store.
    pub(crate) fn note_remote_change(&self) {
        self.remote_changes.fetch_add(1, Ordering::AcqRel);
        self.wake_readers();
    }

    pub fn left_gap(&self) -> MutexGuard<'_, Range<i64>> {
        self.left_gap.lock()
    }

    /// Whether the committed log has a note, and no seal.
    pub(crate) fn takes_copies(&self) -> bool {
        self.mirrored().as_ref().is_some_and(|it| it.seal.is_none())
    }

    /// What passes and snapshot transfers note for operators.
    pub fn compaction_status(&self) -> MutexGuard<'_, CompactionStatus> {
        self.compaction_status.lock()
    }

    /// The bytes of accepted produce requests for this partition that have no response yet.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Acquire)
    }

    /// Counts the bytes of an accepted produce request until the returned guard is dropped.
    pub fn add_pending(self: &Arc<Self>, bytes: usize) -> PendingBytes {
        self.pending_bytes.fetch_add(bytes, Ordering::AcqRel);
        PendingBytes { view: Arc::clone(self), bytes }
    }

    /// The records and bytes that this replica has received and sent as leader.
    pub fn traffic(&self) -> Traffic {
        let TrafficCounters { records_in, bytes_in, bytes_out } = &self.traffic;
        let [records_in, bytes_in, bytes_out] =
            [records_in, bytes_in, bytes_out].map(|count| count.load(Ordering::Relaxed));
        Traffic { records_in, bytes_in, bytes_out }
    }

    pub fn requests(&self) -> &RequestCounters {
        &self.requests
    }

    /// Counts bytes sent to a consumer.
    pub fn note_sent(&self, bytes: usize) {
        self.traffic.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Reads committed batches from memory, starting with the one that contains `offset`. Returns `None` if
    /// memory does not reach back that far. With `at_least_one`, the result has at least one whole batch of
    /// any size, if there is one.
    pub fn read_tail(&self, offset: i64, max_bytes: usize, at_least_one: bool) -> Option<Slice> {
        let tail = self.tail.read();
        // Memory may still have records that compaction has removed.
        if tail.front()?.base_offset > offset || offset < self.clean_section.load().end {
            return None;
        }
        let first = tail.partition_point(|entry| entry.next_offset <= offset);
        let mut out = Slice::default();
        for entry in tail.range(first..) {
            if !slices::take_batches(&entry.payload, offset, max_bytes, at_least_one, &mut out) {
                break;
            }
        }
        Some(out)
    }

    /// Whether a read from this offset needs no disk.
    pub fn is_in_tail(&self, offset: i64) -> bool {
        offset >= self.high_watermark()
            || self.tail.read().front().is_some_and(|oldest| oldest.base_offset <= offset)
    }

    /// Whether a consumer is reading the oldest entry in memory.
    pub(crate) fn is_oldest_being_read(&self, now: Instant) -> bool {
        let oldest = self.tail.read().front().map(|entry| entry.base_offset..entry.next_offset);
        oldest.is_some_and(|offsets| self.consumers().is_reading(&offsets, now))
    }

    /// Where the consumers are. Hold the lock only briefly.
    pub fn consumers(&self) -> MutexGuard<'_, Consumers> {
        self.consumers.lock()
    }

    /// Registers to be notified when the high watermark or the leadership changes.
    pub fn watch(self: &Arc<Self>, notify: &Arc<Notify>) -> WatchGuard {
        self.register(Change::Log, notify)
    }

    /// Reports the next change of an offset or of the leadership to `news`.
    pub fn subscribe(&self, news: &Arc<News>, key: u64) -> Arc<Subscription> {
        self.subscriptions.add(news, key)
    }

    fn wake_readers(&self) {
        self.waiters.notify_all();
        self.subscriptions.report();
    }

    /// Registers to be notified when produce requests get their responses.
    pub fn watch_pending(self: &Arc<Self>, notify: &Arc<Notify>) -> WatchGuard {
        self.register(Change::Pending, notify)
    }

    fn register(self: &Arc<Self>, change: Change, notify: &Arc<Notify>) -> WatchGuard {
        let id = self.waiters_for(change).add(Arc::clone(notify));
        WatchGuard { view: Arc::clone(self), change, id }
    }

    fn waiters_for(&self, change: Change) -> &Waiters {
        match change {
            Change::Log => &self.waiters,
            Change::Pending => &self.pending_waiters,
        }
    }

    /// Producers that must repeat batches that this replica has refused. Hold the lock only briefly.
    pub fn refusals(&self) -> MutexGuard<'_, Refusals> {
        self.refusals.lock()
    }

    /// The last batches of steered producers. Hold the lock only briefly.
    pub fn repeats(&self) -> MutexGuard<'_, Repeats> {
        self.repeats.lock()
    }

    // Only the partition's shard calls the following methods.

    pub(crate) fn set_dir(&self, number: usize) {
        self.dir.store(number, Ordering::Release);
    }

    /// Publishes a changed configuration.
    pub(crate) fn set_config(&self, config: Arc<TopicConfig>) {
        self.config.store(config);
    }

    /// Publishes a committed entry and moves the high watermark past it.
    pub fn commit(&self, entry: TailEntry, records: u64) {
        let next_offset = entry.next_offset;
        self.committed_bytes.fetch_add(entry.payload.len() as u64, Ordering::AcqRel);
        // Only the leader counts: followers commit the same entries.
        if self.leadership().serving {
            self.traffic.records_in.fetch_add(records, Ordering::Relaxed);
            self.traffic.bytes_in.fetch_add(entry.payload.len() as u64, Ordering::Relaxed);
        }
        self.tail.write().push_back(entry);
        self.high_watermark.store(next_offset, Ordering::Release);
        self.wake_readers();
    }

    /// Publishes the index of the last applied entry.
    pub(crate) fn set_applied_index(&self, index: u64) {
        self.applied_index.store(index, Ordering::Release);
    }

    pub(crate) fn set_producer_bytes(&self, bytes: usize) {
        self.producer_bytes.store(bytes as u64, Ordering::Relaxed);
    }

    /// Drops the oldest entry from memory; returns its bytes.
    pub(crate) fn drop_oldest(&self) -> usize {
        self.tail.write().pop_front().map_or(0, |entry| entry.memory_bytes())
    }

    /// Sets new bounds without data, after a snapshot has replaced the log.
    pub(crate) fn reset(&self, log_start: i64, high_watermark: i64) {
        let mut tail = self.tail.write();
        tail.clear();
        *self.empty_end() = Range::default();
        *self.marker_windows() = MarkerWindows::default();
        self.log_start.store(log_start, Ordering::Release);
        self.high_watermark.store(high_watermark, Ordering::Release);
        drop(tail);
        self.wake_readers();
    }

    /// Publishes that clients can no longer read records below `log_start`.
    pub(crate) fn set_log_start(&self, log_start: i64) {
        self.log_start.store(log_start, Ordering::Release);
        self.subscriptions.report();
    }

    /// Publishes the end of the log.
    pub(crate) fn set_log_end(&self, log_end: i64) {
        self.log_end.store(log_end, Ordering::Release);
        if planted("uncommitted-is-readable") {
            self.high_watermark.store(log_end, Ordering::Release);
        }
    }

    /// Publishes whether this replica serves clients.
    pub fn set_leadership(&self, leadership: Leadership) {
        let packed = ((leadership.epoch as u64) << 1) | u64::from(leadership.serving);
        if self.leadership.swap(packed, Ordering::AcqRel) != packed {
            self.wake_readers();
        }
    }

    /// Publishes whether this replica follows a leader that it hears. Wakes waiting readers when it no longer
    /// does.
    pub(crate) fn set_following(&self, following: bool) {
        if self.following.swap(following, Ordering::AcqRel) && !following {
            self.wake_readers();
        }
    }

    /// Publishes whether a majority responds, and the number of in-sync replicas.
    pub fn set_quorum_contact(&self, quorum_contact: bool, in_sync: u32) {
        self.quorum_contact.store(quorum_contact, Ordering::Release);
        self.in_sync.store(in_sync, Ordering::Release);
    }

    pub(crate) fn set_needs_partner(&self, needs: bool) {
        self.needs_partner.store(needs, Ordering::Release);
    }

    pub(crate) fn set_replicas(&self, replicas: usize) {
        self.replicas.store(replicas as u32, Ordering::Release);
    }

    /// Publishes another clean section.
    pub(crate) fn set_clean_section(&self, clean_section: CleanSection) {
        self.clean_section.store(Arc::new(clean_section));
    }

    /// Publishes the leader's permission to compact.
    pub(crate) fn set_compactable(&self, compactable: Option<Compactable>) {
        *self.compactable.lock() = compactable;
    }

    /// Publishes the committed leader epochs.
    pub(crate) fn set_epochs(&self, epochs: EpochCache) {
        self.epochs.store(Arc::new(epochs));
    }
}

/// Bytes of a produce request, counted for its partition until dropped.
#[derive(Debug)]
pub struct PendingBytes {
    view: Arc<PartitionView>,
    bytes: usize,
}

impl Drop for PendingBytes {
    fn drop(&mut self) {
        self.view.pending_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        self.view.pending_waiters.notify_all();
    }
}

/// Readers and writers that wait for changes. Hold the lock only briefly, never across an `await`.
#[derive(Debug, Default)]
struct Waiters {
    next_id: AtomicU64,
    waiting: Mutex<Vec<(u64, Arc<Notify>)>>,
}

impl Waiters {
    fn add(&self, notify: Arc<Notify>) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.waiting.lock().push((id, notify));
        id
    }

    fn remove(&self, id: u64) {
        let mut waiting = self.waiting.lock();
        if let Some(at) = waiting.iter().position(|(other, _)| *other == id) {
            waiting.swap_remove(at);
        }
    }

    fn notify_all(&self) {
        for (_, notify) in self.waiting.lock().iter() {
            notify.notify_one();
        }
    }
}

/// A kind of change to wait for.
#[derive(Debug, Clone, Copy)]
enum Change {
    /// The high watermark or the leadership has changed.
    Log,
    /// Produce requests have got their responses.
    Pending,
}

/// A registration for notifications; ends when dropped.
#[derive(Debug)]
pub struct WatchGuard {
    view: Arc<PartitionView>,
    change: Change,
    id: u64,
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.view.waiters_for(self.change).remove(self.id);
    }
}
