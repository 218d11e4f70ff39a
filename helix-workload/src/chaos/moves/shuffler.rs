//! A thread that reassigns random partitions of all topics, and cancels random moves.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kafka_protocol::messages::BrokerId;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::admin::Admin;
use crate::chaos::error::ChaosError;

const INTERVAL: Duration = Duration::from_millis(150);
/// Short, so that a node that is down or cut off does not hold up the thread.
const RETRY_TIME: Duration = Duration::from_secs(1);
const CANCEL_PROBABILITY: f64 = 0.3;

/// The requests that the cluster has accepted. Faults and drains make others fail.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Accepted {
    /// Without those that only change the order of the replicas.
    pub(super) reassignments: u64,
    pub(super) cancellations: u64,
}

pub(super) struct Shuffler {
    /// The thread ends when this is dropped.
    running: Sender<()>,
    thread: JoinHandle<Accepted>,
}

impl Shuffler {
    pub(super) fn start(bootstrap: &str, seed: u64) -> Result<Self, ChaosError> {
        let (mut admin, mut random) = (Admin::new(bootstrap, RETRY_TIME)?, SmallRng::seed_from_u64(seed));
        let (running, stop) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut accepted = Accepted::default();
            while stop.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if random.random_bool(CANCEL_PROBABILITY) {
                    accepted.cancellations += u64::from(cancel(&mut admin, &mut random).is_some());
                } else {
                    accepted.reassignments += u64::from(reassign(&mut admin, &mut random) == Some(true));
                }
            }
            accepted
        });
        Ok(Self { running, thread })
    }

    pub(super) fn stop(self) -> Accepted {
        drop(self.running);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

fn cancel(admin: &mut Admin, random: &mut SmallRng) -> Option<()> {
    let moves = admin.moves().ok()?;
    let topic = moves.choose(random)?;
    admin.reassign(&topic.name, topic.partitions.choose(random)?.partition_index, None).ok()
}

/// Also changes the targets of partitions that are moving. Returns whether the partition gets other nodes.
fn reassign(admin: &mut Admin, random: &mut SmallRng) -> Option<bool> {
    let (metadata, moves) = (admin.metadata().ok()?, admin.moves().ok()?);
    let topic = metadata.topics.choose(random)?;
    let (name, partition) = (topic.name.as_ref()?, topic.partitions.choose(random)?);
    let number = partition.partition_index;
    let mut moving = moves.iter().filter(|it| it.name == *name).flat_map(|it| &it.partitions);
    let removing = moving.find(|it| it.partition_index == number).map_or(&[][..], |it| &it.removing_replicas);
    let old: Vec<&BrokerId> = partition.replica_nodes.iter().filter(|it| !removing.contains(it)).collect();
    // The nodes that run, and those of the partition that are down.
    let running = metadata.brokers.iter().map(|broker| broker.node_id);
    let nodes = Vec::from_iter(BTreeSet::from_iter(running.chain(partition.replica_nodes.iter().copied())));
    let new: Vec<BrokerId> = nodes.sample(random, old.len()).copied().collect();
    let differs = new.iter().any(|node| !old.contains(&node));
    admin.reassign(name, number, Some(new)).ok().map(|()| differs)
}
