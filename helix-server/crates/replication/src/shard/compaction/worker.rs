//! The task that runs a node's passes, a few at a time and the dirtiest partition first.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use helix_platform::backoff::Backoff;
use helix_platform::config::topic::compaction::ByteRate;
use helix_platform::entry::ToWal;
use helix_platform::ordered::OrderBy;
use helix_raft::GroupId;
use helix_wal::{SpaceClass, Wal};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::due::{self, Circumstances, PassPlan};
use super::error::CompactionError;
use super::parts::CompactionParts;
use super::pass;
use super::snapshot_transfer::SnapshotTransfers;
use crate::partition::compaction::status::Activity;
use crate::partition::view::PartitionView;
use crate::shard::repair::Repairs;

/// The disk is short of space if producers cannot use the space of this many cleaned segments.
const SHORT_SEGMENTS: u64 = 8;
/// A short disk would gain too little from logs that together have at most this share of a cleaned segment.
const NEGLIGIBLE_PARTS: u64 = 16;
/// Passes end a shortage and producers bring it back, so the log reports it only once in this time.
const WARNING_PAUSE: Duration = Duration::from_secs(3600);
/// A pass reads the whole partition, so one that fails is repeated ever more rarely, down to once in this time.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(3600);

/// A shorter `log.cleaner.backoff.ms` takes effect within this time, and so does a disk that becomes short.
const MAX_SLEEP: Duration = Duration::from_secs(2);

/// Compacts the replicas of this node.
pub struct Worker {
    parts: CompactionParts,
    transfers: SnapshotTransfers,
    repairs: Repairs,
    /// For a partition whose last pass failed: when the next may begin, the later pauses, and its [`state_of`].
    failures: HashMap<GroupId, (Instant, Backoff, (u64, i64))>,
    /// The replicas that spare their newest records even on a short disk, as of this check.
    negligible: Arc<BTreeSet<GroupId>>,
    /// When the log last said that a short disk takes spared records.
    warned: Option<Instant>,
}

impl Worker {
    pub fn new(parts: CompactionParts, transfers: SnapshotTransfers, repairs: Repairs) -> Self {
        Self { parts, transfers, repairs, failures: HashMap::new(), negligible: Arc::default(), warned: None }
    }

    /// Runs until the task is aborted.
    pub async fn run(mut self) {
        let mut begun = Instant::now();
        loop {
            // Spared records may fill a disk. Producers would be refused until the next check.
            let short_disks = self.short_disks();
            while let Some(left) = self.parts.config.get().cleaner_backoff().checked_sub(begun.elapsed())
                && !left.is_zero()
                && self.short_disks() <= short_disks
            {
                tokio::time::sleep(left.min(MAX_SLEEP)).await;
            }
            begun = Instant::now();
            self.check().await;
        }
    }

    fn short_disks(&self) -> usize {
        self.parts.dirs.online().filter(|dir| is_short(&self.parts, &dir.wal)).count()
    }

    async fn check(&mut self) {
        // A change of the clean section or of the log start may have removed the reason.
        self.failures.retain(|group, (.., state)| {
            self.parts.partitions.get(*group).is_some_and(|view| state_of(&view) == *state)
        });
        let views = self.parts.partitions.all();
        views.iter().filter(|view| view.config().compacts).for_each(|view| self.note_copied(view));
        self.negligible = Arc::new(negligible(&self.parts, &views));
        let mut due = self.due(views).await;
        // Once the largest have made room, the others spare their newest records again.
        due.order_by_key(|plan| (Reverse((plan.urgent_bytes, plan.dirty_ppm)), plan.view.group));
        let mut running = FuturesUnordered::new();
        for earlier in due {
            while !self.has_room_beside(&earlier.view, running.len())
                && let Some(ended) = running.next().await
            {
                self.finish(ended);
            }
            // The passes before it may have taken long.
            if let Some(plan) = self.due(vec![earlier.view]).await.pop() {
                let is_urgent = is_short(&self.parts, self.parts.wal(&plan.view));
                if plan.urgent_bytes > 0 {
                    self.report_shortage(&plan.view);
                }
                running.push(compact(self.parts.clone(), plan, is_urgent));
            }
        }
        while let Some(ended) = running.next().await {
            self.finish(ended);
        }
    }

