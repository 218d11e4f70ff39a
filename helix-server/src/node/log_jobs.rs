//! Starts the jobs that scrub, repair and compact the logs, and that watch the log directories.

use std::sync::Arc;

use super::dir_watch;
use super::parts::Parts;
use super::scrubber::Scrubber;
use crate::env::{Job, Task};
use crate::log_dirs::LogDir;
use crate::shard::compaction::ages::Ages;
use crate::shard::compaction::holds::FindUnread;
use crate::shard::compaction::parts::CompactionParts;
use crate::shard::compaction::snapshot_transfer::SnapshotTransfers;
use crate::shard::compaction::worker::Worker;
use crate::shard::repair::Repairs;

/// What the jobs share with the shards.
#[derive(Clone)]
pub(super) struct LogJobs {
    pub(super) compaction: CompactionParts,
    pub(super) repairs: Repairs,
    pub(super) snapshot_transfers: SnapshotTransfers,
    pub(super) find_unread: FindUnread,
}

impl LogJobs {
    /// Returns the tasks of the jobs, which the caller aborts once the shards have stopped.
    pub(super) fn start(self, parts: &Parts) -> Vec<Task<()>> {
        let (env, mut tasks) = (&parts.env, Vec::new());
        for (dir, ages) in self.compaction.dirs.all().iter().zip(self.compaction.ages.iter()) {
            tasks.extend(self.start_for_dir(parts, dir, ages));
        }
        tasks.push(env.start_restarting_job(Job::Repairer, self.repairs.clone(), Repairs::run));
        tasks.push(env.start_restarting_job(
            Job::SnapshotTransfer,
            self.snapshot_transfers.clone(),
            SnapshotTransfers::run,
        ));
        tasks.push(env.start_restarting_job(Job::LogCleaner, self, |shared| {
            Worker::new(shared.compaction, shared.snapshot_transfers, shared.repairs, shared.find_unread)
                .run()
        }));
        tasks
    }

    fn start_for_dir(&self, parts: &Parts, dir: &Arc<LogDir>, ages: &Ages) -> [Task<()>; 3] {
        let env = &parts.env;
        let scrubber = Scrubber {
            shards: parts.shards.clone(),
            env: dir.env.clone(),
            wal: dir.wal.clone(),
            directory: Arc::clone(&dir.root),
            config: Arc::clone(&parts.live),
            partitions: Arc::clone(&parts.partitions),
            repairs: self.repairs.clone(),
        };
        [
            env.start_restarting_job(
                Job::Scrubber,
                (Arc::clone(dir), scrubber),
                |(dir, scrubber)| async move {
                    dir.while_online(scrubber.run()).await;
                },
            ),
            env.start_restarting_job(
                Job::ArrivalTimes,
                (Arc::clone(dir), ages.clone()),
                |(dir, ages)| async move {
                    dir.while_online(ages.run()).await;
                },
            ),
            env.start_job(Job::LogDirWatch, dir_watch::run(parts, &self.compaction.dirs, dir)),
        ]
    }
}
