//! The rows with topics that keep only their newest records.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::clusters::{Clusters, PARTITIONS};
use super::error::CompareError;
use super::figures::{
    CPU_PER_GB, DISK_BOUND_MB, DISK_PER_BYTE, ELECTIONS, Figures, KEPT_P99_MS, KEPT_P999_MS, LONGEST_MS,
    MB_PER_S, PEAK_DISK_MB, PEAK_MB,
};
use super::rows_load::{flood_with, with_latency};
use super::system::{ClusterInfo, System};
use crate::client::TopicSpec;
use crate::cluster::Cluster;
use crate::flood::{self, FloodReport, Stream};

const NODES: u32 = 3;
/// Few partitions, so that the topic keeps far less than is written.
const RETENTION_PARTITIONS: u32 = 2;
/// 82 MB/s.
const LOAD: Stream =
    Stream { connections: 4, in_flight: 16, partitions: 1, messages: 100, bytes: 1024, rate: 800 };
const PROBE: Stream =
    Stream { connections: 4, in_flight: 64, partitions: 1, messages: 1, bytes: 1024, rate: 5_000 };
/// The load without retention runs for this fraction of the time, because it would fill the disk.
const KEPT_PARTS: u32 = 4;
const CHECK_INTERVAL_S: u64 = 1;
const SUSTAINED_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Written before the measurement.
const FIRST_BYTES: u64 = 1_000_000;
const SUSTAINED_RETENTION_BYTES: &str = "50000000";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Segments that a node has in addition to those with retained data: the one being written, three prepared
/// ones, four retired ones that wait to be reused, one at each end of the retained data, and four with
/// copies.
const SPARE_SEGMENTS: u64 = 14;
/// A quarter of the log may be dead data, because the other topic shares its segments and keeps everything.
const DEAD_DATA_FACTOR: f64 = 4.0 / 3.0;
/// One interval for the retention check, one for the reclaimer to find files without live data, one for it to
/// act, and one for the freed files that are used again.
const INTERVALS: u64 = 4;
/// Stored bytes per byte of message contents, with batch headers and padding; a generous estimate.
const OVERHEAD_FACTOR: f64 = 1.1;

/// The measurements of one load.
struct Outcome {
    load: FloodReport,
    probe: FloodReport,
    peak_disk_bytes: u64,
    disk_per_byte: Option<f64>,
}

pub(super) fn retention(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let scale = clusters.scale();
    let seconds = scale.retention_written_bytes / (LOAD.request_bytes() * u64::from(LOAD.rate));
    let time = Duration::from_secs(seconds.max(1));
    let kept = measure(clusters, "kept", (time / KEPT_PARTS).max(Duration::from_secs(1)), "-1")?;
    let removed = measure(clusters, "retention", time, &scale.retention_bytes.to_string())?;
    let figures = Figures::default()
        .with(MB_PER_S, removed.load.mb_per_s)
        .with("MB/s, nothing removed", kept.load.mb_per_s)
        .with(KEPT_P99_MS, kept.probe.streams[0].latency.p99_ms)
        .with(KEPT_P999_MS, kept.probe.streams[0].latency.p999_ms)
        .with_known(DISK_PER_BYTE, removed.disk_per_byte)
        .with(PEAK_DISK_MB, removed.peak_disk_bytes as f64 / 1e6)
        .with(DISK_BOUND_MB, disk_bound_bytes(scale.retention_bytes, &removed) / 1e6);
    Ok(with_latency(figures, &removed.probe.streams[0].latency))
}

/// Runs both streams on a new cluster.
fn measure(
    clusters: &mut Clusters,
    name: &str,
    time: Duration,
    retention_bytes: &str,
) -> Result<Outcome, CompareError> {
    let interval_ms = (CHECK_INTERVAL_S * 1000).to_string();
    let settings = [
        ("log.retention.check.interval.ms", interval_ms.clone()),
        ("helix.wal.reclaim.interval.ms", interval_ms),
        ("helix.wal.segment.bytes", segment_bytes(clusters.scale().retention_bytes).to_string()),
    ];
    let cluster = clusters.separate_helix_with(name, NODES, &settings)?;
    let info = ClusterInfo::of(&cluster);
    let keeping = clusters.topic(RETENTION_PARTITIONS, &[("retention.bytes", retention_bytes)]);
    let probed = clusters.topic(PARTITIONS, &[]);
    let done = AtomicBool::new(false);
    let (load, probe, peak) = std::thread::scope(|scope| {
        let peak = scope.spawn(|| peak_disk_bytes(&cluster, &done));
        let of = |topic: TopicSpec, stream: Stream| {
            let (clusters, info) = (&*clusters, &info);
            scope.spawn(move || flood_with(clusters, info, topic, &[stream], time))
        };
        let (load, probe) = (of(keeping, LOAD), of(probed, PROBE));
        let (load, probe) = (load.join(), probe.join());
        done.store(true, Ordering::Relaxed);
        (load, probe, peak.join())
    });
    let ended = "the threads do not panic";
    let ((load, of_load), (probe, of_probe)) = (load.expect(ended)?, probe.expect(ended)?);
    let peak_disk_bytes = peak.expect(ended).map_err(CompareError::io("measuring disk usage"))?;
    // Each stream has divided the writes of both by its own payload.
    let disk_per_byte = of_load.zip(of_probe).map(|(one, other)| (one.recip() + other.recip()).recip());
    Ok(Outcome { load, probe, peak_disk_bytes, disk_per_byte })
}

