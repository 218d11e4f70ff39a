//! The rows with compacted topics.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use super::clusters::Clusters;
use super::disk_writes::DiskWrites;
use super::error::CompareError;
use super::figures::{
    BUDGET_MB, DISK_PER_BYTE, Figures, IDLE_DISK_MB, KEPT_P99_MS, LIVE_MB, MOVED_PER_BYTE, P99_MS, PEAK_MB,
    READ_MB, SECONDS, USED_DISK_MB,
};
use super::page_cache::drop_page_cache;
use super::rows_retention::disk_bytes;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::Cluster;
use crate::metrics::Samples;
use crate::process::usage;
use crate::table::Table;

/// 41 MB/s.
const UPDATES_PER_S: u64 = 40_000;
const VALUE_BYTES: usize = 1024;
const UPDATES_PER_KEY: u64 = 10;
const SMALL_VALUE_BYTES: usize = 100;
/// The default of both systems for `log.cleaner.backoff.ms`.
const BACKOFF: Duration = Duration::from_secs(15);
/// Both systems spare up to this many of the newest bytes, 1 GiB by default.
const SEGMENT: (&str, &str) = ("segment.bytes", "134217728");
/// The least that a topic may spare.
const SMALL_SEGMENT: (&str, &str) = ("segment.bytes", "1048576");
/// The default on a machine with 8 GiB. A table of 100 million keys would need five times as much.
const BUDGET_BYTES: u64 = 512 << 20;
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

fn table_of(topic: TopicSpec, keys: u64, value_bytes: usize) -> Table {
    Table { topic, keys, new_key_every: u64::MAX, value_bytes, has_tombstones: false, compression: "none" }
}

/// The default, except in very short runs.
fn backoff(clusters: &Clusters) -> Duration {
    if clusters.scale().measured > Duration::from_secs(1) { BACKOFF } else { BACKOFF / 30 }
}

fn start_helix(
    clusters: &Clusters,
    name: &str,
    nodes: u32,
    more: &[(&str, String)],
) -> Result<Cluster, CompareError> {
    let backoff = [("log.cleaner.backoff.ms", backoff(clusters).as_millis().to_string())];
    clusters.separate_helix_with(name, nodes, &[&backoff, more].concat())
}

pub(super) fn table(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let helix = (system == System::Helix).then(|| start_helix(clusters, "table", 3, &[])).transpose()?;
    let info =
        helix.as_ref().map_or_else(|| clusters.three_nodes(system), |helix| Ok(ClusterInfo::of(helix)))?;
    let keys = clusters.scale().stored_bytes / VALUE_BYTES as u64 / UPDATES_PER_KEY;
    let p99_ms = |table: &Table, updates| {
        table.create(&info.bootstrap)?;
        let latency_us = table.write(&info.bootstrap, 0..updates, Some(UPDATES_PER_S))?;
        Ok::<_, CompareError>(latency_us.value_at_quantile(0.99) as f64 / 1000.0)
    };
    let client = ClusterClient::new(&info.bootstrap)?;
    let kept = table_of(clusters.topic(1, &[SEGMENT]), keys, VALUE_BYTES);
    let figures = Figures::default().with(KEPT_P99_MS, p99_ms(&kept, 2 * keys)?);
    client.delete_topic(&kept.topic.name)?;
    let topic = clusters.topic(1, &[SEGMENT, COMPACT, ("min.cleanable.dirty.ratio", "0.1")]);
    let table = table_of(topic, keys, VALUE_BYTES);
    let disk = DiskWrites::begin(&info.pids);
    let figures = figures.with(P99_MS, p99_ms(&table, UPDATES_PER_KEY * keys)?);
    let directory =
        helix.as_ref().map_or_else(|| clusters.directory().join("kafka"), |it| it.directory().to_owned());
    let idle_bytes = await_idle(&directory, backoff(clusters))? / 3;
    let disk = disk.per_byte((UPDATES_PER_KEY * keys * VALUE_BYTES as u64) as f64);
    let used_bytes = helix.as_ref().map(|helix| used_bytes(&helix.data_directory(1).join("wal"))).transpose();
    drop_page_cache(&directory, File::sync_data)?;
    let restored = table.restore(&info.bootstrap, || 0)?;
    client.delete_topic(&table.topic.name)?;
    let mb = |bytes| bytes as f64 / 1e6;
    Ok(figures
        .with(SECONDS, restored.took.as_secs_f64())
        .with(READ_MB, mb(restored.records * VALUE_BYTES as u64))
        .with(LIVE_MB, mb(keys * VALUE_BYTES as u64))
        .with_known(DISK_PER_BYTE, disk)
        .with(IDLE_DISK_MB, mb(idle_bytes))
        .with_known(USED_DISK_MB, used_bytes.map_err(CompareError::io("listing segments"))?.map(mb)))
}

