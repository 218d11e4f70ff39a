//! Runs the moves between the log directories of this node, and clears the copies that no longer count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use helix_broker::broker::Broker;
use helix_platform::durable::log_dirs::directories::{DirChange, DirId};
use helix_raft::GroupId;
use helix_replication::log_dirs::{Location, LogDir};
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::partition::view::PartitionView;
use helix_replication::shard::log::entries::delete_cleaned_segments;
use helix_replication::shard::log_dirs::future_replica::bare_snapshot;
use helix_replication::shard::moves::throttle::Bucket;
use helix_replication::shard::recovery::diverged_file::DivergedFile;
use helix_wal::Durability;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::dir_balance;
use super::dir_copy::{CopyError, DirCopy};

const INTERVAL: Duration = Duration::from_millis(500);
const MAX_COPIES: usize = 4;
const MAX_ATTEMPTS: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a copy stays for its last readers.
const READERS_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after the records of a copy could not be saved.
const SAVE_PAUSE: Duration = Duration::from_secs(30);
/// How long a target is remembered for a partition that the metadata doesn't assign to this node.
const ABSENT_TIMEOUT: Duration = Duration::from_secs(600);

struct Leftover {
    segments: BTreeSet<CleanedSegmentId>,
    readers: Weak<PartitionView>,
    since: Instant,
    /// For a copy that was away: when to save its records, if the partition was forced to continue without
    /// them.
    save_at: Option<Instant>,
}

struct DirMoves {
    broker: Arc<Broker>,
    throttle: Bucket,
    leftovers: Mutex<BTreeMap<(GroupId, usize), Leftover>>,
    /// When each move was first seen, and how often it has failed.
    attempts: Mutex<BTreeMap<GroupId, (Instant, u32)>>,
}

/// Runs until it is dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    let moves =
        DirMoves { broker, throttle: Bucket::new(), leftovers: Mutex::default(), attempts: Mutex::default() };
    if moves.broker.dirs().is_single() {
        return;
    }
    join(moves.keep_moving(), moves.keep_clearing()).await;
}

