//! Rows that measure latency at loads below the maximum of a cluster.

use super::clusters::{Clusters, PARTITIONS};
use super::error::CompareError;
use super::figures::{
    DISK_PER_BYTE, Figures, LOAD_5, LOAD_50, LOAD_80, LoadFigures, MAXIMUM_REQUESTS_PER_S, MB_PER_S,
};
use super::producer_load::profile;
use super::rows_load::{flood_with, with_latency};
use super::system::{ClusterInfo, System};
use crate::flood::{FloodReport, Stream};

pub(super) fn latency(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    let profile = profile("latency", clusters.scale(), clusters.scale().measured);
    let each = 5_000 / profile.producer.threads;
    let mut measured = clusters.producer_load(system, profile);
    measured.messages_per_second = each;
    let (report, disk) = measured.run_on(&info)?;
    let figures = Figures::default().with(MB_PER_S, report.mb_per_s).with_known(DISK_PER_BYTE, disk);
    Ok(with_latency(figures, &report.latency))
}

pub(super) fn loads(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    shares_of_the_maximum(clusters, &info, &[])
}

pub(super) fn loads_fsync(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes_fsync(system)?;
    let settings: &[_] = match system {
        System::Helix => &[],
        System::Kafka => &[("flush.messages", "1")],
    };
    shares_of_the_maximum(clusters, &info, settings)
}

/// Measures the maximum load, then the latency at fractions of it, all on the same cluster.
fn shares_of_the_maximum(
    clusters: &mut Clusters,
    info: &ClusterInfo,
    settings: &[(&str, &str)],
) -> Result<Figures, CompareError> {
    let mut with_rate = |rate: u32| -> Result<(FloodReport, Option<f64>), CompareError> {
        clusters.settle()?;
        let topic = clusters.topic(PARTITIONS, settings);
        let stream = Stream { connections: 6, in_flight: 16, partitions: 1, messages: 10, bytes: 1024, rate };
        flood_with(clusters, info, topic, &[stream], clusters.scale().measured)
    };
    let (fastest, disk) = with_rate(0)?;
    let maximum = fastest.streams[0].requests_per_s;
    let mut figures =
        Figures::default().with(MAXIMUM_REQUESTS_PER_S, maximum).with_known(DISK_PER_BYTE, disk);
    for LoadFigures { share, p50_ms, p99_ms, p999_ms } in [LOAD_5, LOAD_50, LOAD_80] {
        let (report, _) = with_rate((maximum * share).max(1.0) as u32)?;
        let latency = &report.streams[0].latency;
        figures =
            figures.with(p50_ms, latency.p50_ms).with(p99_ms, latency.p99_ms).with(p999_ms, latency.p999_ms);
    }
    Ok(figures)
}
