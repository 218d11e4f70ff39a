//! Starts the jobs that scrub, repair and compact the logs, and that watch the log directories.

use std::sync::Arc;

use helix_platform::durable::log_dirs::secondary::Owner;
use helix_platform::env::{Job, Task};
use helix_replication::shard::compaction::parts::CompactionParts;
use helix_replication::shard::compaction::snapshot_transfer::SnapshotTransfers;
use helix_replication::shard::compaction::worker::Worker;
use helix_replication::shard::repair::Repairs;

use crate::node::disk::scrubber::Scrubber;
use crate::node::log_dirs::dir_watch;
use crate::node::log_dirs::late_dir::LateDir;
use crate::node::parts::Parts;

/// What the jobs share with the shards.
#[derive(Clone)]
pub(super) struct LogJobs {
    pub(super) compaction: CompactionParts,
    pub(super) repairs: Repairs,
    pub(super) snapshot_transfers: SnapshotTransfers,
}

impl LogJobs {
    /// Returns the tasks of the jobs, which the caller aborts once the shards have stopped.
    pub(super) fn start(self, parts: &Parts, owner: Owner) -> Vec<Task<()>> {
        let (env, mut tasks) = (&parts.env, Vec::new());
        let dirs = &self.compaction.dirs;
        for number in dirs.numbers() {
            tasks.extend(self.start_for_dir(parts, number));
            tasks.push(
                env.start_job(Job::LogDirWatch, dir_watch::run(self.compaction.clone(), number, owner)),
            );
        }
        for dir in dirs.offline().into_iter().filter(|dir| dir.hangs) {
            let late = LateDir { opener: parts.wal_opener(), dirs: Arc::clone(dirs), owner, dir };
            tasks.push(env.start_job(Job::LogDirWatch, late.run(env.clone())));
        }
        tasks.push(env.start_restarting_job(Job::Repairer, self.repairs.clone(), Repairs::run));
        tasks.push(env.start_restarting_job(
            Job::SnapshotTransfer,
            self.snapshot_transfers.clone(),
            SnapshotTransfers::run,
        ));
        tasks.push(env.start_restarting_job(Job::LogCleaner, self, |shared| {
            Worker::new(shared.compaction, shared.snapshot_transfers, shared.repairs).run()
        }));
        tasks
    }

    fn start_for_dir(&self, parts: &Parts, number: usize) -> [Task<()>; 2] {
        let scrubbing = parts.env.start_restarting_job(Job::Scrubber, self.clone(), move |jobs| async move {
            let CompactionParts { dirs, shards, config, partitions, .. } = jobs.compaction;
            let dir = dirs.opened(number).await;
            let (env, wal, directory) = (dir.env.clone(), dir.wal.clone(), Arc::clone(&dir.root));
            dir.until_failed(
                Scrubber { env, wal, directory, config, partitions, repairs: jobs.repairs, shards }.run(),
            )
            .await;
        });
        let noting = parts.env.start_restarting_job(
            Job::ArrivalTimes,
            self.compaction.clone(),
            move |parts| async move {
                let dir = parts.dirs.opened(number).await;
                dir.until_failed(parts.ages(number).clone().run()).await;
            },
        );
        [scrubbing, noting]
    }
}