impl DirMoves {
    async fn keep_moving(&self) {
        let (dirs, mut running) = (self.broker.dirs(), FuturesUnordered::new());
        loop {
            let futures = dirs.futures();
            self.attempts.lock().retain(|group, _| futures.contains_key(group));
            for (group, id) in futures {
                if running.len() < MAX_COPIES
                    && !dirs.is_copying(group)
                    && let Some((view, target)) = self.check(group, id)
                {
                    dirs.copying.lock().insert(group);
                    running.push(self.move_one(view, target));
                }
            }
            tokio::select! {
                biased;
                Some(group) = running.next() => { dirs.copying.lock().remove(&group); }
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// Returns the replica and its target if the move can begin. Cancels one that never can.
    fn check(&self, group: GroupId, id: DirId) -> Option<(Arc<PartitionView>, Arc<LogDir>)> {
        let (dirs, (since, _)) =
            (self.broker.dirs(), *self.attempts.lock().entry(group).or_insert((Instant::now(), 0)));
        let is_absent = since.elapsed() >= ABSENT_TIMEOUT && self.broker.hosted().find(group).is_none();
        let is_open = |it: &&Arc<LogDir>| {
            !it.is_offline() && !is_absent && dirs.locate(group) != Location::Online(it.number)
        };
        let Some(target) = dirs.with_id(id).filter(is_open) else {
            if dirs.with_id(id).is_none_or(|it| it.is_offline()) {
                warn!(%group, to = %id, "cancelled a move to an offline log directory");
            }
            self.cancel(group, id);
            return None;
        };
        let view = self.broker.partition(group).filter(|it| it.is_current())?;
        self.take_found_leftovers();
        let is_clear = self.leftovers.lock().range((group, 0)..=(group, usize::MAX)).next().is_none();
        is_clear.then(|| (view, Arc::clone(target)))
    }

    fn cancel(&self, group: GroupId, id: DirId) {
        if self.broker.dirs().future_of(group) == Some(id) {
            self.broker.dirs().change(DirChange::Future(group, None), || {});
        }
    }

    async fn move_one(&self, view: Arc<PartitionView>, target: Arc<LogDir>) -> GroupId {
        let (broker, group, to) = (&*self.broker, view.group, target.path.display().to_string());
        let mut copy = DirCopy {
            broker,
            throttle: &self.throttle,
            view,
            target,
            last: Default::default(),
            segments: BTreeMap::new(),
        };
        let outcome = copy.run().await;
        let DirCopy { view, target, mut segments, .. } = copy;
        match outcome {
            Ok(old_segments) => {
                info!(%group, to, "moved a replica to another log directory");
                view.clean_section().segments.iter().for_each(|segment| _ = segments.remove(&segment.id));
                delete_cleaned_segments(&target.wal, segments.into_values());
                self.leave((group, view.dir()), old_segments, Arc::downgrade(&view));
            }
            Err(error) => {
                self.leave((group, target.number), segments.into_values().collect(), Weak::new());
                if let CopyError::Read(error) = &error {
                    broker.repairs().report_failed_read(error);
                }
                let failures = self.attempts.lock().get_mut(&group).map_or(0, |it| {
                    it.1 += 1;
                    it.1
                });
                if matches!(error, CopyError::NoRoom)
                    || failures >= MAX_ATTEMPTS
                    || broker.repairs().is_beyond_repair(group)
                {
                    warn!(%group, to, %error, "cancelled a move between log directories");
                    self.cancel(group, target.id);
                } else {
                    debug!(%group, to, %error, "a move between log directories was interrupted");
                    sleep(RETRY_PAUSE * failures).await;
                }
            }
        }
        group
    }

    fn leave(
        &self,
        place: (GroupId, usize),
        segments: BTreeSet<CleanedSegmentId>,
        readers: Weak<PartitionView>,
    ) {
        self.leftovers
            .lock()
            .insert(place, Leftover { segments, readers, since: Instant::now(), save_at: None });
    }

    fn take_found_leftovers(&self) {
        let found = std::mem::take(&mut *self.broker.dirs().leftovers.lock());
        for (place, segments) in found {
            let leftover = Leftover {
                segments,
                readers: Weak::new(),
                since: Instant::now(),
                save_at: Some(Instant::now()),
            };
            self.leftovers.lock().insert(place, leftover);
        }
    }

    async fn keep_clearing(&self) {
        let mut calm_since = Instant::now();
        loop {
            sleep(INTERVAL).await;
            self.take_found_leftovers();
            let due = Vec::from_iter(
                self.leftovers
                    .lock()
                    .iter()
                    .filter(|(place, it)| self.is_needless(place.0, it))
                    .map(|it| *it.0),
            );
            // The space of the last moves must show first.
            let is_busy = !due.is_empty()
                || !self.broker.dirs().copying.lock().is_empty()
                || self.leftovers.lock().values().any(|it| it.since.elapsed() < READERS_TIMEOUT);
            if is_busy {
                calm_since = Instant::now();
            } else if calm_since.elapsed() >= 2 * self.broker.config().wal_reclaim_interval() {
                calm_since = Instant::now();
                dir_balance::relieve(&self.broker);
            }
            join_all(Vec::from_iter(due.into_iter().map(|place| self.clear(place)))).await;
        }
    }

    /// Until its successor is sound, a copy may be the last one of some records.
    fn is_needless(&self, group: GroupId, leftover: &Leftover) -> bool {
        let has_readers = leftover.readers.strong_count() > 0 && leftover.since.elapsed() < READERS_TIMEOUT;
        let is_replaced = match self.broker.parts.partitions.get(group) {
            Some(view) => view.is_current(),
            None => self.broker.hosted().find(group).is_none(),
        };
        !has_readers && is_replaced && leftover.save_at.is_none_or(|at| at <= Instant::now())
    }

    /// Returns whether the copy may go: its records are in the partition, or in a file.
    async fn save(&self, group: GroupId, dir: &LogDir) -> bool {
        let was_away = self
            .leftovers
            .lock()
            .get_mut(&(group, dir.number))
            .and_then(|it| it.save_at.as_mut())
            .map(|at| *at = Instant::now() + SAVE_PAUSE)
            .is_some();
        if !was_away {
            return true;
        }
        let (broker, wal) = (Arc::clone(&self.broker), dir.wal.clone());
        let saving = dir.env.spawn_blocking(move || {
            let file = DivergedFile::new(
                group,
                wal,
                &broker.image(),
                &broker.config(),
                Arc::clone(&broker.dirs().primary().root),
            );
            file.write_if_given_up(broker.image().takeovers().of(group))
        });
        matches!(dir.while_online(saving).await, Some(Ok(true)))
    }

    /// A deletion would be final, and the replica may move back. An offline directory names its copies again
    /// when it returns.
    async fn clear(&self, (group, number): (GroupId, usize)) {
        let (dirs, empty) = (self.broker.dirs(), vec![bare_snapshot(group, Default::default())]);
        let dir = dirs.get(number);
        if dir.has_entries(group) && !dir.is_offline() {
            if !self.save(group, dir).await {
                return;
            }
            if let Some(written) = dirs.write_copy(group, dir, empty, Durability::Synced)
                && written.await.is_err()
            {
                return;
            }
        }
        if let Some(leftover) = self.leftovers.lock().remove(&(group, number))
            && !dir.is_offline()
        {
            delete_cleaned_segments(&dir.wal, leftover.segments);
        }
    }
}