pub(super) fn many_keys(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let cluster = start_helix(clusters, "many-keys", 1, &[("helix.memory.bytes", BUDGET_BYTES.to_string())])?;
    let (bootstrap, pid) = (cluster.bootstrap(), cluster.pids()[0]);
    let keys = clusters.scale().stored_bytes / SMALL_VALUE_BYTES as u64;
    let topic = TopicSpec { replication_factor: Some(1), ..clusters.topic(1, &[SMALL_SEGMENT, COMPACT]) };
    let table = table_of(topic, keys, SMALL_VALUE_BYTES);
    table.create(&bootstrap)?;
    let disk = DiskWrites::begin(&[pid]);
    table.write(&bootstrap, 0..2 * keys, None)?;
    let idle_bytes = await_idle(cluster.directory(), backoff(clusters))?;
    let disk = disk.per_byte((2 * keys * SMALL_VALUE_BYTES as u64) as f64);
    let moved_bytes = moved_bytes(pid).map_err(CompareError::io("reading the counters of a process"))?;
    let (samples, peak_bytes) = (Samples::fetch(&cluster.http_address(1))?, usage(pid)?.peak_bytes);
    let value = |name| samples.value(name).ok_or_else(|| CompareError::Invalid(format!("{name} is missing")));
    let restored = table.restore(&bootstrap, || 0)?;
    // What is still dirty has not been paid for.
    let stored_bytes = value("helix_wal_written_bytes_total")?;
    let dirty_records = value("helix_compaction_dirty_ratio")? * restored.records as f64;
    let compacted_bytes = stored_bytes * (1.0 - dirty_records / restored.end as f64);
    Ok(Figures::default()
        .with(MOVED_PER_BYTE, (moved_bytes as f64 - stored_bytes) / compacted_bytes)
        .with(PEAK_MB, peak_bytes as f64 / 1e6)
        .with(BUDGET_MB, BUDGET_BYTES as f64 / 1e6)
        .with_known(DISK_PER_BYTE, disk)
        .with(IDLE_DISK_MB, idle_bytes as f64 / 1e6)
        .with(SECONDS, restored.took.as_secs_f64()))
}

/// Waits until the files in a directory have kept their size for longer than the checks of leader and replicas take.
/// Returns that size.
fn await_idle(directory: &Path, backoff: Duration) -> Result<u64, CompareError> {
    /// Messages in the nodes' logs make no difference.
    const UNIT_BYTES: u64 = 4 << 20;
    let (mut known, mut since) = (0, Instant::now());
    while since.elapsed() < 3 * backoff {
        std::thread::sleep(backoff / 10);
        let bytes = disk_bytes(directory).map_err(CompareError::io("measuring disk usage"))?;
        if bytes.abs_diff(known) > UNIT_BYTES {
            (known, since) = (bytes, Instant::now());
        }
    }
    Ok(known)
}

/// The disk space of the segments that are in use. Prepared ones begin with zeros, and retired ones have other names.
fn used_bytes(wal: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(wal)? {
        let (path, mut first) = (entry?.path(), [0]);
        if path.extension().is_some_and(|extension| extension == "wal") {
            File::open(&path)?.read_exact(&mut first)?;
            bytes += if first == [0] { 0 } else { disk_bytes(&path)? };
        }
    }
    Ok(bytes)
}

/// The bytes that a process has read from files and written to them, with or without the page cache.
fn moved_bytes(pid: u32) -> io::Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let counts =
        text.lines().filter_map(|line| line.strip_prefix("rchar: ").or(line.strip_prefix("wchar: ")));
    counts.map(|count| count.parse::<u64>().map_err(io::Error::other)).sum()
}
