//! Rows in which a consumer reads what was written earlier, and what the disk does for it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::clusters::{Clusters, PARTITIONS};
use super::disk_writes::{DiskWrites, payload_in};
use super::end_to_end;
use super::error::CompareError;
use super::figures::{CPU_PER_GB, DISK_MB, DISK_PER_BYTE, DISK_REQUESTS, Figures, READ_MB, SECONDS};
use super::page_cache::{drop_page_cache, load_page_cache};
use super::rows_consumers::QUIET;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;
use crate::flood::{self, Stream};
use crate::process::usage_of_all;
use crate::progress::Progress;
use crate::reader::{self, ReadCounters};

const SECTOR_BYTES: u64 = 512;
const MANY_PARTITIONS: u32 = 100;

/// 60 MB/s in large batches.
const BUSY: Stream =
    Stream { connections: 3, in_flight: 16, partitions: 1, messages: 250, bytes: 1024, rate: 234 };
/// 500 small messages a second, each in a request of its own.
const NEEDLES: Stream = Stream { connections: 1, in_flight: 64, messages: 1, bytes: 200, rate: 500, ..BUSY };
/// 30 MB/s: each partition gets a batch of 3 kB every 10 ms.
const SMALL_BATCHES: Stream =
    Stream { partitions: MANY_PARTITIONS, messages: 6, bytes: 500, rate: 300, ..BUSY };

/// 40 MB/s in batches that are as large as the Java client's by default.
const JAVA_BATCHES: Stream = Stream { partitions: 3, messages: 16, bytes: 1000, rate: 833, ..BUSY };
const HISTORY_PARTITIONS: u32 = 1000;
/// From the end of a load to the read.
const REST: Duration = Duration::from_secs(10);

pub(super) fn behind(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    catch_up(clusters, system, rest_and_drop_cache)
}

pub(super) fn behind_warm(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    catch_up(clusters, system, |clusters| {
        rest(clusters);
        load_page_cache(&clusters.directory_of(system))
    })
}

/// The systems keep different parts of a backlog in the page cache, so `prepare_cache` makes them equal.
fn catch_up(
    clusters: &mut Clusters,
    system: System,
    prepare_cache: impl FnOnce(&Clusters) -> Result<(), CompareError>,
) -> Result<Figures, CompareError> {
    let (info, topic) = (clusters.three_nodes(system)?, clusters.topic(PARTITIONS, &[]));
    ClusterClient::new(&info.bootstrap)?.ensure_topic(&topic, DEADLINE)?;
    end_to_end::measure(&info, &topic, QUIET, [Duration::ZERO, Duration::from_secs(1)])?;
    let earlier = payload_in(&info.bootstrap, &topic.name, BUSY.bytes)?;
    let disk = DiskWrites::begin(&info.pids);
    write(&info, &topic, BUSY, 2 * clusters.scale().measured, clusters.progress)?;
    prepare_cache(clusters)?;
    let disk = disk.per_byte(payload_in(&info.bootstrap, &topic.name, BUSY.bytes)? - earlier);
    Ok(read_back(&info, &topic, None, &clusters.directory())?.with_known(DISK_PER_BYTE, disk))
}

pub(super) fn all_of(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    small_batches(clusters, system, None)
}

pub(super) fn one_of(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    small_batches(clusters, system, Some(7))
}

pub(super) fn history(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let (info, scale) = (clusters.three_nodes(system)?, clusters.scale());
    let topic = clusters.topic(HISTORY_PARTITIONS.min(scale.partitions), &[]);
    let requests = scale.stored_bytes.div_ceil(JAVA_BATCHES.request_bytes());
    let disk = DiskWrites::begin(&info.pids);
    flood::send(&info.bootstrap, &topic, JAVA_BATCHES, requests, clusters.progress)?;
    // The disk's counters include sorting, which begins on a gigabyte of each node at the end of the load.
    std::thread::sleep(3 * scale.measured);
    rest_and_drop_cache(clusters)?;
    let disk = disk.per_byte(payload_in(&info.bootstrap, &topic.name, JAVA_BATCHES.bytes)?);
    Ok(read_back(&info, &topic, Some(0), &clusters.directory())?.with_known(DISK_PER_BYTE, disk))
}