    fn report_shortage(&mut self, view: &PartitionView) {
        self.parts.env.show_path("compacted_for_space");
        if view.config().compaction.spares_newest
            && self.warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE)
        {
            self.warned = Some(Instant::now());
            warn!(
                group = %view.group,
                "disk space is short, so compaction takes the newest records of the largest partitions too, and \
                 their consumers may miss updates: add disk space, or lower segment.bytes"
            );
        }
    }

    /// Each pass would take the whole of a limited rate, or of the last free space.
    fn has_room_beside(&self, view: &PartitionView, passes: usize) -> bool {
        let needed_bytes = (passes as u64 + 1) * SHORT_SEGMENTS * self.parts.sizes.piece_bytes;
        passes < self.parts.max_passes()
            && self.parts.config.get().cleaner_rate == ByteRate::UNLIMITED
            && self.parts.wal(view).check_space(needed_bytes, SpaceClass::Normal).is_ok()
    }

    fn note_copied(&self, view: &PartitionView) {
        let is_in_sync = self.transfers.is_in_sync(view.group);
        let mut status = view.compaction_status();
        status.copied_end = is_in_sync.then(|| status.copied_end.unwrap_or(view.log_end()));
    }

    async fn due(&self, mut views: Vec<Arc<PartitionView>>) -> Vec<PassPlan> {
        let has_failed = |group| self.failures.get(&group).is_some_and(|(due, ..)| Instant::now() < *due);
        views.retain(|view| {
            view.compactable().is_some()
                && !has_failed(view.group)
                && !self.transfers.is_wanted(view.group)
                && !self.parts.dirs.is_copying(view.group)
        });
        // A pass stores its time, and tombstones expire by that.
        let time = self.parts.env.clock().now();
        if views.is_empty() || !time.is_known() {
            return Vec::new();
        }
        views.order_by_key(|view| view.group);
        let now = Circumstances {
            now_ms: time.expiry_ms,
            least_log_bytes: self.parts.config.get().compaction_least_bytes,
            is_disk_short: false,
            is_source: false,
        };
        let (parts, transfers, repairs) = (self.parts.clone(), self.transfers.clone(), self.repairs.clone());
        let negligible = Arc::clone(&self.negligible);
        let plan = move |view: Arc<PartitionView>| {
            let is_source = transfers.is_source(view.group);
            let is_disk_short = !negligible.contains(&view.group) && is_short(&parts, parts.wal(&view));
            let plan = due::plan(&parts, &view, Circumstances { is_source, is_disk_short, ..now });
            let activity = match &plan {
                Ok(None) => Activity::Idle,
                Ok(Some(_)) => Activity::Waiting,
                Err(error) => Activity::Failed(format!("the last pass failed: {error}")),
            };
            view.compaction_status().begin(activity, now.now_ms);
            plan.inspect_err(|error| repairs.report_failed_read(error)).ok().flatten()
        };
        let planned = self.parts.env.spawn_blocking(move || views.into_iter().filter_map(plan).collect());
        self.parts.dirs.unless_failed(planned).await.and_then(Result::ok).unwrap_or_default()
    }

    fn finish(&mut self, Ended { view, end, leaves_overdue, begun, outcome }: Ended) {
        let group = view.group;
        // The replica may have been released or reset during the pass.
        let is_open = self.parts.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &view));
        let outcome = outcome.map_err(|error| if is_open { error } else { CompactionError::Overtaken });
        let activity = match &outcome {
            Ok(()) => Activity::Idle,
            Err(CompactionError::Overtaken) => Activity::Waiting,
            Err(error) => Activity::Failed(format!("the last pass failed: {error}")),
        };
        view.compaction_status().begin(activity, self.parts.env.unix_ms());
        if leaves_overdue && outcome.is_ok() {
            // Old timestamps force one pass, not one at each check.
            view.compaction_status().copied_end = Some(0);
        }
        let before = self.failures.remove(&group);
        match outcome {
            Ok(()) => debug!(%group, end, took = ?begun.elapsed(), "compacted a partition"),
            Err(error @ CompactionError::Overtaken) => debug!(%group, %error, "a pass has ended early"),
            Err(error) => {
                if let CompactionError::Read(error) = &error {
                    self.repairs.report_failed_read(error);
                }
                let first = Backoff::new(self.parts.config.get().cleaner_backoff(), MAX_RETRY_PAUSE);
                let mut backoff = before.map_or(first, |(_, backoff, _)| backoff);
                let pause = backoff.failed();
                warn!(%group, %error, retry_in = ?pause, "cannot compact a partition");
                self.failures.insert(group, (Instant::now() + pause, backoff, state_of(&view)));
            }
        }
    }
}

struct Ended {
    view: Arc<PartitionView>,
    end: i64,
    leaves_overdue: bool,
    begun: Instant,
    outcome: Result<(), CompactionError>,
}

async fn compact(parts: CompactionParts, plan: PassPlan, is_urgent: bool) -> Ended {
    let (view, end, leaves_overdue, begun) =
        (Arc::clone(&plan.view), plan.end, plan.leaves_overdue, Instant::now());
    view.compaction_status().begin(Activity::Running, parts.env.unix_ms());
    Ended { view, end, leaves_overdue, begun, outcome: pass::run(&parts, plan, is_urgent).await }
}

fn state_of(view: &PartitionView) -> (u64, i64) {
    (view.clean_section().version, view.log_start())
}

/// The smallest logs of each disk. Their sum counts, because many small ones can fill a disk.
fn negligible(parts: &CompactionParts, views: &[Arc<PartitionView>]) -> BTreeSet<GroupId> {
    let sparing =
        views.iter().filter(|view| view.config().compacts && view.config().compaction.spares_newest);
    let logs = sparing.filter_map(|view| {
        Some((view.dir(), parts.wal(view).bounds(view.group.to_wal())?.bytes, view.group))
    });
    let (mut groups, mut sums) = (BTreeSet::new(), HashMap::<usize, u64>::new());
    for (dir, bytes, group) in BTreeSet::from_iter(logs) {
        let sum = sums.entry(dir).or_default();
        *sum += bytes;
        if *sum <= parts.sizes.piece_bytes / NEGLIGIBLE_PARTS {
            groups.insert(group);
        }
    }
    groups
}

fn is_short(parts: &CompactionParts, wal: &Wal) -> bool {
    wal.check_space(SHORT_SEGMENTS * parts.sizes.piece_bytes, SpaceClass::Normal).is_err()
}
