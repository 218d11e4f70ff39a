//! One open log directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::DirId;
use helix_platform::durable::lost_ends::LostEnds;
use helix_platform::entry::ToWal;
use helix_platform::env::Env;
use helix_platform::env::event_loop::Step;
use helix_platform::ops::fatal::Fatal;
use helix_platform::watch;
use helix_raft::GroupId;
use helix_wal::disk::Disk;
use helix_wal::{AppendError, DiskSpace, Durability, Record, Wal};
use parking_lot::Mutex;

use crate::controller::moves::room::Room;

type Completion = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// The appends under way, by number. They hold permits of the whole node, which a hung disk must give back.
#[derive(Default)]
pub struct Pending {
    last: u64,
    completions: BTreeMap<u64, Completion>,
}

/// The last look at its file system.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// The space as `df` counts it.
    pub space: Option<DiskSpace>,
    /// The size of the file system with the blocks that are reserved for root.
    pub raw_bytes: u64,
    pub room: Room,
    /// The directory refuses records.
    pub is_full: bool,
}

pub struct LogDir {
    /// The directory's place among the open directories. The primary has 0.
    pub number: usize,
    pub id: DirId,
    pub path: PathBuf,
    /// Equal for the directories of one file system.
    pub device: u64,
    /// The environment that measures this directory's disk operations.
    pub env: Env,
    pub root: Arc<dyn Disk>,
    pub wal: Wal,
    pub lost_ends: LostEnds,
    /// A report takes a secondary directory offline. That of the primary stops the node.
    pub fatal: Fatal,
    /// The directory is offline until its disk responds again. Its WAL only waits, and loses nothing.
    pub hangs: watch::Sender<bool>,
    pub usage: Mutex<Usage>,
    pub pending: Arc<Mutex<Pending>>,
}

/// The step writes the WAL's queued records.
impl Step for LogDir {
    fn run(self: Arc<Self>) {
        if !self.wal.write_queued() {
            self.wal.wake_writer();
        }
    }

    fn pass_on(self: Arc<Self>) {
        self.wal.wake_writer();
    }
}

impl LogDir {
    pub const fn is_primary(&self) -> bool {
        self.number == 0
    }

    pub fn is_offline(&self) -> bool {
        !self.is_primary() && (self.hangs.get() || self.fatal.reason().is_some())
    }

    pub fn usage(&self) -> Usage {
        *self.usage.lock()
    }

    pub fn used_percent(&self) -> u64 {
        let DiskSpace { total_bytes, free_bytes } = self.usage().space.unwrap_or_default();
        (100 * u128::from(total_bytes.saturating_sub(free_bytes)) / u128::from(total_bytes.max(1))) as u64
    }

    pub fn has_entries(&self, group: GroupId) -> bool {
        self.wal.bounds(group.to_wal()).is_some_and(|log| log.last_index.0 > 0)
    }

    /// Like [`Wal::append`], but `done` gets an error when the directory fails, and is dropped when it hangs.
    /// What its disk reports later is ignored.
    pub(crate) fn append(
        &self,
        records: Vec<Record>,
        durability: Durability,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) {
        if self.is_primary() {
            return self.wal.append(records, durability, done);
        }
        let (pending, mut known) = (Arc::clone(&self.pending), self.pending.lock());
        if self.hangs.get() {
            return;
        }
        known.last += 1;
        let number = known.last;
        known.completions.insert(number, Box::new(done));
        drop(known);
        self.wal.append(records, durability, move |result| {
            let done = pending.lock().completions.remove(&number);
            if let Some(done) = done {
                done(result);
            }
        });
    }

    /// Queues the records at once, and returns the outcome.
    pub(crate) fn write(
        &self,
        records: Vec<Record>,
        durability: Durability,
    ) -> impl Future<Output = Result<(), AppendError>> + use<> {
        let (done, outcome) = tokio::sync::oneshot::channel();
        self.append(records, durability, |result| drop(done.send(result)));
        async { outcome.await.unwrap_or(Err(AppendError::Closed)) }
    }

    pub fn sync(&self) -> impl Future<Output = Result<(), AppendError>> + use<> {
        self.write(Vec::new(), Durability::Synced)
    }

    /// `None` if the directory goes offline first.
    pub async fn while_online<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.hung() => None,
            done = self.until_failed(work) => done,
        }
    }

    /// `None` if the directory fails first. The work waits through a hang.
    pub async fn until_failed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.fatal.reported(), if !self.is_primary() => None,
            done = work => Some(done),
        }
    }

    /// Waits until the directory hangs.
    pub async fn hung(&self) {
        let _sender_is_here = self.hangs.subscribe().wait_for(|hangs| *hangs).await;
    }

    /// Keeps a permit of the whole node until the result is dropped, or the directory goes offline.
    pub fn lend(self: &Arc<Self>, permit: impl Send + 'static) -> Box<dyn Send> {
        if self.is_primary() {
            return Box::new(permit);
        }
        let (dir, (loan, returned)) = (Arc::clone(self), tokio::sync::oneshot::channel::<()>());
        self.env.spawn(async move {
            drop((dir.while_online(returned).await, permit));
        });
        Box::new(loan)
    }

    /// To its replicas, a hang is like a crash of the process: they never learn of their last writes.
    pub(super) fn suspend(&self) {
        self.hangs.send_replace(true);
        let completions = std::mem::take(&mut self.pending.lock().completions);
        drop(completions);
    }

    /// Ends all use of its disk, without waiting for that.
    pub(super) fn abandon(&self, reason: &str) {
        self.env.close_dir();
        self.wal.abort(reason);
        let completions = std::mem::take(&mut self.pending.lock().completions);
        completions.into_values().for_each(|done| done(Err(AppendError::Closed)));
    }
}
