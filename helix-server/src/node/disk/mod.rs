//! The background jobs for the disk: `reclaim`, `erasure`, `scrubber`, `notes` and `suspect_log_keeper`.
//!
//! This file watches the disk of the log, and reports when the node refuses records for lack of space and
//! when it accepts them again.

pub(super) mod erasure;
pub(super) mod notes;
pub(super) mod reclaim;
pub(super) mod scrubber;
pub(super) mod suspect_log_keeper;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::BrokerConfig;
use helix_platform::config::live::LiveConfig;
use helix_platform::env::{Job, Task};
use helix_platform::ops::metrics::LogDirSample;
use helix_replication::log_dirs::{LogDir, LogDirs};
use helix_wal::{DiskSpace, OutOfSpace, SpaceClass, Wal};
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::node::parts::Parts;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// If the file system takes longer than this to report its free space, the disk is in trouble.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DiskReport {
    /// The space of the fullest disk. `None` before the first check, and if the file system doesn't tell.
    pub(super) space: Option<DiskSpace>,
    /// The trouble that concerns the whole node.
    pub(super) trouble: Option<Trouble>,
    /// The directories that refuse records while others take them.
    pub(super) full_dirs: Vec<(PathBuf, Trouble)>,
    /// One of the files with the records of a diverged replica.
    pub(super) diverged_file: Option<String>,
}

/// Why the disk needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The node refuses records for lack of space.
    Full { space: DiskSpace, reserve_bytes: u64, segment_bytes: u64 },
    /// The node refuses records because it can't open another file.
    TooManyOpenFiles,
    /// The node refuses records because the file system takes hardly any more files.
    OutOfInodes,
    /// The file system doesn't report its free space.
    Unknown(String),
}

impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mib = |bytes: &u64| bytes >> 20;
        match self {
            Self::Full { space, reserve_bytes, segment_bytes } => write!(
                f,
                "the disk is full and records are refused: {} of {} MiB are free, {} MiB are reserved \
                 for metadata and for freeing space (helix.disk.reserve.bytes), and the log grows by {} MiB \
                 (helix.wal.segment.bytes); delete topics, lower their retention or enlarge the disk",
                mib(&space.free_bytes),
                mib(&space.total_bytes),
                mib(reserve_bytes),
                mib(segment_bytes)
            ),
            Self::TooManyOpenFiles => f.write_str(
                "records are refused because no other file can be opened on the disk; raise the limit of open \
                 files (ulimit -n)",
            ),
            Self::OutOfInodes => f.write_str(
                "the disk has hardly any inodes left, and records are refused; delete small files of other \
                 programs on it (see df -i), or enlarge it",
            ),
            Self::Unknown(reason) => write!(f, "the file system doesn't report its free space: {reason}"),
        }
    }
}

/// Checks each directory every second until this is dropped.
pub(super) struct DiskWatch {
    dirs: Arc<LogDirs>,
    reports: Arc<[Mutex<DiskReport>]>,
    tasks: Vec<Task<()>>,
}

impl DiskWatch {
    pub(super) fn start(parts: &Parts, dirs: &Arc<LogDirs>) -> Self {
        let reports: Arc<[Mutex<DiskReport>]> = dirs.numbers().map(|_| Mutex::default()).collect();
        let start = |number| {
            let state = (Arc::clone(dirs), Arc::clone(&parts.live), Arc::clone(&reports));
            parts.env.start_restarting_job(
                Job::DiskSpaceCheck,
                state,
                move |(dirs, config, reports)| async move {
                    let dir = dirs.opened(number).await;
                    dir.until_failed(keep_checking(&dirs, dir, &config, &reports[number])).await;
                },
            )
        };
        let tasks = dirs.numbers().map(start).collect();
        let measured = Arc::clone(dirs);
        parts.metrics.watch_log_dirs(move || samples(&measured));
        Self { dirs: Arc::clone(dirs), reports, tasks }
    }

    /// Returns a function that sums up the latest reports.
    pub(super) fn reports(&self) -> impl Fn() -> DiskReport + Send + Sync + Clone + use<> {
        let (dirs, reports) = (Arc::clone(&self.dirs), Arc::clone(&self.reports));
        move || {
            let of = |dir: &Arc<LogDir>| reports[dir.number].lock().clone();
            let fullest = dirs.online().max_by_key(|dir| dir.used_percent());
            let mut all = DiskReport { space: fullest.and_then(|dir| of(dir).space), ..of(dirs.primary()) };
            if !dirs.online().all(|dir| dir.usage().is_full) {
                let full = dirs.online().filter(|dir| dir.usage().is_full);
                all.full_dirs = full.filter_map(|dir| Some((dir.path.clone(), of(dir).trouble?))).collect();
                all.trouble = dirs
                    .online()
                    .filter_map(|dir| of(dir).trouble)
                    .find(|it| matches!(it, Trouble::Unknown(_)));
            }
            all
        }
    }
}

fn samples(dirs: &LogDirs) -> Vec<LogDirSample> {
    let online = dirs.online().map(|dir| LogDirSample {
        path: dir.path.clone(),
        space: dir.usage().space,
        log: Some(dir.wal.stats()),
    });
    online
        .chain(dirs.offline().into_iter().map(|dir| LogDirSample { path: dir.path, space: None, log: None }))
        .collect()
}

