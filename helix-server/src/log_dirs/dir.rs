//! One open log directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use helix_raft::GroupId;
use helix_wal::disk::Disk;
use helix_wal::{AppendError, DiskSpace, Durability, Record, Wal};
use parking_lot::Mutex;

use crate::controller::room::Room;
use crate::durable::directories::DirId;
use crate::durable::lost_ends::LostEnds;
use crate::entry::ToWal;
use crate::env::Env;
use crate::env::event_loop::Step;
use crate::ops::fatal::Fatal;
use crate::watch;

type Completion = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// The appends under way, by number. They hold permits of the whole node, which a hung disk must give back.
#[derive(Default)]
pub(crate) struct Pending {
    last: u64,
    completions: BTreeMap<u64, Completion>,
}

/// The last look at its file system.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    /// The space as `df` counts it.
    pub(crate) space: Option<DiskSpace>,
    /// The size of the file system with the blocks that are reserved for root.
    pub(crate) raw_bytes: u64,
    pub(crate) room: Room,
    /// The directory refuses records.
    pub(crate) is_full: bool,
}

pub(crate) struct LogDir {
    /// The directory's place among the open directories. The primary has 0.
    pub(crate) number: usize,
    pub(crate) id: DirId,
    pub(crate) path: PathBuf,
    /// Equal for the directories of one file system.
    pub(crate) device: u64,
    /// The environment that measures this directory's disk operations.
    pub(crate) env: Env,
    pub(crate) root: Arc<dyn Disk>,
    pub(crate) wal: Wal,
    pub(crate) lost_ends: LostEnds,
    /// A report takes a secondary directory offline. That of the primary stops the node.
    pub(crate) fatal: Fatal,
    /// The directory is offline until its disk responds again. Its WAL only waits, and loses nothing.
    pub(crate) hangs: watch::Sender<bool>,
    pub(crate) usage: Mutex<Usage>,
    pub(crate) pending: Arc<Mutex<Pending>>,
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
    pub(crate) const fn is_primary(&self) -> bool {
        self.number == 0
    }

    pub(crate) fn is_offline(&self) -> bool {
        !self.is_primary() && (self.hangs.get() || self.fatal.reason().is_some())
    }

    pub(crate) fn usage(&self) -> Usage {
        *self.usage.lock()
    }

    pub(crate) fn used_percent(&self) -> u64 {
        let DiskSpace { total_bytes, free_bytes } = self.usage().space.unwrap_or_default();
        (100 * u128::from(total_bytes.saturating_sub(free_bytes)) / u128::from(total_bytes.max(1))) as u64
    }

    pub(crate) fn has_entries(&self, group: GroupId) -> bool {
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

    pub(crate) fn sync(&self) -> impl Future<Output = Result<(), AppendError>> + use<> {
        self.write(Vec::new(), Durability::Synced)
    }

    /// `None` if the directory goes offline first.
    pub(crate) async fn while_online<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.hung() => None,
            done = self.until_failed(work) => done,
        }
    }

    /// `None` if the directory fails first. The work waits through a hang.
    pub(crate) async fn until_failed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.fatal.reported(), if !self.is_primary() => None,
            done = work => Some(done),
        }
    }

    /// Waits until the directory hangs.
    pub(crate) async fn hung(&self) {
        let _sender_is_here = self.hangs.subscribe().wait_for(|hangs| *hangs).await;
    }

    /// Keeps a permit of the whole node until the result is dropped, or the directory goes offline.
    pub(crate) fn lend(self: &Arc<Self>, permit: impl Send + 'static) -> Box<dyn Send> {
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
