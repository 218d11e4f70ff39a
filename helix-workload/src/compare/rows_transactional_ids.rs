//! Rows with many more transactional ids than the brokers keep.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use super::clusters::{Clusters, PARTITIONS};
use super::error::CompareError;
use super::figures::{CPU_PER_ID, Figures, IDS, IDS_PER_S, MEMORY_AT_TENTH_MB, PEAK_MB};
use super::system::{ClusterInfo, System};
use super::transaction_load::{TRANSACTION_TIMEOUT, TransactionLoad, all, await_coordinators, run};
use crate::client::ClusterClient;
use crate::cluster::{Cluster, DEADLINE};
use crate::process::{usage, usage_of_all};
use crate::transactions::{Brokers, Producer, Protocol, many_ids};

/// With the default scale, the brokers keep their default of a million ids.
const STORED_BYTES_PER_KEPT_ID: u64 = 10_000;
/// The smallest value of `helix.transactional.ids.max`.
const LEAST_KEPT: usize = 1000;
/// A broker handles the requests of a connection one after the other, so only many clients fill its batches.
const MAX_CLIENTS: usize = 1000;
/// The requests that a client prepares at a time; it pipelines those for one coordinator.
const IN_FLIGHT: usize = 100;

pub(super) fn only_init(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let (cluster, kept) = start(clusters)?;
    let info = ClusterInfo::of(&cluster);
    let (figures, producer_ids) = run(in_tenths(&info, kept, 10 * kept, init))?;
    let mut producer_ids = producer_ids.concat();
    producer_ids.sort_unstable();
    match producer_ids.windows(2).find(|pair| pair[0] == pair[1]) {
        None => Ok(figures),
        Some(pair) => {
            Err(CompareError::Invalid(format!("two transactional ids got producer id {}", pair[0])))
        }
    }
}

pub(super) fn one_commit_each(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let (cluster, kept) = start(clusters)?;
    let (info, topic) = (ClusterInfo::of(&cluster), clusters.topic(PARTITIONS, &[]));
    let view = ClusterClient::new(&info.bootstrap)?.ensure_topic(&topic, DEADLINE)?;
    let load = TransactionLoad::new(&topic.name, view, 1);
    let producing = in_tenths(&info, kept, 2 * kept, |brokers, ids| commit(Arc::clone(&load), brokers, ids));
    let ((figures, _), _) = run(load.consume_during(&info.bootstrap, producing))?;
    Ok(figures)
}

/// Starts a cluster, and returns it with the number of ids that it keeps.
fn start(clusters: &Clusters) -> Result<(Cluster, usize), CompareError> {
    let kept = ((clusters.scale().stored_bytes / STORED_BYTES_PER_KEPT_ID) as usize).max(LEAST_KEPT);
    let settings = [("helix.transactional.ids.max", kept.to_string())];
    let cluster = clusters.separate_helix_with("transactional-ids", 3, &settings)?;
    await_coordinators(&ClusterClient::new(&cluster.bootstrap())?)?;
    Ok((cluster, kept))
}

/// Shares the numbers of `count` ids among clients, and notes the largest node's memory after each tenth.
async fn in_tenths<T: Send + 'static, F: Future<Output = Result<T, CompareError>> + Send + 'static>(
    info: &ClusterInfo,
    kept: usize,
    count: usize,
    client: impl Fn(Brokers, Range<usize>) -> F,
) -> Result<(Figures, Vec<T>), CompareError> {
    // With too many clients for the ids that are kept, an id could be deleted before its first write.
    let clients = MAX_CLIENTS.min(kept / 100);
    let border = |share: usize| count * share / (10 * clients);
    let (mut figures, mut results, started) = (Figures::default(), Vec::new(), Instant::now());
    let cpu_before = usage_of_all(&info.pids)?.cpu;
    for (tenth, name) in MEMORY_AT_TENTH_MB.into_iter().enumerate() {
        let shares = (tenth * clients..(tenth + 1) * clients).map(|share| border(share)..border(share + 1));
        results.extend(all(shares.map(|ids| client(Brokers::new(&info.bootstrap), ids))).await?);
        let nodes = info.pids.iter().map(|pid| usage(*pid)).collect::<Result<Vec<_>, _>>()?;
        let most_bytes = nodes.iter().map(|node| node.resident_bytes).max();
        figures = figures.with_known(name, most_bytes.map(|bytes| bytes as f64 / 1e6));
    }
    let used = usage_of_all(&info.pids)?;
    let figures = figures
        .with(CPU_PER_ID, used.cpu.saturating_sub(cpu_before).as_secs_f64() * 1e6 / count as f64)
        .with(IDS, count as f64)
        .with(IDS_PER_S, count as f64 / started.elapsed().as_secs_f64())
        .with(PEAK_MB, used.peak_bytes as f64 / 1e6);
    Ok((figures, results))
}

/// An id like those of Flink: a prefix, the task and the checkpoint.
fn id(number: usize) -> String {
    format!("orders-to-invoices-sink-{}-{}", number % 16, number / 16)
}

/// Returns the producer ids.
async fn init(mut brokers: Brokers, numbers: Range<usize>) -> Result<Vec<i64>, CompareError> {
    let mut producer_ids = Vec::new();
    for first in numbers.clone().step_by(IN_FLIGHT) {
        let ids: Vec<String> = (first..numbers.end.min(first + IN_FLIGHT)).map(id).collect();
        producer_ids.extend(many_ids::init(&mut brokers, &ids, TRANSACTION_TIMEOUT).await?);
    }
    Ok(producer_ids)
}

async fn commit(
    load: Arc<TransactionLoad>,
    mut brokers: Brokers,
    numbers: Range<usize>,
) -> Result<(), CompareError> {
    for id in numbers.map(id) {
        let mut producer = Producer::init(&mut brokers, &id, Protocol::V2, TRANSACTION_TIMEOUT).await?;
        let number = load.write(&mut producer, &mut brokers).await?;
        load.commit(&mut producer, &mut brokers, number).await?;
    }
    Ok(())
}
