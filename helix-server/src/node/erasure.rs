//! Has the WAL erase what topics with a `max.compaction.lag.ms` have removed, which people use as a deadline.
//!
//! An erasure copies the records of all topics that share a segment with removed ones. So partitions wait for
//! each other.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_raft::GroupId;
use helix_wal::Wal;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::entry::ToWal;
use crate::partition::table::PartitionTable;

/// The pause between two erasures, unless `segment.ms` is shorter.
const MAX_PERIOD: Duration = Duration::from_secs(86_400);
/// An erasure that takes this long is probably stuck. Others no longer wait for it.
const STUCK_AFTER: Duration = Duration::from_secs(600);

/// A partition with a deadline.
struct Watched {
    period: Duration,
    has_removed: bool,
}

/// Decides when an erasure begins, and for which partitions.
#[derive(Default)]
pub(super) struct Erasures {
    watched: BTreeMap<GroupId, Watched>,
    /// By period, the erasures that are more recent than it.
    recent: BTreeMap<Duration, Instant>,
    running_since: Option<Instant>,
}

impl Erasures {
    /// Must not be called during a reclaim.
    pub(super) fn begin_due(&mut self, wal: &Wal, partitions: &PartitionTable) {
        self.watch(wal, partitions);
        if self.must_wait(wal) {
            return;
        }
        self.recent.retain(|period, at| at.elapsed() < *period);
        let is_due = |it: &Watched| it.has_removed && !self.recent.contains_key(&it.period);
        let due = Vec::from_iter(self.watched.iter_mut().filter(|(_, it)| is_due(it)));
        if due.is_empty() {
            return;
        }
        wal.begin_erasure(&Vec::from_iter(due.iter().map(|(group, _)| group.to_wal())));
        self.running_since = Some(Instant::now());
        for (_, watched) in due {
            watched.has_removed = false;
            self.recent.insert(watched.period, Instant::now());
        }
        self.watched.retain(|group, it| it.has_removed || partitions.get(*group).is_some());
    }

    fn must_wait(&mut self, wal: &Wal) -> bool {
        let Some(took) = self.running_since.map(|since| since.elapsed()) else { return false };
        if !wal.is_erasing() {
            info!(?took, "erased the records that topics with max.compaction.lag.ms have removed");
            self.running_since = None;
        } else if took >= STUCK_AFTER {
            warn!(
                "removed records of topics with max.compaction.lag.ms are still being erased; if this repeats, look for a \
                 full disk, damaged records and partitions without a leader"
            );
            self.running_since = Some(Instant::now());
        }
        self.running_since.is_some() && took < STUCK_AFTER
    }

    fn watch(&mut self, wal: &Wal, partitions: &PartitionTable) {
        // All records of a replica that is gone are removed.
        self.watched.iter_mut().for_each(|(group, it)| it.has_removed |= partitions.get(*group).is_none());
        for view in partitions.all() {
            let config = view.config();
            if !config.compacts || config.compaction.max_lag_ms == i64::MAX {
                if self.watched.get(&view.group).is_some_and(|it| !it.has_removed) {
                    self.watched.remove(&view.group);
                }
                continue;
            }
            let period = Duration::from_millis(config.compaction.segment_ms.unsigned_abs()).min(MAX_PERIOD);
            // An earlier process may have removed records.
            let is_trimmed = || wal.bounds(view.group.to_wal()).is_some_and(|log| log.start_offset.0 > 0);
            let had_removed = self.watched.get(&view.group).map_or_else(is_trimmed, |it| it.has_removed);
            let has_removed = std::mem::take(&mut view.compaction_status().has_removed) || had_removed;
            self.watched.insert(view.group, Watched { period, has_removed });
        }
    }
}
