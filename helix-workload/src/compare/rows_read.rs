//! Rows that measure reads, and their effect on writes.

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::clusters::{Clusters, PARTITIONS};
use super::disk_writes::{DiskWrites, payload_in};
use super::error::CompareError;
use super::figures::{
    ALONE_P99_MS, COLD_CPU_PER_GB, COLD_MB_PER_S, CPU_PER_GB, DISK_PER_BYTE, Figures, HOT_CPU_PER_GB,
    HOT_MB_PER_S, MB_PER_S,
};
use super::page_cache::drop_page_cache;
use super::rows_load::{SMALL_MESSAGES, flood_with, with_latency};
use super::scale::Scale;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::flood::{self, FloodReport, Stream};
use crate::process::usage_of_all;
use crate::reader::{self, Range, ReadCounters};
use crate::wire;

const READERS: usize = 2;
const CONSUMERS: usize = 50;
/// Each of many consumers reads this fraction of what a single one does.
const CONSUMED_PARTS: u64 = 30;
/// The number per broker.
const SLOW_CONSUMERS: usize = 5;
/// Requests that each slow consumer sends without reading the responses.
const UNREAD_RESPONSES: i32 = 20;

pub(super) fn fetch(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let topic = clusters.topic(PARTITIONS, &[]);
    let stored = clusters.scale().fetch_bytes;
    let client = ClusterClient::new(&info.bootstrap)?;
    let disk = DiskWrites::begin(&info.pids);
    flood::fill(&info.bootstrap, &topic, stored, clusters.progress)?;
    let (hot_mb_per_s, hot_cpu) = read_all(&client, &info, &topic.name, stored)?;
    // Not earlier: pages can only be removed from the cache once they are on disk.
    drop_page_cache(&clusters.directory(), File::sync_data)?;
    let (cold_mb_per_s, cold_cpu) = read_all(&client, &info, &topic.name, stored)?;
    let disk = disk.per_byte(payload_in(&info.bootstrap, &topic.name, Stream::default().bytes)?);
    client.delete_topic(&topic.name)?;
    Ok(Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(HOT_CPU_PER_GB, hot_cpu)
        .with(HOT_MB_PER_S, hot_mb_per_s)
        .with(COLD_CPU_PER_GB, cold_cpu)
        .with(COLD_MB_PER_S, cold_mb_per_s))
}

/// A topic with records.
struct FilledTopic {
    client: ClusterClient,
    topic: TopicSpec,
    ranges: Vec<Range>,
}

fn fill_topic(clusters: &mut Clusters, info: &ClusterInfo, bytes: u64) -> Result<FilledTopic, CompareError> {
    let topic = clusters.topic(PARTITIONS, &[]);
    let client = ClusterClient::new(&info.bootstrap)?;
    flood::fill(&info.bootstrap, &topic, bytes, clusters.progress)?;
    let ranges = reader::whole_topic(&client, &topic.name)?;
    Ok(FilledTopic { client, topic, ranges })
}

/// Measures the latency of writes alone, and during repeated reads.
pub(super) fn catching_up(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let stored = clusters.scale().fetch_bytes;
    let FilledTopic { client, topic, ranges } = fill_topic(clusters, &info, stored)?;
    let directory = clusters.directory();
    drop_page_cache(&directory, File::sync_data)?;
    let alone = measure_small_messages(clusters, &info)?;
    let counters = ReadCounters::default();
    let (during, seconds) = during(clusters, &info, || {
        drop_page_cache(&directory, |_| Ok(()))?;
        reader::read_in_parallel(&info.bootstrap, &topic.name, &ranges, READERS, &counters, || {})?;
        Ok(())
    })?;
    client.delete_topic(&topic.name)?;
    let mb = counters.bytes.into_inner() as f64 / 1e6;
    Ok(both_latencies(&alone, &during).with(COLD_MB_PER_S, mb / seconds))
}

pub(super) fn consumers(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let Scale { fetch_bytes, measured, .. } = clusters.scale();
    let FilledTopic { client, topic, ranges } = fill_topic(clusters, &info, fetch_bytes / CONSUMED_PARTS)?;
    let (counters, started) = (ReadCounters::default(), Instant::now());
    let cpu = usage_of_all(&info.pids)?.cpu;
    let consume = || {
        while started.elapsed() < measured {
            reader::read(&info.bootstrap, &topic.name, &ranges, &counters, |_, _, _| {})?;
        }
        Ok::<_, CompareError>(())
    };
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..CONSUMERS).map(|_| scope.spawn(consume)).collect();
        all.into_iter().try_for_each(|one| match one.join() {
            Ok(outcome) => outcome,
            Err(panic) => std::panic::resume_unwind(panic),
        })
    })?;
    let seconds = started.elapsed().as_secs_f64();
    let cpu = usage_of_all(&info.pids)?.cpu - cpu;
    client.delete_topic(&topic.name)?;
    let gb = counters.bytes.into_inner() as f64 / 1e9;
    Ok(Figures::default().with(MB_PER_S, gb * 1e3 / seconds).with(CPU_PER_GB, cpu.as_secs_f64() / gb))
}

