//! Rows that put load on a cluster of three nodes.

use std::time::Duration;

use super::clusters::{Clusters, PARTITIONS};
use super::disk_writes::{DiskWrites, messages_in};
use super::error::CompareError;
use super::figures::{
    ALONE_P99_MS, CLIENT_CPU_PER_GB, CPU_PER_GB, CPU_PER_MILLION, CPU_PER_REQUEST, DISK_PER_BYTE, ELECTIONS,
    FLOOR, Figures, KEEPING_FLOOR, KEEPING_FLOOR_CPU_PER_GB, MB_PER_S, MESSAGES_PER_S, P50_MS, P99_MS,
    P999_MS, PEAK_MB, REQUESTS_PER_S,
};
use super::probe;
use super::producer_load::profile;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;
use crate::flood::{self, FloodOptions, FloodReport, Stream, TlsTarget};
use crate::floor::{self, Durability, Floor, WrittenData};
use crate::report::{Latency, Report};

/// The small messages whose latency is measured while something else happens.
pub(super) const SMALL_MESSAGES: Stream =
    Stream { connections: 4, in_flight: 64, partitions: 1, messages: 1, bytes: 1024, rate: 200 };
/// Measure the synced floor with this fraction of the bytes: the disk is at least this many times slower than
/// the page cache.
const SYNCED_FLOOR_PARTS: u64 = 12;

pub(super) fn one_producer(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    producers(clusters, system, &info, 1)
}

pub(super) fn six_producers(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    producers(clusters, system, &info, 6)
}

fn producers(
    clusters: &mut Clusters,
    system: System,
    info: &ClusterInfo,
    threads: u32,
) -> Result<Figures, CompareError> {
    let mut profile = profile("throughput", clusters.scale(), clusters.scale().measured);
    profile.producer.threads = threads;
    let (report, disk) = clusters.producer_load(system, profile).run_on(info)?;
    Ok(throughput(&report, disk))
}

pub(super) fn stress(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let profile = profile("stress", clusters.scale(), clusters.scale().stress);
    let (report, disk) = clusters.producer_load(system, profile).run_on(&info)?;
    let elections = report.counters.and_then(|counters| counters.elections);
    Ok(throughput(&report, disk).with_known(ELECTIONS, elections))
}

pub(super) fn fsync(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes_fsync(system)?;
    let profile = profile("throughput", clusters.scale(), clusters.scale().measured);
    let directory = clusters.directory();
    let floor_bytes = clusters.scale().floor_bytes() / SYNCED_FLOOR_PARTS;
    let floor = |system| match system {
        System::Helix => {
            floor::measure(&directory, floor_bytes, Durability::Synced, WrittenData::Overwritten).map(Some)
        }
        System::Kafka => Ok(None),
    };
    let before = floor(system)?;
    let mut measured = clusters.producer_load(system, profile);
    if system == System::Kafka {
        measured.topic.settings = vec![("flush.messages".into(), "1".into())];
    }
    let (report, disk) = measured.run_on(&info)?;
    let both = before.zip(floor(system)?);
    let floor = both.map(|(before, after)| f64::midpoint(before.mb_per_s, after.mb_per_s));
    Ok(throughput(&report, disk).with_known(FLOOR, floor))
}

pub(super) fn own_load(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let measured = clusters.scale().measured;
    let topic = clusters.topic(PARTITIONS, &[]);
    let floors = |clusters: &Clusters| (system == System::Helix).then(|| both_floors(clusters)).transpose();
    let before = floors(clusters)?;
    clusters.settle()?;
    let (report, disk) = flood_with(clusters, &info, topic, &[Stream::default()], measured)?;
    clusters.settle()?;
    let both = before.zip(floors(clusters)?);
    let mean = |of: fn(&BothFloors) -> f64| {
        both.as_ref().map(|(before, after)| f64::midpoint(of(before), of(after)))
    };
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(MB_PER_S, report.mb_per_s)
        .with(CLIENT_CPU_PER_GB, report.client_cpu_s_per_gb)
        .with_known(CPU_PER_GB, report.broker_cpu_s_per_gb)
        .with_known(FLOOR, mean(|floors| floors.overwriting.mb_per_s))
        .with_known(KEEPING_FLOOR, mean(|floors| floors.keeping.mb_per_s))
        .with_known(KEEPING_FLOOR_CPU_PER_GB, mean(|floors| floors.keeping.cpu_s_per_gb));
    Ok(with_latency(figures, &report.streams[0].latency))
}

struct BothFloors {
    overwriting: Floor,
    keeping: Floor,
}

/// Measures the keeping floor last: its pages are free afterwards, which would help the other one.
fn both_floors(clusters: &Clusters) -> Result<BothFloors, CompareError> {
    let (directory, bytes) = (clusters.directory(), clusters.scale().floor_bytes());
    let measure = |data| floor::measure(&directory, bytes, Durability::PageCache, data);
    Ok(BothFloors { overwriting: measure(WrittenData::Overwritten)?, keeping: measure(WrittenData::Kept)? })
}

pub(super) fn small(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let measured = clusters.scale().measured;
    let topic = clusters.topic(PARTITIONS, &[]);
    let stream = Stream { connections: 200, in_flight: 1, partitions: 1, messages: 1, bytes: 100, rate: 0 };
    let (report, disk) = flood_with(clusters, &info, topic, &[stream], measured)?;
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(REQUESTS_PER_S, report.streams[0].requests_per_s)
        .with_known(CPU_PER_REQUEST, report.broker_cpu_us_per_request);
    Ok(with_latency(figures, &report.streams[0].latency))
}

