//! Lets the WAL erase what topics with a `max.compaction.lag.ms` have removed. People use it as a deadline.
//!
//! An erasure copies the records of all topics that share a segment with removed ones. So partitions wait for
//! each other. Once a day, the WAL also erases all segments that are mostly dead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::to_erase;
use helix_platform::entry::ToWal;
use helix_platform::env::Env;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::log_dirs::LogDir;
use helix_replication::partition::table::PartitionTable;
use helix_wal::Wal;
use tokio::time::Instant;
use tracing::{info, warn};

/// The pause between two erasures, unless `segment.ms` is shorter.
const MAX_PERIOD: Duration = Duration::from_secs(86_400);
/// The first erasure of mostly dead segments comes early, because a node may never run for a whole day.
const FIRST_SWEEP_AFTER: Duration = Duration::from_secs(600);
/// Others don't wait for an erasure that has copied nothing for this long.
const STALLED_AFTER: Duration = Duration::from_secs(45);
const WARN_AFTER: Duration = Duration::from_secs(600);

/// A partition with a deadline.
struct Watched {
    period: Duration,
    has_removed: bool,
}

struct Running {
    groups: BTreeSet<GroupId>,
    since: Instant,
    warn_at: Instant,
    /// The bytes that the WAL has rewritten, and when that last changed.
    progress: (u64, Instant),
}

/// Decides when an erasure begins, and for which partitions.
pub(crate) struct Erasures {
    directory: Arc<LogDir>,
    stored: BTreeSet<GroupId>,
    watched: BTreeMap<GroupId, Watched>,
    /// By period, the erasures that are more recent than it.
    recent: BTreeMap<Duration, Instant>,
    running: Option<Running>,
    /// When the mostly dead segments are due.
    sweep_at: Instant,
}

impl Erasures {
    pub(crate) fn load(directory: Arc<LogDir>) -> Self {
        let stored = to_erase::load(&*directory.root).unwrap_or_else(|error| {
            warn!(%error, "can't read which topics have a deadline: deleted ones may stay on the disk");
            BTreeSet::new()
        });
        let watched = stored
            .iter()
            .map(|group| (*group, Watched { period: Duration::ZERO, has_removed: true }))
            .collect_map();
        Self {
            directory,
            stored,
            watched,
            recent: BTreeMap::new(),
            running: None,
            sweep_at: Instant::now() + FIRST_SWEEP_AFTER,
        }
    }

    /// Leaves the next process what it has to erase. After a failure, the next call tries again.
    pub(super) async fn store(&mut self, env: &Env) {
        let groups = BTreeSet::from_iter(
            self.watched.keys().chain(self.running.iter().flat_map(|it| &it.groups)).copied(),
        );
        let directory = Arc::clone(&self.directory);
        if groups != self.stored
            && let Ok(Ok(stored)) =
                env.spawn_blocking(move || to_erase::store(&*directory.root, &groups).map(|()| groups)).await
        {
            self.stored = stored;
        }
    }

    pub(super) fn has_deadlines(&self) -> bool {
        !self.watched.is_empty() || self.running.is_some()
    }

    /// Must not be called during a reclaim.
    pub(super) fn begin_due(&mut self, wal: &Wal, partitions: &PartitionTable) {
        self.watch(wal, partitions);
        if self.must_wait(wal) {
            return;
        }
        if Instant::now() >= self.sweep_at {
            self.sweep_at = Instant::now() + MAX_PERIOD;
            wal.begin_erasing_mostly_dead();
        }
        self.recent.retain(|period, at| at.elapsed() < *period);
        let is_due = |it: &Watched| it.has_removed && !self.recent.contains_key(&it.period);
        let due = Vec::from_iter(self.watched.iter_mut().filter(|(_, it)| is_due(it)));
        if due.is_empty() {
            return;
        }
        wal.begin_erasure(&Vec::from_iter(due.iter().map(|(group, _)| group.to_wal())));
        let (since, progress) = (Instant::now(), (wal.stats().rewritten_bytes, Instant::now()));
        let running = self.running.get_or_insert(Running {
            groups: BTreeSet::new(),
            since,
            warn_at: since + WARN_AFTER,
            progress,
        });
        running.progress = progress;
        for (group, watched) in due {
            running.groups.insert(*group);
            watched.has_removed = false;
            self.recent.insert(watched.period, Instant::now());
        }
        self.watched.retain(|group, it| it.has_removed || is_here(&self.directory, partitions, *group));
    }

    fn must_wait(&mut self, wal: &Wal) -> bool {
        let Some(running) = &mut self.running else { return false };
        if !wal.is_erasing() {
            info!(took = ?running.since.elapsed(), "erased the records that topics with max.compaction.lag.ms have removed");
            self.running = None;
            return false;
        }
        let (now, rewritten_bytes) = (Instant::now(), wal.stats().rewritten_bytes);
        if now >= running.warn_at {
            warn!(
                "removed records of topics with max.compaction.lag.ms are still being erased; if this repeats, look for a \
                 full disk, damaged records and partitions without a leader"
            );
            running.warn_at = now + WARN_AFTER;
        }
        if rewritten_bytes != running.progress.0 {
            running.progress = (rewritten_bytes, now);
        }
        now < running.progress.1 + STALLED_AFTER
    }

    fn watch(&mut self, wal: &Wal, partitions: &PartitionTable) {
        // All records of a replica that is gone are removed.
        self.watched
            .iter_mut()
            .for_each(|(group, it)| it.has_removed |= !is_here(&self.directory, partitions, *group));
        for view in partitions.all() {
            let config = view.config();
            if !config.compacts || config.compaction.max_lag_ms == i64::MAX {
                if self.watched.get(&view.group).is_some_and(|it| !it.has_removed) {
                    self.watched.remove(&view.group);
                }
                continue;
            }
            if !is_here(&self.directory, partitions, view.group) {
                continue;
            }
            let period = Duration::from_millis(config.compaction.segment_ms.unsigned_abs()).min(MAX_PERIOD);
            // An earlier process may have removed records.
            let is_trimmed = || wal.bounds(view.group.to_wal()).is_some_and(|log| log.start_offset.0 > 0);
            let had_removed = self.watched.get(&view.group).map_or_else(is_trimmed, |it| it.has_removed);
            let is_own = view.dir() == self.directory.number;
            let has_removed =
                (is_own && std::mem::take(&mut view.compaction_status().has_removed)) || had_removed;
            self.watched.insert(view.group, Watched { period, has_removed });
        }
    }
}

/// Whether the directory has the replica, or a copy of it.
fn is_here(dir: &LogDir, partitions: &PartitionTable, group: GroupId) -> bool {
    partitions.get(group).is_some_and(|view| view.dir() == dir.number) || dir.has_entries(group)
}
