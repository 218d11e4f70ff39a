//! A tiered replica, as its uploads and trims see it.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::budget::Budget;
use helix_platform::config::topic::tier::Tiering;
use helix_platform::log_limit::LogLimit;
use helix_wal::{ReadError, Wal};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;
use uuid::Uuid;

use super::Tier;
use super::remote::threads;
use crate::partition::reader::{limits, local_start};
use crate::partition::tier::status::TierStatus;
use crate::partition::view::PartitionView;
use crate::shard::Shards;
use crate::shard::mailbox::{ShardMessage, TierMessage};
use crate::shard::repair::Repairs;

/// A thread keeps the memory of the last segment that it has built, and the node's pool can have 512 of them.
/// Each log directory has its own, which it may block for good.
fn log_readers(dir: usize) -> Option<Handle> {
    static POOLS: parking_lot::Mutex<Vec<std::io::Result<Runtime>>> = parking_lot::Mutex::new(Vec::new());
    let mut pools = POOLS.lock();
    while pools.len() <= dir {
        pools.push(
            Builder::new_current_thread().max_blocking_threads(threads()).thread_name("helix-upload").build(),
        );
    }
    Some(pools[dir].as_ref().ok()?.handle().clone())
}

/// What all tiered replicas of a node share.
pub(super) struct Shared {
    pub(super) tier: Arc<Tier>,
    pub(super) shards: Shards,
    pub(super) repairs: Repairs,
    pub(super) round: Duration,

    pub(super) upload_bytes: Budget,
    /// Small uploads and large ones don't wait for each other.
    pub(super) small_upload_bytes: Budget,
    /// When the throttle let the last upload pass, and its bytes.
    pub(super) throttle: tokio::sync::Mutex<(Instant, u64)>,
    /// Leave most requests and blocking threads to clients.
    pub(super) checks: Budget,
    pub(super) threads: Budget,
    pub(super) log: LogLimit,
}

pub(super) struct Replica {
    pub(super) shared: Arc<Shared>,
    pub(super) tier: Arc<Tier>,
    pub(super) topic_id: Uuid,
    pub(super) number: usize,
    pub(super) view: Arc<PartitionView>,
    pub(super) config: Tiering,
}

impl Replica {
    /// The worker ends a task with outdated settings only in its next round.
    pub(super) fn has_current_settings(&self) -> bool {
        let image = self.tier.image.load();
        let now = image.topic(self.topic_id).and_then(|it| Tiering::of(&it.configs, &self.tier.config.get()));
        now == Some(self.config)
    }

    /// The first offset that the store lacks.
    pub(super) fn tiered_end(&self) -> i64 {
        self.view.segments().end().max(self.view.log_start())
    }

    pub(super) fn tell_shard(&self, message: TierMessage) {
        self.shared.shards.send(self.view.group, ShardMessage::Tier(Arc::clone(&self.view), message));
    }

    pub(super) fn note(&self, place: fn(&mut TierStatus) -> &mut Option<String>, error: Option<String>) {
        let (mut status, has_failed) = (self.view.tier_status(), error.is_some());
        if std::mem::replace(place(&mut status), error).is_none()
            && has_failed
            && self.shared.log.admit().is_some()
        {
            tracing::warn!(group = %self.view.group, "{}", status.error().unwrap_or_default());
        }
    }

    pub(super) async fn read_log<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Wal, &PartitionView) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, String> {
        let (wal, view, _thread) = (
            self.tier.dirs.wal(&self.view).clone(),
            Arc::clone(&self.view),
            self.shared.threads.acquire(1).await,
        );
        let reading = {
            let pool = (!self.tier.env.is_simulated()).then(|| log_readers(view.dir())).flatten();
            let _entered = pool.as_ref().map(Handle::enter);
            self.tier.env.spawn_blocking(move || read(&wal, &view))
        };
        let result = reading.await.map_err(|error| error.to_string())?;
        result
            .inspect_err(|error| self.shared.repairs.report_failed_read(error))
            .map_err(|error| error.to_string())
    }

    /// The last offset after which the log has these bytes; -1 if it has fewer.
    pub(super) async fn first_of_newest(&self, bytes: u64) -> Result<i64, String> {
        Ok(self
            .read_log(move |wal, view| limits::first_of_newest(wal, view.group, bytes))
            .await?
            .unwrap_or(-1))
    }

    pub(super) async fn guard_disk(&self) {
        loop {
            let refuses = self.view.leadership().serving && self.has_full_disk() && self.is_stuck().await;
            self.view.tier_status().refuses_writes = refuses;
            tokio::time::sleep(self.shared.round).await;
        }
    }

    pub(super) fn is_disk_crowded(&self) -> bool {
        self.tier.dirs.of(&self.view).used_percent() >= super::CROWDED_PERCENT
    }

    /// A follower's disk may be smaller, and has other topics too.
    fn has_full_disk(&self) -> bool {
        let (stores, image) = (&self.tier.health().stores, self.tier.image.load());
        let partition = image.topic(self.topic_id).and_then(|it| it.partitions.get(self.number));
        let mut followers =
            partition.iter().flat_map(|it| &it.replicas).filter_map(|it| stores.report_of(it.replica));
        self.tier.dirs.of(&self.view).used_percent() >= super::FULL_PERCENT
            || (!stores.own.is_sound && followers.any(|it| it.is_disk_full))
    }

    /// Records that wait for the end of their transaction don't count: they must not keep it from ending.
    async fn is_stuck(&self) -> bool {
        let Self { tier, view, config, .. } = self;
        let cannot_trim = view.tier_status().trim_error.is_some();
        if cannot_trim || !tier.may_write() {
            return local_start(tier.dirs.wal(view), view) < view.stable_end();
        }
        let is_stopped = config.is_paused || view.tier_status().upload_error.is_some();
        self.tiered_end() < view.stable_end()
            && (is_stopped
                || self
                    .first_of_newest(2 * config.segment_bytes)
                    .await
                    .is_ok_and(|it| it >= self.tiered_end()))
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let mut status = self.view.tier_status();
        (status.upload_error, status.trim_error, status.refuses_writes) = (None, None, false);
    }
}
