//! Frees disk space from time to time: removes segments without live records, and copies live records out of
//! segments that are mostly dead. The same steps sort full segments of small entries by partition.
//!
//! Removing many files at once makes writers wait, because the file system discards their blocks first. So
//! the node removes a few at a time, but enough to free space faster than writers use it. It copies in small
//! parts with pauses between them, which leaves the disk to producers most of the time.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::{ToRaft, ToWal};
use helix_platform::env::{Env, Event};
use helix_platform::ops::fatal::Fatal;
use helix_platform::watch;
use helix_raft::{GroupId, Index};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::partition::table::PartitionTable;
use helix_wal::{ReclaimError, ReclaimLimits, ReclaimReport, SortEffort, SpaceClass, Wal};
use tokio::task::JoinError;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{debug, warn};

use super::erasure::Erasures;

/// Pause between two steps.
const STEP: Duration = Duration::from_millis(250);
/// How soon a full segment is sorted. It keeps its pages in the cache until then.
const SORT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The disk is nearly full if fewer segments than this still fit.
const NEARLY_FULL_SEGMENTS: u64 = 4;
/// A step may remove this many times the bytes written since the last step.
const AHEAD_OF_WRITING: u64 = 2;
/// Copying may take this long in each step, a quarter of the time. How many bytes that are depends on how
/// busy the disk is.
const COPY_TIME: Duration = Duration::from_millis(80);
/// Limits for the bytes copied in one step.
const COPY_BYTES: std::ops::RangeInclusive<u64> = 1 << 20..=64 << 20;

/// While segments wait for sorting, a step copies at least this much, and more segments shorten the pauses, ...
const HURRIED_BYTES: u64 = 8 << 20;
/// ... unless the disk has yet to take this much from producers.
const BUSY_BYTES: u64 = 128 << 20;

/// More would fill the time of any disk.
pub(crate) const MAX_THREADS: usize = 8;
/// The log rests while it grows by less than one part in this many of a segment in [`REST`].
const RESTING_PARTS: u64 = 128;
const REST: Duration = Duration::from_secs(2);
/// A shorter load may be one of many bursts, and sorting each would leave small segments.
const LOAD_SEGMENTS: u64 = 2;

/// Up to this rate, even a small cloud volume has the time to write everything twice.
const CALM_BYTES_PER_S: f64 = 20e6;
/// A node is busy while its writes are this far ahead of that rate. It remembers a minute.
const BUSY_FROM: Duration = Duration::from_secs(2);
const MAX_AHEAD: Duration = Duration::from_secs(60);

/// Tells whether the disk has time to sort what may never be read.
struct WriteRate {
    written_bytes: u64,
    /// When a calm node would have written them.
    due: Instant,
}

impl WriteRate {
    fn sort_effort(&mut self, now: Instant, written_bytes: u64) -> SortEffort {
        let new_bytes = written_bytes - std::mem::replace(&mut self.written_bytes, written_bytes);
        self.due = (self.due + Duration::from_secs_f64(new_bytes as f64 / CALM_BYTES_PER_S))
            .clamp(now, now + MAX_AHEAD);
        if self.due > now + BUSY_FROM { SortEffort::Cheap } else { SortEffort::Small }
    }
}

/// Notices the end of a load, after which nothing should wait for further writes to be sorted.
struct Load {
    segment_bytes: u64,
    /// The bytes that had been written at the last look, and at the last rest.
    looked: (Instant, u64),
    rested_bytes: u64,
    rate: WriteRate,
}

impl Load {
    fn new(segment_bytes: u64, now: Instant) -> Self {
        Self {
            segment_bytes,
            looked: (now, 0),
            rested_bytes: 0,
            rate: WriteRate { written_bytes: 0, due: now },
        }
    }

