//! Rows with a producer and consumers at the same time.

use std::time::Duration;

use super::clusters::{Clusters, PARTITIONS};
use super::end_to_end::{self, Measured, Traffic};
use super::error::CompareError;
use super::figures::{
    CORES, CPU_PER_GB, DISK_PER_BYTE, Figures, MB_PER_S, P50_MS, P99_MS, PEAK_MB, WRITTEN_MB_PER_S,
};
use super::system::System;
use crate::client::ClusterClient;
use crate::cluster::DEADLINE;

const FULL: Traffic = Traffic {
    messages_per_s: None,
    counts_from_due: false,
    in_flight: 10_000,
    message_bytes: 1024,
    linger_ms: 5,
    has_keys: false,
    consumers: 1,
};
const LIVE: Traffic = Traffic { messages_per_s: Some(30_000), has_keys: true, consumers: 3, ..FULL };
pub(super) const QUIET: Traffic =
    Traffic { messages_per_s: Some(1000), message_bytes: 200, linger_ms: 0, has_keys: true, ..FULL };

pub(super) fn full(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    measure(clusters, system, FULL)
}

pub(super) fn live(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    measure(clusters, system, LIVE)
}

pub(super) fn quiet(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    measure(clusters, system, QUIET)
}

fn run(
    clusters: &mut Clusters,
    system: System,
    traffic: Traffic,
    time: Duration,
) -> Result<Measured, CompareError> {
    let info = clusters.three_nodes(system)?;
    let (topic, scale) = (clusters.topic(PARTITIONS, &[]), clusters.scale());
    let client = ClusterClient::new(&info.bootstrap)?;
    client.ensure_topic(&topic, DEADLINE)?;
    let run = end_to_end::measure(&info, &topic, traffic, [scale.warm_up(), time])?;
    client.delete_topic(&topic.name)?;
    Ok(run)
}

fn measure(clusters: &mut Clusters, system: System, traffic: Traffic) -> Result<Figures, CompareError> {
    if system == System::Kafka {
        clusters.warm_kafka_for_consumers(|clusters, time| {
            Ok(run(clusters, system, FULL, time)?.cpu_s_per_gb())
        })?;
    }
    let run = run(clusters, system, traffic, clusters.scale().measured)?;
    let cpu_s = run.broker_cpu.as_secs_f64();
    Ok(Figures::default()
        .with(MB_PER_S, run.read_bytes / 1e6 / run.seconds)
        .with(WRITTEN_MB_PER_S, run.written_bytes / 1e6 / run.seconds)
        .with(CPU_PER_GB, run.cpu_s_per_gb())
        .with(CORES, cpu_s / run.seconds)
        .with(P50_MS, run.latency_ms(0.5))
        .with(P99_MS, run.latency_ms(0.99))
        .with_known(DISK_PER_BYTE, run.disk_per_byte)
        .with(PEAK_MB, run.peak_bytes as f64 / 1e6))
}