async fn keep_checking(
    dirs: &Arc<LogDirs>,
    dir: &Arc<LogDir>,
    config: &LiveConfig,
    latest: &Mutex<DiskReport>,
) {
    let publish = |now: DiskReport| {
        dir.usage.lock().is_full = matches!(
            now.trouble,
            Some(Trouble::Full { .. } | Trouble::TooManyOpenFiles | Trouble::OutOfInodes)
        );
        let before = std::mem::replace(&mut *latest.lock(), now.clone());
        log_change(&dir.path.to_string_lossy(), &before, &now);
    };
    loop {
        // A second check would only block another thread.
        let mut checking = std::pin::pin!(check(dirs, dir, config));
        publish(match tokio::time::timeout(RESPONSE_TIMEOUT, &mut checking).await {
            Ok(now) => now,
            Err(_) => {
                publish(report(Err(format!("no response in {} s", RESPONSE_TIMEOUT.as_secs())), None, 0));
                checking.await
            }
        });
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Drop for DiskWatch {
    fn drop(&mut self) {
        self.tasks.iter().for_each(Task::abort);
    }
}

async fn check(dirs: &Arc<LogDirs>, dir: &Arc<LogDir>, config: &LiveConfig) -> DiskReport {
    let (dirs, queried, now, mut diverged_file) = (Arc::clone(dirs), Arc::clone(dir), config.get(), None);
    let response = dir.env.spawn_blocking(move || (dirs.measure(&queried, &now), queried.root.list()));
    let space = match response.await {
        Ok((space, files)) => {
            diverged_file = files.into_iter().flatten().filter(|name| name.starts_with("given-up-")).min();
            space.map_err(|error| error.to_string())
        }
        Err(error) => Err(error.to_string()),
    };
    let config = config.get();
    let mut found = report(space, refusal(&dir.wal, &config), config.wal_segment_bytes);
    if found.space.is_some() && dir.wal.is_out_of_inodes() {
        found.trouble = Some(Trouble::OutOfInodes);
    }
    DiskReport { diverged_file, ..found }
}

fn refusal(wal: &Wal, config: &BrokerConfig) -> Option<OutOfSpace> {
    wal.check_space(config.max_entry_bytes(), SpaceClass::Normal).err()
}

fn report(space: Result<DiskSpace, String>, refused: Option<OutOfSpace>, segment_bytes: u64) -> DiskReport {
    let trouble = match (&space, refused) {
        (Err(reason), _) => Some(Trouble::Unknown(reason.clone())),
        (Ok(_), Some(OutOfSpace { out_of_files: true, .. })) => Some(Trouble::TooManyOpenFiles),
        (Ok(space), Some(OutOfSpace { reserve, .. })) => {
            Some(Trouble::Full { space: *space, reserve_bytes: reserve, segment_bytes })
        }
        (Ok(_), None) => None,
    };
    DiskReport { space: space.ok(), trouble, ..DiskReport::default() }
}

/// Logs only when the kind of trouble changes: while the disk is full, the numbers change all the time.
fn log_change(path: &str, before: &DiskReport, now: &DiskReport) {
    let kind = |report: &DiskReport| report.trouble.as_ref().map(std::mem::discriminant);
    if kind(before) == kind(now) {
        return;
    }
    match (&now.trouble, now.space) {
        (Some(trouble), Some(DiskSpace { free_bytes, total_bytes })) => {
            warn!(path, free_bytes, total_bytes, "{trouble}");
        }
        (Some(trouble), None) => warn!(path, "{trouble}"),
        (None, space) => {
            let DiskSpace { free_bytes, total_bytes } = space.unwrap_or_default();
            info!(path, free_bytes, total_bytes, "the disk has space again: accepting records");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: DiskSpace = DiskSpace { total_bytes: 700 << 20, free_bytes: 300 << 20 };
    const REFUSED: OutOfSpace =
        OutOfSpace { requested: 1 << 20, available: 0, reserve: 256 << 20, out_of_files: false };

    #[test]
    fn a_full_disk_is_reported_with_its_numbers_and_settings() {
        let full = report(Ok(SPACE), Some(REFUSED), 128 << 20).trouble.unwrap().to_string();
        for part in ["disk is full", "300 of 700 MiB", "256 MiB", "helix.disk.reserve.bytes", "128 MiB"] {
            assert!(full.contains(part), "{full}");
        }
        assert_eq!(report(Ok(SPACE), None, 0), DiskReport { space: Some(SPACE), ..DiskReport::default() });
    }

    #[test]
    fn a_disk_with_room_for_a_message_but_not_for_an_entry_is_full() {
        let disk = helix_wal::disk::FaultyDisk::new(0);
        disk.set_capacity_bytes(8 << 20);
        let options =
            helix_wal::WalOptions { segment_bytes: 1 << 20, reserve_bytes: 0, ..Default::default() };
        let (wal, _) = Wal::open(Arc::new(disk), options).unwrap();
        for (batch_max_bytes, is_full) in [(1 << 20, false), (8 << 20, true)] {
            let mut config = helix_platform::config::resolve(Vec::new()).unwrap();
            config.broker.batch_max_bytes = batch_max_bytes;
            assert_eq!(refusal(&wal, &config.broker).is_some(), is_full);
        }
    }

    #[test]
    fn other_trouble_is_not_reported_as_a_full_disk() {
        let of_files = OutOfSpace { out_of_files: true, ..REFUSED };
        assert_eq!(report(Ok(SPACE), Some(of_files), 0).trouble, Some(Trouble::TooManyOpenFiles));
        let silent = report(Err("Stale file handle".to_owned()), Some(REFUSED), 0);
        assert_eq!(silent.space, None);
        assert!(silent.trouble.unwrap().to_string().contains("doesn't report its free space: Stale"));
    }
}