    fn has_ended(&mut self, now: Instant, written_bytes: u64) -> bool {
        if now < self.looked.0 + REST {
            return false;
        }
        let (_, before_bytes) = std::mem::replace(&mut self.looked, (now, written_bytes));
        written_bytes - before_bytes < self.segment_bytes / RESTING_PARTS
            && written_bytes - std::mem::replace(&mut self.rested_bytes, written_bytes)
                >= LOAD_SEGMENTS * self.segment_bytes
    }

    fn watch(&mut self, wal: &Wal) {
        let (now, written_bytes) = (Instant::now(), wal.written_bytes());
        wal.set_sort_effort(self.rate.sort_effort(now, written_bytes));
        if now >= self.looked.0 + REST {
            wal.expire_prefetched();
        }
        if self.has_ended(now, written_bytes) {
            wal.sort_written();
        }
    }

    fn is_resting(&self) -> bool {
        self.rested_bytes == self.looked.1
    }
}

/// How much each step may remove and copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pace {
    /// Every step may remove this much.
    min_removed_bytes: u64,
    /// Bytes written in total, as of the last step.
    written_bytes: u64,
    /// Estimate of what the disk can copy in [`COPY_TIME`].
    copy_bytes: u64,
}

impl Pace {
    fn new(min_removed_bytes: u64) -> Self {
        Self { min_removed_bytes, written_bytes: 0, copy_bytes: *COPY_BYTES.start() }
    }

    /// Starts a series of steps. What was written before says nothing about the current rate of writing.
    fn begin(&mut self, written_bytes: u64) {
        self.written_bytes = written_bytes;
    }

    /// The limits for the next step. On a nearly full disk, removals have no limit.
    fn next_step(&mut self, written_bytes: u64, nearly_full: bool) -> ReclaimLimits {
        let written_since = written_bytes.saturating_sub(self.written_bytes);
        self.written_bytes = written_bytes;
        if nearly_full {
            let copied_bytes = self.min_removed_bytes.max(self.copy_bytes);
            return ReclaimLimits { removed_bytes: u64::MAX, copied_bytes, thorough: true };
        }
        let removed_bytes = self.min_removed_bytes.max(written_since.saturating_mul(AHEAD_OF_WRITING));
        ReclaimLimits { removed_bytes, copied_bytes: self.copy_bytes, thorough: false }
    }

    /// Adjusts the estimate after a step.
    fn learn(&mut self, took: Duration, copied_bytes: u64) {
        if copied_bytes == 0 {
            return;
        }
        if took > COPY_TIME {
            self.copy_bytes = (self.copy_bytes / 2).max(*COPY_BYTES.start());
        } else if took < COPY_TIME / 2 && copied_bytes >= self.copy_bytes {
            self.copy_bytes = (self.copy_bytes * 2).min(*COPY_BYTES.end());
        }
    }
}

/// A round looks at every replica. So a node with thousands skips most rounds while nothing changes.
#[derive(Default)]
struct Quiet {
    /// The written bytes, and the index of the metadata.
    seen: (u64, u64),
    rounds: usize,
}

impl Quiet {
    fn skips(&mut self, now: (u64, u64), replicas: usize) -> bool {
        self.rounds = if std::mem::replace(&mut self.seen, now) == now { self.rounds + 1 } else { 0 };
        // The last entries may be committed only after the round that has seen them.
        self.rounds > 1 && !self.rounds.is_multiple_of((replicas / 1000).clamp(1, 6))
    }
}

