//! The log directories of a running node, and the replicas in each. Every directory has a complete WAL; the
//! *primary* also has the node's state, its votes and the metadata.

mod dir;
mod placement;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use helix_platform::durable::log_dirs::directories::{DirChange, DirId, Directories, Listed};
use helix_platform::durable::log_dirs::directory_match::Offline;
use helix_platform::entry::ToWal;
use helix_platform::env::event_loop::{self, Cost};
use helix_platform::watch;
use helix_raft::GroupId;
use helix_wal::{AppendError, Durability, Record, Wal, WalStats};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot};

pub use self::dir::{LogDir, Usage};
use crate::partition::compaction::clean_section::CleanedSegmentId;
use crate::partition::view::PartitionView;

/// A change for the state file, and what follows once it is durable.
pub type DirUpdate = (DirChange, Box<dyn FnOnce() + Send>);

/// Copies that don't count, by group and directory, with their cleaned segments.
pub type Leftovers = BTreeMap<(GroupId, usize), BTreeSet<CleanedSegmentId>>;

/// Where the log of a replica is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    Online(usize),
    Offline(DirId),
    /// In a directory that was given up.
    Lost,
    /// The replica has no directory yet.
    Nowhere,
}

pub struct LogDirs {
    /// By their numbers. The free places at the end are for directories that hung at the start.
    open: Vec<OnceLock<Arc<LogDir>>>,
    open_count: watch::Sender<usize>,
    /// The directories that the node has started without.
    absent: Mutex<Vec<Offline>>,
    /// A node with one directory assigns nothing.
    is_single: bool,
    /// The state file, with the updates that are on their way to it.
    known: RwLock<Directories>,
    updates: mpsc::UnboundedSender<DirUpdate>,
    /// Counts the directories that have gone offline.
    failures: watch::Sender<usize>,
    counts: Mutex<placement::Counts>,
    /// The replicas that are being copied to another directory. They get no new passes of compaction.
    pub copying: Mutex<BTreeSet<GroupId>>,
    /// The copies that were found when a directory opened or returned, until the job for moves takes them.
    pub leftovers: Mutex<Leftovers>,
    pub is_stopping: AtomicBool,
}

impl LogDirs {
    pub fn new(
        open: Vec<LogDir>,
        absent: Vec<Offline>,
        stored: Directories,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<DirUpdate>) {
        let (updates, received) = mpsc::unbounded_channel();
        let late = absent.iter().filter(|it| it.hangs).map(|_| OnceLock::new());
        let dirs = Self {
            open_count: watch::Sender::new(open.len()),
            open: open.into_iter().map(|dir| Arc::new(dir).into()).chain(late).collect(),
            absent: Mutex::new(absent),
            leftovers: Mutex::default(),
            is_single: stored.is_single(),
            known: RwLock::new(stored),
            updates,
            failures: watch::Sender::new(0),
            counts: Mutex::default(),
            copying: Mutex::default(),
            is_stopping: false.into(),
        };
        (Arc::new(dirs), received)
    }

    pub const fn is_single(&self) -> bool {
        self.is_single
    }

    /// With those that have gone offline since the start. The primary comes first.
    pub fn all(&self) -> impl Iterator<Item = &Arc<LogDir>> + Clone {
        self.open.iter().map_while(OnceLock::get)
    }

    /// The numbers that directories have, or may get.
    pub fn numbers(&self) -> Range<usize> {
        0..self.open.len()
    }

    pub fn get(&self, number: usize) -> &Arc<LogDir> {
        self.open[number].get().expect("only open directories have numbers")
    }

    /// Like [`LogDir::append`], for the entries of the data path. The event loop writes those of an only
    /// directory itself. Beside others, even one that has yet to open, a slow disk would hold those up.
    pub(crate) fn append_entries(
        &self,
        number: usize,
        records: Vec<Record>,
        durability: Durability,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) {
        let dir = self.get(number);
        if self.open.len() > 1 {
            return dir.append(records, durability, done);
        }
        dir.wal.queue(records, durability, done);
        if !event_loop::offer(dir, Cost::DiskWrite) {
            dir.wal.wake_writer();
        }
    }

    /// Waits until a directory has this number.
    pub async fn opened(&self, number: usize) -> &Arc<LogDir> {
        let _sender_is_here = self.open_count.subscribe().wait_for(|count| *count > number).await;
        self.get(number)
    }

    /// Adds a directory that hung at the start. It stays offline until the shards have its logs.
    pub fn add_late(&self, dir: LogDir) {
        dir.suspend();
        self.open_count.send_modify(|count| {
            self.open[*count].get_or_init(|| Arc::new(LogDir { number: *count, ..dir }));
            *count += 1;
        });
    }

    /// A directory that hung at the start responds now, but can't be used.
    pub fn keep_absent(&self, id: DirId, reason: &str) {
        for dir in self.absent.lock().iter_mut().filter(|dir| dir.id == id) {
            (dir.reason, dir.hangs) = (reason.to_owned(), false);
        }
    }

    pub fn primary(&self) -> &Arc<LogDir> {
        self.get(0)
    }

    pub fn online(&self) -> impl Iterator<Item = &Arc<LogDir>> + Clone {
        self.all().filter(|dir| !dir.is_offline())
    }