pub(super) fn slow_consumers(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let stored = clusters.scale().fetch_bytes / CONSUMED_PARTS;
    let FilledTopic { client, topic, ranges } = fill_topic(clusters, &info, stored)?;
    let alone = measure_small_messages(clusters, &info)?;
    let asking = |source| CompareError::Io {
        operation: "sending fetches without reading the responses".into(),
        source,
    };
    let slow = fetch_without_reading(&info, &topic.name, &ranges).map_err(asking)?;
    let during = measure_small_messages(clusters, &info)?;
    // Other consumers still receive everything.
    let (counters, started) = (ReadCounters::default(), Instant::now());
    reader::read_in_parallel(&info.bootstrap, &topic.name, &ranges, READERS, &counters, || {})?;
    let seconds = started.elapsed().as_secs_f64();
    drop(slow);
    client.delete_topic(&topic.name)?;
    let mb = counters.bytes.into_inner() as f64 / 1e6;
    Ok(both_latencies(&alone, &during).with("MB/s of others", mb / seconds))
}

fn measure_small_messages(clusters: &mut Clusters, info: &ClusterInfo) -> Result<FloodReport, CompareError> {
    let topic = clusters.topic(PARTITIONS, &[]);
    flood_with(clusters, info, topic, &[SMALL_MESSAGES], clusters.scale().measured).map(|(report, _)| report)
}

fn both_latencies(alone: &FloodReport, during: &FloodReport) -> Figures {
    let figures = Figures::default().with(ALONE_P99_MS, alone.streams[0].latency.p99_ms);
    with_latency(figures, &during.streams[0].latency)
}

/// Repeats `work` while a few small messages are written. Also returns the duration of the work in seconds.
fn during(
    clusters: &mut Clusters,
    info: &ClusterInfo,
    work: impl Fn() -> Result<(), CompareError> + Sync,
) -> Result<(FloodReport, f64), CompareError> {
    let written = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let working = scope.spawn(|| -> Result<f64, CompareError> {
            let started = Instant::now();
            while !written.load(Ordering::Relaxed) {
                work()?;
            }
            Ok(started.elapsed().as_secs_f64())
        });
        let report = measure_small_messages(clusters, info);
        written.store(true, Ordering::Relaxed);
        let seconds = working.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((report?, seconds?))
    })
}

/// Opens connections that have sent many fetches and read no response, so that responses pile up while they
/// are open.
fn fetch_without_reading(info: &ClusterInfo, topic: &str, ranges: &[Range]) -> io::Result<Vec<TcpStream>> {
    let partitions: Vec<i32> = ranges.iter().map(|range| range.partition).collect();
    let mut open = Vec::new();
    for broker in info.bootstrap.split(',') {
        for _ in 0..SLOW_CONSUMERS {
            let mut socket = TcpStream::connect(broker)?;
            for number in 0..UNREAD_RESPONSES {
                socket.write_all(&wire::fetch_request(topic, &partitions, number)?)?;
            }
            open.push(socket);
        }
    }
    Ok(open)
}

/// Reads a topic. Returns MB/s, and CPU seconds of the brokers per GB.
fn read_all(
    client: &ClusterClient,
    info: &ClusterInfo,
    topic: &str,
    at_least_bytes: u64,
) -> Result<(f64, f64), CompareError> {
    let ranges = reader::whole_topic(client, topic)?;
    let cpu = usage_of_all(&info.pids)?.cpu;
    let started = Instant::now();
    let counters = ReadCounters::default();
    reader::read_in_parallel(&info.bootstrap, topic, &ranges, READERS, &counters, || {})?;
    let bytes = counters.bytes.into_inner();
    let gb = bytes as f64 / 1e9;
    let seconds = started.elapsed().as_secs_f64();
    let cpu = usage_of_all(&info.pids)?.cpu - cpu;
    if bytes < at_least_bytes {
        return Err(CompareError::Invalid(format!("{at_least_bytes} bytes were stored, {bytes} read")));
    }
    Ok((gb * 1e3 / seconds, cpu.as_secs_f64() / gb))
}
