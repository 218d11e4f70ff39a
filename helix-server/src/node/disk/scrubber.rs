//! Slowly reads the whole WAL, and reports damage for repair. Nobody else reads the history of a follower.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::live::LiveConfig;
use helix_platform::durable::scrub_cursor;
use helix_platform::entry::ToRaft;
use helix_platform::env::Env;
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::partition::reader::clean_section::CLEAN_SECTION_INDEX;
use helix_replication::partition::table::PartitionTable;
use helix_replication::shard::Shards;
use helix_replication::shard::repair::Repairs;
use helix_wal::disk::Disk;
use helix_wal::{DamagedRange, ScrubCursor, Wal};
use tokio::time::Instant;
use tracing::warn;

const TICK: Duration = Duration::from_secs(5);
/// A restart repeats the work of at most this time.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Scrubber {
    pub(crate) env: Env,
    pub(crate) wal: Wal,
    pub(crate) directory: Arc<dyn Disk>,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) repairs: Repairs,
    pub(crate) shards: Shards,
}

impl Scrubber {
    /// Runs until the task is aborted.
    pub(crate) async fn run(self) {
        let mut cursor = scrub_cursor::load(&*self.directory);
        let (mut stored, mut store_at, mut due_bytes) = (cursor, Instant::now(), 0.0);
        let mut clock = tokio::time::interval_at(Instant::now() + TICK, TICK);
        clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let until = clock.tick().await + TICK;
            // What the disk had no time for is not made up later.
            due_bytes = f64::min(due_bytes, 0.0) + self.bytes_per_tick();
            while due_bytes > 0.0
                && Instant::now() < until
                && let bytes @ 1.. = self.step(&mut cursor).await
            {
                due_bytes -= bytes as f64;
            }
            if cursor != stored && Instant::now() >= store_at {
                let directory = Arc::clone(&self.directory);
                // A failure only repeats some work after a restart.
                let _stored = self.env.spawn_blocking(move || scrub_cursor::store(&*directory, cursor)).await;
                (stored, store_at) = (cursor, Instant::now() + STORE_INTERVAL);
            }
        }
    }

    fn bytes_per_tick(&self) -> f64 {
        let Ok(interval_ms) = u64::try_from(self.config.get().wal_scrub_interval_ms) else { return 0.0 };
        let log = self.wal.stats();
        log.disk_bytes.saturating_sub(log.spare_bytes) as f64
            * TICK.div_duration_f64(Duration::from_millis(interval_ms).max(TICK))
    }

    /// Returns the bytes checked. The scrubber takes at most half of the disk's time.
    async fn step(&self, cursor: &mut ScrubCursor) -> u64 {
        let (wal, mut next, begun) = (self.wal.clone(), *cursor, Instant::now());
        let Ok((outcome, next)) = self.env.spawn_blocking(move || (wal.scrub(&mut next), next)).await else {
            return 0;
        };
        *cursor = next;
        let report = outcome
            .inspect_err(|error| warn!(%error, "can't read an old part of the log: check the disk"))
            .unwrap_or_default();
        report.damaged.iter().for_each(|range| self.report(range));
        report.damaged_states.iter().for_each(|group| self.shards.state_damaged(group.to_raft()));
        tokio::time::sleep(begun.elapsed()).await;
        report.bytes
    }

    fn report(&self, DamagedRange { group, first, last }: &DamagedRange) {
        warn!(%group, %first, %last, "found damaged entries in an old part of the log");
        let Some(segment) = CleanedSegmentId::of(*group) else {
            return self.repairs.report(group.to_raft(), first.to_raft());
        };
        if let Some(owner) = self
            .partitions
            .all()
            .iter()
            .find(|view| view.clean_section().segments.iter().any(|it| it.id == segment))
        {
            self.repairs.report(owner.group, CLEAN_SECTION_INDEX);
        }
    }
}