    pub fn offline(&self) -> Vec<Offline> {
        let mut all = self.absent.lock().clone();
        all.retain(|dir| self.with_id(dir.id).is_none());
        all.extend(self.all().filter(|dir| dir.is_offline()).map(|dir| match dir.fatal.reason() {
            Some(reason) => Offline::failed(dir.id, &dir.path, reason),
            None => Offline::hung(dir.id, &dir.path),
        }));
        all
    }

    pub fn of(&self, view: &PartitionView) -> &Arc<LogDir> {
        self.get(view.dir())
    }

    pub fn wal(&self, view: &PartitionView) -> &Wal {
        &self.of(view).wal
    }

    fn assigned(&self, group: GroupId) -> Option<DirId> {
        if self.is_single { Some(DirId::PRIMARY) } else { self.known.read().assigned.get(&group).copied() }
    }

    pub fn with_id(&self, id: DirId) -> Option<&Arc<LogDir>> {
        self.all().find(|dir| dir.id == id)
    }

    /// For a replica that has been opened. Others get the primary.
    pub fn of_group(&self, group: GroupId) -> &Arc<LogDir> {
        self.assigned(group).and_then(|id| self.with_id(id)).unwrap_or(self.primary())
    }

    pub fn locate(&self, group: GroupId) -> Location {
        let is_older = || self.primary().wal.bounds(group.to_wal()).map(|_| DirId::PRIMARY);
        let Some(id) = self.assigned(group).or_else(is_older) else { return Location::Nowhere };
        match self.with_id(id) {
            Some(dir) if !dir.is_offline() => Location::Online(dir.number),
            None if self.absent.lock().iter().all(|it| it.id != id) => Location::Lost,
            _ => Location::Offline(id),
        }
    }

    pub fn is_offline(&self, group: GroupId) -> bool {
        matches!(self.locate(group), Location::Offline(_) | Location::Lost)
    }

    /// The replicas that are to move, with their targets.
    pub fn futures(&self) -> BTreeMap<GroupId, DirId> {
        self.known.read().futures.clone()
    }

    pub fn future_of(&self, group: GroupId) -> Option<DirId> {
        self.known.read().futures.get(&group).copied()
    }

    pub fn is_copying(&self, group: GroupId) -> bool {
        self.copying.lock().contains(&group)
    }

    pub fn mark_of(&self, id: DirId) -> u64 {
        self.known.read().secondary.get(&id).map_or(0, |it| it.mark)
    }

    /// What the state file says of a secondary directory, and the groups that count there.
    pub fn listed(&self, id: DirId) -> (Listed, Vec<GroupId>) {
        let known = self.known.read();
        (known.secondary.get(&id).cloned().unwrap_or_default(), known.groups_in(id).collect())
    }

    /// The change holds at once. `recorded` runs when it is durable, and never if the node stops first.
    pub fn change(&self, change: DirChange, recorded: impl FnOnce() + Send + 'static) {
        let mut known = self.known.write();
        known.apply(change);
        let _is_stopping = self.updates.send((change, Box::new(recorded)));
    }

    /// Like [`Self::change`], with a receiver for the moment at which the change is durable.
    pub fn record(&self, change: DirChange) -> oneshot::Receiver<()> {
        let (done, recorded) = oneshot::channel();
        self.change(change, || _ = done.send(()));
        recorded
    }

    /// For a change that the caller writes to the state file itself.
    pub fn note_recorded(&self, change: DirChange) {
        self.known.write().apply(change);
    }

    /// Gives a replica that has lost its log a directory, before the state file does.
    pub(crate) fn reserve(&self, group: GroupId, dir: &LogDir) {
        self.known.write().assigned.insert(group, dir.id);
    }

    /// Writes to a copy that doesn't count. `None` if the directory has the replica itself.
    pub fn write_copy(
        &self,
        group: GroupId,
        dir: &LogDir,
        records: Vec<Record>,
        durability: Durability,
    ) -> Option<impl Future<Output = Result<(), AppendError>> + use<>> {
        let known = self.known.read();
        (known.assigned.get(&group).unwrap_or(&DirId::PRIMARY) != &dir.id)
            .then(|| dir.write(records, durability))
    }

    pub fn take_offline(&self, dir: &LogDir, reason: &str) {
        self.change(DirChange::Failed(dir.id), || {});
        dir.abandon(reason);
        self.failures.send_modify(|count| *count += 1);
    }

    /// Takes a directory offline until its disk responds again.
    pub fn suspend(&self, dir: &LogDir) {
        dir.suspend();
        self.failures.send_modify(|count| *count += 1);
    }

    /// `None` if a directory goes offline meanwhile: the work might wait for it for ever.
    pub async fn unless_failed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut failures = self.failures.subscribe();
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = failures.changed() => None,
        }
    }

    /// The sums over all WALs. Offline ones keep their counters.
    pub fn stats(&self) -> WalStats {
        self.all().skip(1).fold(self.primary().wal.stats(), |sum, dir| match dir.wal.stats() {
            stats if dir.is_offline() => sum.plus(&WalStats {
                queue_bytes: 0,
                queue_units: 0,
                unsynced_bytes: 0,
                segments: 0,
                disk_bytes: 0,
                spare_bytes: 0,
                ..stats
            }),
            stats => sum.plus(&stats),
        })
    }
}
