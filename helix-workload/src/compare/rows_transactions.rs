//! The row with small transactions at full speed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::clusters::{Clusters, PARTITIONS};
use super::disk_writes::DiskWrites;
use super::error::CompareError;
use super::figures::{Figures, TRANSACTION_LOADS, TransactionFigures};
use super::ledger::VALUE_BYTES;
use super::system::{ClusterInfo, System};
use super::transaction_load::{TRANSACTION_TIMEOUT, TransactionLoad, all, await_coordinators, run};
use crate::client::ClusterClient;
use crate::cluster::DEADLINE;
use crate::process::UsageSnapshot;
use crate::transactions::{Brokers, Producer};

const RECORDS: u8 = 3;
/// How often the warm-up of Apache Kafka goes through the loads with several producers.
const WARM_UP_TURNS: u32 = 2;

/// The transactions whose commit was called in the measured time.
struct Measured {
    /// From the commit call until the consumer had all records, in ascending order. Never empty.
    latencies: Vec<Duration>,
    took: Duration,
    used: UsageSnapshot,
    disk: Option<f64>,
}

pub(super) fn transactions(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    await_coordinators(&ClusterClient::new(&info.bootstrap)?)?;
    if system == System::Kafka {
        clusters.warm_kafka_for_transactions(|clusters, time| warm_up(clusters, &info, time))?;
    }
    let time = clusters.scale().measured * 3 / 4;
    TRANSACTION_LOADS.iter().try_fold(Figures::default(), |figures, load| {
        let Measured { latencies, took, used, disk } = measure(clusters, &info, load, time)?;
        let count = latencies.len();
        let percentile_ms =
            |percent: usize| latencies[(count * percent).div_ceil(100) - 1].as_secs_f64() * 1e3;
        let each_us = |cpu: Duration| cpu.as_secs_f64() * 1e6 / count as f64;
        Ok(figures
            .with(load.per_s, count as f64 / took.as_secs_f64())
            .with(load.p50_ms, percentile_ms(50))
            .with(load.p99_ms, percentile_ms(99))
            .with_known(load.broker_cpu_us, used.brokers.map(|brokers| each_us(brokers.cpu)))
            .with_known(load.disk_per_byte, disk)
            .with(load.client_cpu_us, each_us(used.client.cpu)))
    })
}

/// Returns the number of transactions. The notes show whether the rate still rises.
fn warm_up(clusters: &mut Clusters, info: &ClusterInfo, time: Duration) -> Result<usize, CompareError> {
    let loads: Vec<_> = TRANSACTION_LOADS.iter().filter(|load| load.producers > 1).collect();
    let steps = WARM_UP_TURNS * loads.len() as u32;
    let mut count = 0;
    for load in loads.into_iter().cycle().take(if time.is_zero() { 0 } else { steps as usize }) {
        let Measured { latencies, took, .. } = measure(clusters, info, load, time / steps)?;
        clusters.progress.note(&format!(
            "    {} {:.0}",
            load.per_s,
            latencies.len() as f64 / took.as_secs_f64()
        ));
        count += latencies.len();
    }
    Ok(count)
}

fn measure(
    clusters: &mut Clusters,
    info: &ClusterInfo,
    options: &TransactionFigures,
    time: Duration,
) -> Result<Measured, CompareError> {
    let (client, topic) = (ClusterClient::new(&info.bootstrap)?, clusters.topic(PARTITIONS, &[]));
    let load = TransactionLoad::new(&topic.name, client.ensure_topic(&topic, DEADLINE)?, RECORDS);
    let warm_up = clusters.scale().warm_up();
    let producing = async {
        let producers =
            all((0..options.producers).map(|number| {
                let (id, protocol) = (format!("{}-{number}", topic.name), options.protocol);
                let mut brokers = Brokers::new(&info.bootstrap);
                async move {
                    Ok((Producer::init(&mut brokers, &id, protocol, TRANSACTION_TIMEOUT).await?, brokers))
                }
            }))
            .await?;
        let start = Instant::now() + warm_up;
        let producing = producers.into_iter().map(|one| produce(Arc::clone(&load), one, start + time));
        Ok((start, tokio::try_join!(all(producing), usage_during(info, start, time))?.1))
    };
    let disk = DiskWrites::begin(&info.pids);
    let ((start, used), all_latencies) = run(load.consume_during(&info.bootstrap, producing))?;
    let disk = disk.per_byte((all_latencies.len() * usize::from(RECORDS) * VALUE_BYTES) as f64);
    client.delete_topic(&topic.name)?;
    let measured = all_latencies.into_iter().filter(|(called, _)| (start..start + time).contains(called));
    let mut latencies: Vec<Duration> = measured.map(|(_, latency)| latency).collect();
    if latencies.is_empty() {
        return Err(CompareError::Invalid(format!("no commit was called in {time:?}; measure for longer")));
    }
    latencies.sort_unstable();
    Ok(Measured { latencies, took: time, used, disk })
}

async fn produce(
    load: Arc<TransactionLoad>,
    (mut producer, mut brokers): (Producer, Brokers),
    end: Instant,
) -> Result<(), CompareError> {
    while Instant::now() < end {
        let number = load.write(&mut producer, &mut brokers).await?;
        load.commit(&mut producer, &mut brokers, number).await?;
    }
    Ok(())
}

async fn usage_during(
    info: &ClusterInfo,
    start: Instant,
    time: Duration,
) -> Result<UsageSnapshot, CompareError> {
    tokio::time::sleep_until(start.into()).await;
    let before = UsageSnapshot::take(&info.pids)?;
    tokio::time::sleep_until((start + time).into()).await;
    Ok(UsageSnapshot::take(&info.pids)?.since(before))
}