fn small_batches(
    clusters: &mut Clusters,
    system: System,
    only: Option<i32>,
) -> Result<Figures, CompareError> {
    let (info, topic) = (clusters.three_nodes(system)?, clusters.topic(MANY_PARTITIONS, &[]));
    let disk = DiskWrites::begin(&info.pids);
    write(&info, &topic, SMALL_BATCHES, clusters.scale().measured * 3 / 2, clusters.progress)?;
    rest_and_drop_cache(clusters)?;
    let disk = disk.per_byte(payload_in(&info.bootstrap, &topic.name, SMALL_BATCHES.bytes)?);
    Ok(read_back(&info, &topic, only, &clusters.directory())?.with_known(DISK_PER_BYTE, disk))
}

pub(super) fn needle(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let (quiet, busy) = (clusters.topic(1, &[]), clusters.topic(PARTITIONS, &[]));
    let (time, progress) = (2 * clusters.scale().measured, clusters.progress);
    let disk = DiskWrites::begin(&info.pids);
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| write(&info, &busy, BUSY, time, progress));
        write(&info, &quiet, NEEDLES, time, progress)?;
        beside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    rest_and_drop_cache(clusters)?;
    let needles = payload_in(&info.bootstrap, &quiet.name, NEEDLES.bytes)?;
    let disk = disk.per_byte(needles + payload_in(&info.bootstrap, &busy.name, BUSY.bytes)?);
    let figures = read_back(&info, &quiet, None, &clusters.directory())?;
    ClusterClient::new(&info.bootstrap)?.delete_topic(&busy.name)?;
    Ok(figures.with_known(DISK_PER_BYTE, disk))
}

fn rest(clusters: &Clusters) {
    std::thread::sleep(REST.min(clusters.scale().measured));
}

fn rest_and_drop_cache(clusters: &Clusters) -> Result<(), CompareError> {
    rest(clusters);
    drop_page_cache(&clusters.directory(), File::sync_data)
}

/// Both systems get the same amount, also if one takes longer than `duration`.
fn write(
    info: &ClusterInfo,
    topic: &TopicSpec,
    stream: Stream,
    duration: Duration,
    progress: Progress,
) -> Result<(), CompareError> {
    let requests = (duration.as_secs_f64() * f64::from(stream.rate)) as u64;
    Ok(flood::send(&info.bootstrap, topic, stream, requests, progress)?)
}

/// Reads a topic or one of its partitions with one consumer, and deletes the topic.
fn read_back(
    info: &ClusterInfo,
    topic: &TopicSpec,
    only: Option<i32>,
    directory: &Path,
) -> Result<Figures, CompareError> {
    let client = ClusterClient::new(&info.bootstrap)?;
    let mut ranges = reader::whole_topic(&client, &topic.name)?;
    ranges.retain(|range| only.is_none_or(|only| range.partition == only));
    let (disk, cpu, started) = (disk_reads(directory), usage_of_all(&info.pids)?.cpu, Instant::now());
    let counters = ReadCounters::default();
    reader::read(&info.bootstrap, &topic.name, &ranges, &counters, |_, _, _| {})?;
    let (seconds, cpu) = (started.elapsed().as_secs_f64(), usage_of_all(&info.pids)?.cpu - cpu);
    let disk = disk
        .zip(disk_reads(directory))
        .map(|(before, after)| [0, 1].map(|at| (after[at] - before[at]) as f64));
    client.delete_topic(&topic.name)?;
    let (stored, read) =
        (ranges.iter().map(|range| range.end - range.start).sum::<u64>(), counters.records.into_inner());
    if stored == 0 || read != stored {
        return Err(CompareError::Invalid(format!("{stored} messages were stored, {read} read")));
    }
    let bytes = counters.bytes.into_inner() as f64;
    Ok(Figures::default()
        .with(SECONDS, seconds)
        .with(READ_MB, bytes / 1e6)
        .with(CPU_PER_GB, cpu.as_secs_f64() / (bytes / 1e9))
        .with_known(DISK_REQUESTS, disk.map(|[requests, _]| requests))
        .with_known(DISK_MB, disk.map(|[_, bytes]| bytes / 1e6)))
}

/// The requests and bytes that the disk of a directory has read so far; `None` if it is no block device.
fn disk_reads(directory: &Path) -> Option<[u64; 2]> {
    let device = fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let text = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    let field = |at| text.split_whitespace().nth(at)?.parse::<u64>().ok();
    Some([field(0)?, field(2)? * SECTOR_BYTES])
}
