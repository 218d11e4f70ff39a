//! How old the records of a replica are, by their arrival and by their timestamps.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::arrival_times::{AGE_PARTS, ArrivalTimes};
use helix_platform::entry::ToWal;
use helix_platform::env::Env;
use helix_raft::planted;
use helix_wal::disk::Disk;
use helix_wal::{ReadError, Wal};
use parking_lot::Mutex;

use crate::partition::reader::{by_time, limits};
use crate::partition::view::PartitionView;

const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// After a restart, the records of this last stretch count as new.
const STORE_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the node's [`ArrivalTimes`]. Questions block on the WAL's index.
#[derive(Clone)]
pub struct Ages {
    env: Env,
    wal: Wal,
    directory: Arc<dyn Disk>,
    times: Arc<Mutex<ArrivalTimes>>,
}

impl Ages {
    /// Nothing may have been appended since the WAL was opened.
    pub(crate) fn load(env: Env, wal: Wal, directory: Arc<dyn Disk>) -> Self {
        let ages = Self { times: Arc::new(Mutex::new(ArrivalTimes::load(&*directory))), env, wal, directory };
        ages.note();
        ages
    }

    fn note(&self) {
        let (last, now, mut times) = (self.wal.written_lsn(), self.env.clock().now(), self.times.lock());
        if now.is_known() { times.note(last, now.stamp_ms) } else { times.cut(last) }
    }

    /// Runs until the task is aborted.
    pub async fn run(self) {
        let noting = async {
            loop {
                tokio::time::sleep(NOTE_INTERVAL).await;
                self.note();
            }
        };
        futures_util::future::join(noting, self.keep_storing()).await;
    }

    async fn keep_storing(&self) {
        let mut stored = ArrivalTimes::default();
        loop {
            let (times, directory) = (self.times.lock().clone(), Arc::clone(&self.directory));
            if times != stored {
                match self.env.spawn_blocking(move || times.store(&*directory).map(|()| times)).await {
                    Ok(Ok(times)) => stored = times,
                    error => tracing::debug!(?error, "cannot store when records have arrived"),
                }
            }
            tokio::time::sleep(STORE_INTERVAL).await;
        }
    }

    /// Where the entries begin that may have arrived within this time; `i64::MAX` if there are none.
    pub(super) fn arrived_within(&self, view: &PartitionView, age_ms: i64) -> Result<i64, ReadError> {
        let last = self.times.lock().last_by(self.env.expiry_ms().saturating_sub(age_ms));
        Ok(self.wal.first_offset_after(view.group.to_wal(), last)?.map_or(i64::MAX, |offset| offset.0 as i64))
    }

    /// Like [`Self::arrived_within`], but by timestamps, and among the entries that end above `from`.
    pub(super) fn stamped_within(
        &self,
        view: &PartitionView,
        from: i64,
        age_ms: i64,
    ) -> Result<i64, ReadError> {
        let oldest_ms = self.env.expiry_ms().saturating_sub(age_ms);
        Ok(limits::first_young(&self.wal, view.group, from, oldest_ms)?.unwrap_or(i64::MAX))
    }

    /// Where the entries begin that `min.compaction.lag.ms` protects.
    pub(super) fn first_protected(&self, view: &PartitionView) -> Result<i64, ReadError> {
        let min_lag_ms = view.config().compaction.min_lag_ms;
        if min_lag_ms == 0 {
            return Ok(i64::MAX);
        }
        // A timestamp in the future postpones no deadline.
        let from = self.first_in_time(view)?.max(view.clean_section().end).max(view.log_start());
        let stamped = self.stamped_within(view, from, min_lag_ms)?;
        if planted("age-by-timestamp") {
            return Ok(stamped);
        }
        Ok(stamped.min(self.arrived_within(view, min_lag_ms)?))
    }

    /// The entries before this offset may have been here for longer than `max.compaction.lag.ms`.
    fn first_in_time(&self, view: &PartitionView) -> Result<i64, ReadError> {
        match view.config().compaction.max_lag_ms {
            i64::MAX => Ok(0),
            lag_ms => self.arrived_within(view, lag_ms - lag_ms / (AGE_PARTS + 1)),
        }
    }

    /// Whether `max.compaction.lag.ms` has passed for this record. The timestamp counts only if the replica
    /// may have got it late, so that an upgrade or a move doesn't start the time again.
    pub(super) fn is_overdue(&self, view: &PartitionView, offset: i64) -> Result<bool, ReadError> {
        let lag_ms = view.config().compaction.max_lag_ms;
        let is_copied = lag_ms < i64::MAX && view.compaction_status().copied_end > Some(offset);
        let stamped_ms = is_copied.then(|| by_time::written_ms(&self.wal, view, offset)).flatten();
        Ok(stamped_ms.is_some_and(|at_ms| self.env.expiry_ms().saturating_sub(at_ms) > lag_ms)
            || self.first_in_time(view)? > offset)
    }
}