/// Frees space every `interval` until the task is aborted. A segment file has `segment_bytes`.
pub(crate) async fn run(
    env: Env,
    interval: Duration,
    segment_bytes: u64,
    (wal, mut erasures): (Wal, Erasures),
    partitions: Arc<PartitionTable>,
    metadata_applied: watch::Receiver<Index>,
    fatal: Fatal,
) {
    let mut clock = tokio::time::interval(interval);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut pace, mut quiet) = (Pace::new(segment_bytes), Quiet::default());
    let mut load = Load::new(segment_bytes, Instant::now());
    loop {
        tokio::select! {
            biased;
            _ = clock.tick() => {
                let now = (wal.written_bytes(), metadata_applied.get().0);
                if quiet.skips(now, partitions.len()) && !erasures.has_deadlines() {
                    continue;
                }
            }
            () = until_unsorted(&wal, &mut load) => {}
        }
        pace.begin(wal.written_bytes());
        loop {
            erasures.begin_due(&wal, &partitions);
            erasures.store(&env).await;
            let nearly_full =
                wal.check_space(NEARLY_FULL_SEGMENTS * segment_bytes, SpaceClass::Normal).is_err();
            load.watch(&wal);
            let before = wal.stats();
            let backlog = wal.unsorted_segments();
            let hurries =
                backlog > 0 && before.unsynced_bytes < BUSY_BYTES && before.queue_bytes < HURRIED_BYTES;
            let mut limits = pace.next_step(before.bytes, nearly_full);
            if hurries {
                limits.copied_bytes = limits.copied_bytes.max(HURRIED_BYTES);
            }
            let begun = Instant::now();
            let (reclaiming, partitions, metadata) =
                (wal.clone(), Arc::clone(&partitions), metadata_applied.clone());
            let reclaimed = env
                .spawn_blocking(move || {
                    let committed =
                        |group: helix_wal::GroupId| committed(&partitions, &metadata, group.to_raft());
                    let begun = Instant::now();
                    (reclaiming.reclaim_some(&committed, limits), begun.elapsed())
                })
                .await;
            if let Ok((Ok(report), took)) = &reclaimed {
                pace.learn(*took, report.copied_bytes);
            }
            if env.is_observed() && wal.stats().sorted_bytes > before.sorted_bytes {
                env.show(METADATA_GROUP, &Event::Sorted);
            }
            if !more_to_free(reclaimed.map(|(outcome, _)| outcome), &fatal) {
                break;
            }
            let pause = if hurries && load.is_resting() {
                STEP / 25
            } else if hurries {
                (begun.elapsed() * 2 / backlog.min(8) as u32).clamp(STEP / 25, STEP)
            } else {
                STEP
            };
            tokio::time::sleep(pause).await;
        }
    }
}

async fn until_unsorted(wal: &Wal, load: &mut Load) {
    loop {
        tokio::time::sleep(SORT_CHECK_INTERVAL).await;
        load.watch(wal);
        if wal.has_unsorted() || wal.is_index_full() {
            return;
        }
    }
}

/// Logs the outcome of a step, and returns whether there is more to free.
fn more_to_free(reclaimed: Result<Result<ReclaimReport, ReclaimError>, JoinError>, fatal: &Fatal) -> bool {
    match reclaimed {
        Ok(Ok(report)) => {
            debug!(?report, "looked for disk space to free");
            return report.unfinished;
        }
        Ok(Err(ReclaimError::NotSynced(error))) => fatal.report(error.to_string()),
        Ok(Err(error)) => warn!(%error, "can't free disk space"),
        Err(error) => warn!(%error, "the task that frees disk space failed"),
    }
    false
}

