//! The open records of a share group, for the console.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use helix_platform::ordered::OrderBy;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::queue::Queue;

const MAX_RUNS: usize = 100;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Held {
    /// Those with the most deliveries.
    runs: Vec<HeldRun>,
    /// The number of all runs.
    total: usize,
    /// Why dead letters can't be written.
    pub obstacles: BTreeSet<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct HeldRun {
    topic: String,
    partition: i32,
    first: i64,
    last: i64,
    deliveries: u8,
    /// The records wait for their dead letters.
    is_dead: bool,
    lock: Option<Lock>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Lock {
    member: String,
    client: String,
    left_ms: u64,
}

impl Held {
    pub(super) fn of(queue: &Queue) -> Self {
        let state = queue.lock();
        let mut open = Vec::from_iter(state.window.open());
        open.order_by_key(|(_, it)| Reverse(it.failures));
        let runs = open.into_iter().take(MAX_RUNS).map(|(offsets, it)| HeldRun {
            topic: queue.partition.topic.clone(),
            partition: queue.partition.partition,
            first: offsets.start,
            last: offsets.end - 1,
            deliveries: it.failures.saturating_add(it.lock.is_some().into()),
            is_dead: it.is_dead(),
            lock: it.lock.as_ref().map(|(holder, until)| Lock {
                member: holder.member.clone(),
                client: holder.client_id.clone(),
                left_ms: (*until - Instant::now()).as_millis() as u64,
            }),
        });
        Self {
            runs: runs.collect(),
            total: state.window.runs(),
            obstacles: state.obstacle.iter().cloned().collect(),
        }
    }

    pub fn add(&mut self, more: Self) {
        self.total += more.total;
        self.obstacles.extend(more.obstacles);
        self.runs.extend(more.runs);
        self.runs.order_by_key(|it| (Reverse(it.deliveries), it.partition, it.first));
        self.runs.truncate(MAX_RUNS);
    }
}
