//! Waits until the clusters have removed the files of deleted topics. Otherwise one system would keep the disk
//! busy while the other one is measured.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::wait::{self, TimedOut};

/// Both systems begin to remove files within this time.
const DELAY_MS: u64 = 1000;
/// They have finished if the free space has not grown for this long.
const QUIET: Duration = Duration::from_millis(2 * DELAY_MS);
/// Smaller changes come from other programs.
const MIN_GROWTH_BYTES: u64 = 32 << 20;
const DEADLINE: Duration = Duration::from_secs(600);

pub(super) fn helix_setting() -> (&'static str, String) {
    ("helix.wal.reclaim.interval.ms", DELAY_MS.to_string())
}

pub(super) fn kafka_setting() -> (&'static str, String) {
    ("log.segment.delete.delay.ms", DELAY_MS.to_string())
}

pub(super) fn wait_for_end(directory: &Path) -> Result<(), TimedOut> {
    let (mut known_bytes, mut grown_at) = (0, Instant::now());
    wait::until("the files of deleted topics to be removed", DEADLINE, || {
        let disk = rustix::fs::statvfs(directory).map_err(|error| error.to_string())?;
        let free_bytes = disk.f_bavail * disk.f_frsize;
        if free_bytes >= known_bytes + MIN_GROWTH_BYTES {
            (known_bytes, grown_at) = (free_bytes, Instant::now());
        }
        if grown_at.elapsed() < QUIET { Err("the free space still grows".into()) } else { Ok(()) }
    })
}
