//! Where partitions ended when a group first fetched there, until its coordinator has stored that. The
//! replicas keep it, so that a new group begins there after a reconnect, and with another leader.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::budget::Budget;
use helix_raft::GroupId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::queue::Queue;
use crate::coordinator::groups::share::progress::Ends;
use crate::coordinator::node_call::Callee;

/// A queue usually loads its state within this time, and then need not call the replicas.
const USUAL_LOAD: Duration = Duration::from_millis(100);
const REPEAT_AFTER: Duration = Duration::from_secs(30);
/// After so long without a fetch, a group counts as new again.
const KEPT_FOR: Duration = Duration::from_secs(3600);
const PATIENCE: Duration = Duration::from_secs(1);
/// While a coordinator is away, all its queues tell. They must leave room for other calls.
const CALLS_AT_ONCE: usize = 8;
const MAX_KEPT: usize = 100_000;

/// A hash of the group's id, which may be long, and the partition.
type Key = (u64, GroupId);

pub struct FirstFetches {
    known: Mutex<BTreeMap<Key, (Ends, Instant)>>,
    calls: Budget,
}

fn key(group: &str, partition: GroupId) -> Key {
    (BuildHasherDefault::<DefaultHasher>::default().hash_one(group), partition)
}

impl FirstFetches {
    pub(super) fn new() -> Self {
        Self { known: Mutex::default(), calls: Budget::new(CALLS_AT_ONCE) }
    }

    fn get(&self, group: &str, partition: GroupId) -> Option<Ends> {
        self.known
            .lock()
            .get(&key(group, partition))
            .filter(|(_, at)| at.elapsed() < KEPT_FOR)
            .map(|(ends, _)| *ends)
    }

    /// `None` once the start is stored.
    pub fn note(&self, group: &str, partition: GroupId, ends: Option<Ends>) {
        let (earlier, mut known) = (self.get(group, partition), self.known.lock());
        known.remove(&key(group, partition));
        let Some(ends) = ends else { return };
        if known.len() >= MAX_KEPT {
            known.retain(|_, (_, at)| at.elapsed() < KEPT_FOR);
        }
        if known.len() < MAX_KEPT {
            known.insert(key(group, partition), (earlier.map_or(ends, |it| it.min(ends)), Instant::now()));
        }
    }

    pub(super) fn earliest(&self, queue: &Queue, own: Ends) -> Ends {
        self.get(&queue.group, queue.view.group).map_or(own, |it| it.min(own))
    }

    pub(super) async fn tell(&self, queue: &Queue, ends: Ends) {
        self.note(&queue.group, queue.view.group, Some(ends));
        self.send(queue).await;
    }

    pub(super) async fn keep_telling(&self, queue: &Queue, ends: Ends) -> Infallible {
        sleep(USUAL_LOAD).await;
        loop {
            self.tell(queue, ends).await;
            sleep(REPEAT_AFTER).await;
        }
    }

    pub(super) async fn forget(&self, queue: &Queue) -> Infallible {
        if self.get(&queue.group, queue.view.group).is_some() {
            self.note(&queue.group, queue.view.group, None);
            self.send(queue).await;
        }
        std::future::pending().await
    }

    async fn send(&self, Queue { broker, group, partition, .. }: &Queue) {
        let _turn = self.calls.acquire(1).await;
        let (image, ends) = (broker.image(), self.get(group, partition.group));
        let replicas = image
            .topic_named(&partition.topic)
            .and_then(|it| it.partitions.get(partition.partition as usize));
        let others = replicas
            .into_iter()
            .flat_map(|it| &it.replicas)
            .map(|it| it.node)
            .filter(|it| *it != broker.node() && broker.is_running(*it));
        let calls = Vec::from_iter(others.map(|node| {
            timeout(PATIENCE, Callee::new(broker, node).first_fetch(group, partition.group, ends))
        }));
        join_all(calls).await;
    }
}
