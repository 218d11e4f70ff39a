//! Producers that begin while nodes are down or cut off: each needs an id and a leader first.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::watch;
use rand::RngExt;
use tokio::task::JoinSet;

use super::call::Nodes;
use super::ledger::{Ledger, Partition};
use super::producer::{Habits, Lane};

/// A new producer writes one batch, and returns once that is acknowledged.
pub(crate) async fn write(nodes: Nodes, ledger: Arc<Ledger>, partition: Partition, lane: u32) {
    let habits = Habits { idempotent: true, in_flight: 1, pause_ms: 0, message_bytes: 20 };
    Lane::new(nodes, ledger, partition, habits, lane).write_once().await;
}

/// Starts new producers until `stop` is true, and waits for all of them.
pub(crate) async fn run(
    nodes: Nodes,
    ledger: Arc<Ledger>,
    partitions: Vec<Partition>,
    first_lane: u32,
    stop: watch::Receiver<bool>,
) {
    let mut producers = JoinSet::new();
    for (lane, partition) in (first_lane..).zip(partitions.iter().cycle()).take_while(|_| !stop.get()) {
        producers.spawn(write(nodes.clone(), Arc::clone(&ledger), partition.clone(), lane));
        // The pause until the next producer.
        tokio::time::sleep(Duration::from_millis(nodes.random(|random| random.random_range(0..2000)))).await;
    }
    producers.join_all().await;
}