/// The last entry of a group that is known to be committed: only entries up to it may be rewritten.
fn committed(
    partitions: &PartitionTable,
    metadata: &watch::Receiver<Index>,
    group: GroupId,
) -> helix_wal::LogIndex {
    let index = if group == METADATA_GROUP {
        metadata.get().0
    } else if CleanedSegmentId::of(group.to_wal()).is_some() {
        u64::MAX
    } else {
        partitions.get(group).map_or(0, |view| view.applied_index())
    };
    helix_wal::LogIndex(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removed(pace: &mut Pace, written_bytes: u64) -> u64 {
        pace.next_step(written_bytes, false).removed_bytes
    }

    #[test]
    fn space_is_freed_faster_than_it_is_used_but_not_all_at_once() {
        let mut pace = Pace::new(100);
        pace.begin(5000);
        assert_eq!(removed(&mut pace, 5000), 100, "what was written before does not count");
        assert_eq!(removed(&mut pace, 5040), 100);
        assert_eq!(removed(&mut pace, 5340), 600, "twice what was written");
        assert_eq!(removed(&mut pace, 5340), 100, "and each byte counts once");
        let full = pace.next_step(5350, true);
        assert!(full.thorough && full.removed_bytes == u64::MAX);
        assert_eq!(removed(&mut pace, 5350), 100);
    }

    #[test]
    fn the_backlog_shrinks_at_any_write_rate() {
        // What is written during a step has to be removed later.
        for written_per_step in [0, 10, 99, 100, 1000, 1 << 40] {
            let mut pace = Pace::new(100);
            let (mut written, mut backlog) = (0, 10_000_u64);
            let mut steps = 0;
            while backlog > 0 {
                let before = backlog;
                backlog = backlog.saturating_sub(removed(&mut pace, written));
                assert!(steps == 0 || backlog < before, "{written_per_step}");
                if backlog > 0 {
                    written += written_per_step;
                    backlog += written_per_step;
                    steps += 1;
                }
                assert!(steps < 10_000, "the backlog never ends at {written_per_step} bytes per step");
            }
        }
    }

    #[test]
    fn a_node_is_busy_until_a_calm_one_would_have_caught_up() {
        let start = Instant::now();
        let mut rate = WriteRate { written_bytes: 0, due: start };
        let seconds_and_mb =
            [(100, 1900), (101, 1950), (102, 2050), (110, 2050), (120, 99_000), (170, 99_000), (180, 99_000)];
        let is_busy = seconds_and_mb.map(|(second, mb)| {
            rate.sort_effort(start + Duration::from_secs(second), mb * 1_000_000) == SortEffort::Cheap
        });
        assert_eq!(is_busy, [false, false, true, false, true, true, false]);
    }

    #[test]
    fn a_long_load_ends_once_and_bursts_never_do() {
        let start = Instant::now();
        let mut load = Load::new(1280, start);
        let written = [2000, 2000, 4000, 4001, 5000, 7000, 7009, 7009];
        let ends = (1..).zip(written).filter(|(at, bytes)| load.has_ended(start + REST * *at, *bytes));
        assert_eq!(Vec::from_iter(ends), [(7, 7009)]);
    }

    /// The bytes per step that the estimate settles on for a disk of this speed.
    fn settled_copy_bytes(bytes_per_ms: u64) -> u64 {
        let mut pace = Pace::new(128 << 20);
        for _ in 0..50 {
            let copied_bytes = pace.next_step(0, false).copied_bytes;
            pace.learn(Duration::from_millis(copied_bytes / bytes_per_ms), copied_bytes);
        }
        pace.copy_bytes
    }

    #[test]
    fn copying_takes_a_quarter_of_the_time_on_fast_and_slow_disks() {
        for bytes_per_ms in [20_000, 100_000, 500_000] {
            let took_ms = settled_copy_bytes(bytes_per_ms) / bytes_per_ms;
            assert!((20..=80).contains(&took_ms), "{took_ms} ms at {bytes_per_ms} bytes/ms");
        }
        assert_eq!(settled_copy_bytes(1_000), *COPY_BYTES.start(), "copying never stops");
        assert_eq!(settled_copy_bytes(1 << 30), *COPY_BYTES.end());
    }

    #[test]
    fn a_step_that_copies_little_does_not_change_the_estimate() {
        let mut pace = Pace::new(100);
        pace.learn(Duration::from_secs(9), 0);
        pace.learn(Duration::ZERO, 1);
        assert_eq!(pace, Pace::new(100));
    }

    #[test]
    fn only_large_quiet_nodes_skip_rounds() {
        let rounds = |replicas| {
            let mut quiet = Quiet::default();
            [1, 1, 1, 1, 1, 1, 1, 1, 2].map(|bytes| u8::from(!quiet.skips((bytes, 0), replicas)))
        };
        assert_eq!([1999, 30_000].map(rounds), [[1; 9], [1, 1, 0, 0, 0, 0, 1, 0, 1]]);
    }
}