/// Each request has one message for each of many partitions, as after a short linger. What counts is the cost
/// of a batch, not that of a byte.
pub(super) fn spread(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    const SPREAD_PARTITIONS: u32 = 1000;
    let info = clusters.three_nodes(system)?;
    let measured = clusters.scale().measured;
    let topic = clusters.topic(SPREAD_PARTITIONS, &[]);
    // Apache Kafka names the leaders of so many partitions seconds before they take records.
    ClusterClient::new(&info.bootstrap)?.ensure_topic(&topic, DEADLINE)?;
    let addresses: Vec<String> = info.bootstrap.split(',').map(str::to_owned).collect();
    probe::write_to_all(&addresses, &topic.name, SPREAD_PARTITIONS, DEADLINE)?;
    let stream = Stream { connections: 6, in_flight: 5, partitions: 100, messages: 1, bytes: 100, rate: 0 };
    let (report, disk) = flood_with(clusters, &info, topic, &[stream], measured)?;
    let messages_per_request = f64::from(stream.partitions * stream.messages);
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(MESSAGES_PER_S, report.streams[0].requests_per_s * messages_per_request)
        .with_known(CPU_PER_MILLION, report.broker_cpu_us_per_request.map(|cpu| cpu / messages_per_request));
    Ok(with_latency(figures, &report.streams[0].latency))
}

pub(super) fn mixed(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    const LARGE_BYTES: u32 = 8 << 20;
    let info = clusters.three_nodes(system)?;
    let measured = clusters.scale().measured;
    let large =
        Stream { connections: 2, in_flight: 4, partitions: 1, messages: 1, bytes: LARGE_BYTES, rate: 6 };
    let mut with = |streams: &[Stream]| {
        let topic = clusters.topic(PARTITIONS, &[("max.message.bytes", "16777216")]);
        flood_with(clusters, &info, topic, streams, measured)
    };
    let (alone, _) = with(&[SMALL_MESSAGES])?;
    let (during, disk) = with(&[SMALL_MESSAGES, large])?;
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(ALONE_P99_MS, alone.streams[0].latency.p99_ms)
        .with("MB/s of large ones", during.streams[1].mb_per_s)
        .with("p99 ms of large ones", during.streams[1].latency.p99_ms);
    Ok(with_latency(figures, &during.streams[0].latency))
}

/// The usual load over TLS.
pub(super) fn tls(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let measured = clusters.scale().measured;
    let topic = clusters.topic(PARTITIONS, &[]);
    let target = TlsTarget { bootstrap: clusters.tls_bootstrap(system), client: clusters.tls_client()? };
    let (report, disk) = flood_to(clusters, &info, Some(target), topic, &[Stream::default()], measured)?;
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(MB_PER_S, report.mb_per_s)
        .with(CLIENT_CPU_PER_GB, report.client_cpu_s_per_gb)
        .with_known(CPU_PER_GB, report.broker_cpu_s_per_gb);
    Ok(with_latency(figures, &report.streams[0].latency))
}

/// Also returns the disk bytes per byte.
pub(super) fn flood_with(
    clusters: &Clusters,
    info: &ClusterInfo,
    topic: TopicSpec,
    streams: &[Stream],
    duration: Duration,
) -> Result<(FloodReport, Option<f64>), CompareError> {
    flood_to(clusters, info, None, topic, streams, duration)
}

fn flood_to(
    clusters: &Clusters,
    info: &ClusterInfo,
    tls: Option<TlsTarget>,
    topic: TopicSpec,
    streams: &[Stream],
    duration: Duration,
) -> Result<(FloodReport, Option<f64>), CompareError> {
    let options = FloodOptions {
        bootstrap: info.bootstrap.clone(),
        tls,
        topic,
        streams: streams.to_vec(),
        warmup: clusters.scale().warm_up(),
        duration,
        broker_pids: info.pids.clone(),
        floor_directory: None,
    };
    let disk = DiskWrites::begin(&info.pids);
    let report = flood::run(&options, &clusters.progress)?;
    let messages = messages_in(&info.bootstrap, &options.topic.name)?;
    let disk = disk.per_byte(messages as f64 * mean_message_bytes(streams, &report));
    ClusterClient::new(&info.bootstrap)?.delete_topic(&options.topic.name)?;
    report.fault().map_or(Ok((report, disk)), |fault| Err(CompareError::Invalid(fault)))
}

/// Offsets don't tell which stream a message came from, so this takes their shares in the measured time.
fn mean_message_bytes(streams: &[Stream], report: &FloodReport) -> f64 {
    let rates =
        streams.iter().zip(&report.streams).map(|(stream, one)| one.mb_per_s / f64::from(stream.bytes));
    report.mb_per_s / rates.sum::<f64>()
}

fn throughput(report: &Report, disk: Option<f64>) -> Figures {
    let figures = Figures::default()
        .with_known(DISK_PER_BYTE, disk)
        .with(MB_PER_S, report.mb_per_s)
        .with(CLIENT_CPU_PER_GB, report.client_cpu_s_per_gb)
        .with_known(CPU_PER_GB, report.brokers.map(|brokers| brokers.cpu_s_per_gb))
        .with_known(PEAK_MB, report.brokers.map(|brokers| brokers.peak_mb_of_one));
    with_latency(figures, &report.latency)
}

pub(super) fn with_latency(figures: Figures, latency: &Latency) -> Figures {
    figures.with(P50_MS, latency.p50_ms).with(P99_MS, latency.p99_ms).with(P999_MS, latency.p999_ms)
}
