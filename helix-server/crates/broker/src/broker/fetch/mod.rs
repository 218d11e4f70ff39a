//! Reads committed records: from the memory tail first, else from the WAL, and never past the high watermark.

pub mod lookup;
mod rack_traffic;
pub(crate) mod replica_selector;
pub mod sessions;

use std::sync::Arc;

use helix_platform::entry::ToWal;
use helix_replication::log_dirs::LogDirs;
use helix_replication::partition::reader::aborted;
use helix_replication::partition::reader::records::{self, Stored, Wanted};
use helix_replication::partition::reader::slices::{SMALL_CHUNK_BYTES, Slice};
use helix_replication::partition::transactions::Aborted;
use helix_replication::partition::view::PartitionView;
use helix_wal::{ComingRead, ReadError, Wal};
use rustc_hash::FxHashMap;
use thiserror::Error;

use super::Broker;

/// Chunks of this average size cost less to send than to copy together.
const UNGATHERED_BYTES: usize = SMALL_CHUNK_BYTES / 2;

/// Why stored records could not be read.
#[derive(Debug, Error)]
pub enum FetchError {
    /// The WAL could not read them.
    #[error("stored records of group {group} cannot be read: {source}")]
    Wal {
        /// The partition's group.
        group: helix_raft::GroupId,
        /// The WAL's error.
        source: ReadError,
    },
    /// This follower lacks the records that have superseded older ones.
    #[error("this replica is still catching up with a compacted partition: read from the leader")]
    CatchingUp,
    /// The node is stopping.
    #[error("the read was cancelled because the node is stopping")]
    Stopping,
}

/// Reads committed batches, starting with the one that contains `offset`, up to `max_bytes`. With
/// `at_least_one`, the result has at least one whole batch, if there is one below the high watermark.
///
/// # Errors
/// If the WAL cannot read the entries.
pub(crate) async fn read(
    broker: &Broker,
    view: &Arc<PartitionView>,
    offset: i64,
    max_bytes: usize,
    at_least_one: bool,
) -> Result<Slice, FetchError> {
    let reach = if at_least_one { Reach::AnyBatch } else { Reach::Log };
    let only = PartitionRead { view: Arc::clone(view), offset, max_bytes, until: None };
    read_together(broker, vec![only], max_bytes, reach, true).await.pop().unwrap_or(Err(FetchError::Stopping))
}

/// What a client asks of one partition.
pub struct PartitionRead {
    pub view: Arc<PartitionView>,
    pub offset: i64,
    pub max_bytes: usize,
    /// No batch from this offset on is wanted.
    pub until: Option<i64>,
}

impl PartitionRead {
    fn wanted(&self, max_bytes: usize) -> Wanted {
        Wanted { group: self.view.group, offset: self.offset, end: self.view.high_watermark(), max_bytes }
    }
}

/// Where a read may take its records from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// From memory, and only what fits into the limit.
    Tail,
    /// From the disk too.
    Log,
    /// The same, and the first batch even if it exceeds the limit (KIP-74).
    AnyBatch,
}

/// Reads partitions in this order until they have `max_bytes` in all, and returns a result for each. Those that
/// need the disk share one blocking job and one plan. With `prefetches`, the disk goes on with what follows.
pub async fn read_together(
    broker: &Broker,
    reads: Vec<PartitionRead>,
    max_bytes: usize,
    reach: Reach,
    prefetches: bool,
) -> Vec<Result<Slice, FetchError>> {
    let count = reads.len();
    let mut reading = Reading { results: Vec::with_capacity(count), reads, max_bytes, bytes: 0, reach };
    reading.continue_from_memory();
    if reading.results.len() == count {
        return reading.results;
    }
    let dirs = Arc::clone(broker.dirs());
    let places = Vec::from_iter(reading.reads.iter().map(|read| (Arc::clone(&read.view), read.offset)));
    let env = broker.env().clone();
    let read = move || {
        let prefetch = |wal: &Wal, next: Vec<ComingRead>, max_bytes: usize| {
            if prefetches && !next.is_empty() {
                let wal = wal.clone();
                env.spawn_blocking(move || wal.prefetch(&next, max_bytes as u64));
            }
        };
        reading.finish(&dirs, prefetch)
    };
    let results = match on_disk(broker, places.iter().map(|it| it.0.dir()).collect(), read).await {
        Ok(results) => results,
        Err(why) => return places.iter().map(|(view, _)| Err(why.of(view.group))).collect(),
    };
    for (result, (view, offset)) in results.iter().zip(places) {
        match result {
            Err(FetchError::Wal { source, .. }) if source.is_unreadable() => {
                broker.repairs().report_unreadable(&view, offset);
            }
            Err(FetchError::Wal { source, .. }) => broker.repairs().report_failed_read(source),
            _ => {}
        }
    }
    results
}

/// Adds the aborted transactions to records that were read; `None` if these have left the log since.
pub async fn with_aborted(
    broker: &Broker,
    view: &Arc<PartitionView>,
    from: i64,
    slice: Slice,
) -> Result<Option<(Slice, Vec<Aborted>)>, FetchError> {
    let listed = aborted::offsets_of(&slice, from)
        .map_or(Some(Vec::new()), |offsets| view.transactions().aborted_in(offsets));
    if let Some(listed) = listed {
        return Ok(Some((slice, listed)));
    }
    let (wal, group, view) = (broker.wal(view).clone(), view.group, Arc::clone(view));
    let found = on_disk(broker, vec![view.dir()], move || aborted::among(&wal, &view, slice, from)).await;
    found.map_err(|why| why.of(group))?.map_err(|source| {
        broker.repairs().report_failed_read(&source);
        FetchError::Wal { group, source }
    })
}