/// Writes as fast as possible to a topic that keeps little. Everything that this costs shows in the latency.
pub(super) fn sustained(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let interval_ms = SUSTAINED_CHECK_INTERVAL.as_millis().to_string();
    let settings = [
        ("log.retention.check.interval.ms", interval_ms.clone()),
        ("helix.wal.reclaim.interval.ms", interval_ms),
    ];
    let cluster = clusters.separate_helix_with("sustained", NODES, &settings)?;
    let info = ClusterInfo::of(&cluster);
    let topic = clusters.topic(PARTITIONS, &[("retention.bytes", SUSTAINED_RETENTION_BYTES)]);
    // Creates the topic, so that the first elections of its partitions don't count.
    flood::fill(&info.bootstrap, &topic, FIRST_BYTES, clusters.progress)?;
    let elections = || Ok::<_, CompareError>(cluster.metrics()?.value("helix_elections_started_total"));
    let before = elections()?;
    let (report, disk) =
        flood_with(clusters, &info, topic, &[Stream::default()], clusters.scale().sustained)?;
    let started = before.zip(elections()?).map(|(before, after)| after - before);
    let latency = &report.streams[0].latency;
    let figures = Figures::default()
        .with(MB_PER_S, report.mb_per_s)
        .with_known(CPU_PER_GB, report.broker_cpu_s_per_gb)
        .with_known(DISK_PER_BYTE, disk)
        .with(LONGEST_MS, latency.max_ms)
        .with_known(PEAK_MB, report.broker_peak_mb_of_one)
        .with_known(ELECTIONS, started);
    Ok(with_latency(figures, latency))
}

fn segment_bytes(retention_bytes: u64) -> u64 {
    (retention_bytes / 8).clamp(1 << 20, 128 << 20)
}

/// The expected maximum: retained and dead data, data written between two checks, and the additional files of
/// a log.
fn disk_bound_bytes(retention_bytes: u64, outcome: &Outcome) -> f64 {
    let kept = (retention_bytes * u64::from(RETENTION_PARTITIONS)) as f64;
    let probed = outcome.probe.mb_per_s * 1e6 * (outcome.probe.seconds + 3.0);
    let rate = (outcome.load.mb_per_s + outcome.probe.mb_per_s) * 1e6;
    let between_looks = rate * (INTERVALS * CHECK_INTERVAL_S) as f64;
    let spare = (SPARE_SEGMENTS * segment_bytes(retention_bytes)) as f64;
    ((kept + probed) * DEAD_DATA_FACTOR + between_looks) * OVERHEAD_FACTOR + spare
}

/// The largest disk usage of any node until `over` is set.
fn peak_disk_bytes(cluster: &Cluster, done: &AtomicBool) -> io::Result<u64> {
    let directories: Vec<PathBuf> =
        cluster.ids().into_iter().map(|id| cluster.data_directory(id).to_owned()).collect();
    let mut peak = 0;
    while !done.load(Ordering::Relaxed) {
        for directory in &directories {
            peak = peak.max(disk_bytes(directory)?);
        }
        std::thread::sleep(SAMPLE_INTERVAL);
    }
    Ok(peak)
}

/// The disk space of a file or directory tree. Files that disappear meanwhile count as empty.
pub(super) fn disk_bytes(path: &Path) -> io::Result<u64> {
    const BLOCK_BYTES: u64 = 512;
    let gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if gone(&error) => return Ok(0),
        other => other?,
    };
    let mut bytes = metadata.blocks() * BLOCK_BYTES;
    if metadata.is_dir() {
        match fs::read_dir(path) {
            Err(error) if gone(&error) => {}
            entries => {
                for entry in entries? {
                    bytes += disk_bytes(&entry?.path())?;
                }
            }
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_usage_includes_all_files_in_all_directories() {
        let directory = tempfile::tempdir().unwrap();
        let within = directory.path().join("within");
        fs::create_dir(&within).unwrap();
        let before = disk_bytes(directory.path()).unwrap();
        fs::write(directory.path().join("a"), vec![1; 100_000]).unwrap();
        fs::write(within.join("b"), vec![1; 200_000]).unwrap();
        rustix::fs::sync();
        let grown = disk_bytes(directory.path()).unwrap() - before;
        assert!((300_000..600_000).contains(&grown), "{grown}");
        assert_eq!(disk_bytes(&directory.path().join("gone")).unwrap(), 0);
    }
}