/// Why a read has no result.
#[derive(Clone, Copy)]
pub enum Abandoned {
    Stopping,
    Stalled,
}

impl Abandoned {
    pub(super) fn of(self, group: helix_raft::GroupId) -> FetchError {
        match self {
            Self::Stopping => FetchError::Stopping,
            Self::Stalled => {
                FetchError::Wal { group, source: std::io::Error::other("the disk doesn't respond").into() }
            }
        }
    }
}

/// Reads on a thread that may block. No client waits for a stalled disk: it has to look for the new leader.
pub(super) async fn on_disk<T: Send + 'static>(
    broker: &Broker,
    dirs: Vec<usize>,
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Abandoned> {
    let reading = async move {
        let mut threads = Vec::new();
        for dir in broker.dirs().all().skip(1) {
            if dirs.contains(&dir.number) {
                threads.push(dir.env.dir_thread().await);
            }
        }
        broker.env().spawn_blocking(move || (read(), threads).0).await
    };
    unless_stalled(broker, reading).await?.map_err(|_| Abandoned::Stopping)
}

pub async fn unless_stalled<T>(broker: &Broker, work: impl Future<Output = T>) -> Result<T, Abandoned> {
    // Reads may still work, or they may wait for a write.
    let is_late = async {
        broker.health().stalled(|it| it.disk).await;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    };
    tokio::select! {
        biased;
        () = broker.health().stalled(|it| it.reads) => Err(Abandoned::Stalled),
        done = work => Ok(done),
        () = is_late => Err(Abandoned::Stalled),
    }
}

/// Reads of which the first ones have their results.
struct Reading {
    reads: Vec<PartitionRead>,
    results: Vec<Result<Slice, FetchError>>,
    max_bytes: usize,
    /// Of the results.
    bytes: usize,
    reach: Reach,
}

impl Reading {
    /// The next read, its limit, and whether its first batch may exceed that.
    fn next(&self) -> Option<(&PartitionRead, usize, bool)> {
        let read = self.reads.get(self.results.len())?;
        let max_bytes = read.max_bytes.min(self.max_bytes.saturating_sub(self.bytes));
        Some((read, max_bytes, self.reach == Reach::AnyBatch && self.bytes == 0))
    }

    fn push(&mut self, result: Result<Slice, FetchError>) {
        let until = self.reads[self.results.len()].until;
        let result = result.map(|slice| match until {
            Some(until) => slice.before(until),
            None => slice,
        });
        self.bytes += result.as_ref().map_or(0, |slice| slice.bytes);
        self.results.push(
            result.map(|it| if it.bytes < it.chunks.len() * UNGATHERED_BYTES { it.gathered() } else { it }),
        );
    }

    /// Stops at the first read that needs the disk.
    fn continue_from_memory(&mut self) {
        while let Some((PartitionRead { view, offset, .. }, max_bytes, at_least_one)) = self.next() {
            let is_behind = *offset < view.high_watermark();
            let has_room = max_bytes > 0 || at_least_one;
            let found = (is_behind && has_room).then(|| view.read_tail(*offset, max_bytes, at_least_one));
            let slice = match found {
                Some(Some(slice)) => slice,
                Some(None) if self.reach != Reach::Tail => return,
                _ => Slice { cut: is_behind, ..Slice::default() },
            };
            self.push(Ok(slice));
        }
    }

    /// A plan for each directory. They share the limit as their reads do.
    fn plans(
        &self,
        dirs: &LogDirs,
        prefetch: impl Fn(&Wal, Vec<ComingRead>, usize),
    ) -> Vec<helix_wal::ReadPlan> {
        // The pages of a clean section lie together anyway.
        let is_in_log = |read: &&PartitionRead| {
            !read.view.is_in_tail(read.offset) && read.offset >= read.view.clean_section().end
        };
        let on_disk = Vec::from_iter(self.reads[self.results.len()..].iter().filter(is_in_log));
        let views: FxHashMap<_, _> = on_disk.iter().map(|it| (it.view.group.to_wal(), &it.view)).collect();
        let plans = dirs.all().map(|dir| {
            let here = on_disk.iter().filter(|read| read.view.dir() == dir.number);
            let count = here.clone().count();
            let share = |bytes: usize| bytes.saturating_mul(count).div_ceil(on_disk.len().max(1));
            let plan = records::plan(
                &dir.wal,
                here.map(|read| read.wanted(read.max_bytes)),
                share(self.max_bytes.saturating_sub(self.bytes)),
            );
            let next = plan.next().iter().filter(|it| !views[&it.group].is_in_tail(it.offset.0 as i64));
            prefetch(&dir.wal, next.copied().collect(), share(self.max_bytes));
            plan
        });
        plans.collect()
    }

    fn finish(
        mut self,
        dirs: &LogDirs,
        prefetch: impl Fn(&Wal, Vec<ComingRead>, usize),
    ) -> Vec<Result<Slice, FetchError>> {
        let plans = self.plans(dirs, prefetch);
        while let Some((read, max_bytes, at_least_one)) = self.next() {
            let (wal, plan) = (dirs.wal(&read.view), &plans[read.view.dir()]);
            let result = match records::read(wal, plan, &read.view, read.wanted(max_bytes), at_least_one) {
                Ok(Stored::Records(slice)) => Ok(slice),
                // The view has the new log start by the next read.
                Ok(Stored::Removed) => Ok(Slice::default()),
                Ok(Stored::Hidden) => Err(FetchError::CatchingUp),
                Err(source) => Err(FetchError::Wal { group: read.view.group, source }),
            };
            self.push(result);
            self.continue_from_memory();
        }
        self.results
    }
}
