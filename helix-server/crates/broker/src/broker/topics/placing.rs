//! Chooses the replicas of new partitions by racks, cordons, health, free space and load of the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::ids::NodeId;
use helix_replication::controller::commands::BrokerRegistration;
use helix_replication::controller::image::topics::BrokerLoad;
use helix_replication::controller::moves::placement::{self, Candidate, Placer};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::broker::moves::load::Detail;

/// Creations within this time share one question about the disks, and wait for it only briefly.
const DISKS_INTERVAL: Duration = Duration::from_secs(2);
const DISKS_TIMEOUT: Duration = Duration::from_millis(250);

/// The load of each broker.
type Loads = BTreeMap<NodeId, BrokerLoad>;

/// Replicas chosen for commands that are not applied yet, by command. The image does not include them, and
/// without them concurrent requests would all choose the same brokers.
#[derive(Debug, Default)]
pub struct ChosenReplicas {
    by_number: Mutex<BTreeMap<u64, Loads>>,
    /// When the nodes were last asked, and whether the disk of each was full.
    full: tokio::sync::Mutex<(Option<Instant>, BTreeMap<NodeId, bool>)>,
}

/// Counts chosen replicas until dropped.
#[derive(Debug)]
pub(super) struct Choice<'a> {
    chosen: &'a ChosenReplicas,
    number: u64,
}

impl ChosenReplicas {
    fn add(&self, loads: Loads) -> Choice<'_> {
        let mut all = self.by_number.lock();
        let number = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(number, loads);
        Choice { chosen: self, number }
    }

    fn load_of(&self, node: NodeId) -> BrokerLoad {
        self.by_number.lock().values().filter_map(|loads| loads.get(&node)).copied().sum()
    }
}

impl Drop for Choice<'_> {
    fn drop(&mut self) {
        self.chosen.by_number.lock().remove(&self.number);
    }
}

/// The most partitions whose replicas are chosen at once. A request of a few bytes can ask for very many.
const MAX_PARTITIONS: i32 = 10_000;

/// Splits a request into parts of at most [`MAX_PARTITIONS`] partitions. A single larger item gets its own
/// part.
pub(super) fn in_parts<T>(items: Vec<T>, partitions: impl Fn(&T) -> i32) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut left = 0;
    for item in items {
        let count = partitions(&item).clamp(1, MAX_PARTITIONS);
        match parts.last_mut().filter(|_| count <= left) {
            Some(part) => part.push(item),
            None => {
                left = MAX_PARTITIONS;
                parts.push(vec![item]);
            }
        }
        left -= count;
    }
    parts
}

impl Broker {
    /// Creates the placer for one request.
    pub(super) async fn placer(&self) -> Placer {
        let (full, image) = (self.full_nodes().await, self.image());
        let candidate = |broker: &BrokerRegistration| Candidate {
            node: broker.node,
            rack: broker.rack.clone(),
            is_alive: self.is_alive(broker.node),
            load: [image.load_of(broker.node), self.parts.chosen.load_of(broker.node)].into_iter().sum(),
        };
        let staying = image.brokers().filter(|it| !image.is_draining(it.node) && !image.is_cordoned(it.node));
        let mut placer = Placer::new(staying.map(candidate).collect(), self.env().random_u64());
        placer.avoided = full.into_iter().chain(image.intents().dead.iter().copied()).collect();
        let is_unfit = |node: &NodeId| self.fitness(*node).is_sick() || image.is_demoted(*node);
        placer.avoided.extend(image.staying_nodes().filter(is_unfit));
        placer
    }

    /// The nodes whose disks take no more moves.
    async fn full_nodes(&self) -> Vec<NodeId> {
        let (asked, full) = &mut *self.parts.chosen.full.lock().await;
        if asked.is_none_or(|at| at.elapsed() >= DISKS_INTERVAL) {
            let loads = self.loads_within(&self.image(), Detail::Sums, DISKS_TIMEOUT).await;
            full.extend(loads.iter().map(|(node, it)| (*node, it.room.for_moves == 0)));
            *asked = Some(Instant::now());
        }
        full.iter().filter(|(_, is_full)| **is_full).map(|(node, _)| *node).collect()
    }

    /// Counts the replicas of these partitions until the command that names them is applied.
    pub(super) fn count_chosen<'a>(&self, partitions: impl Iterator<Item = &'a Vec<NodeId>>) -> Choice<'_> {
        let mut loads = Loads::new();
        partitions.for_each(|replicas| placement::note(&mut loads, replicas.iter().copied()));
        self.parts.chosen.add(loads)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_many_partitions_is_split() {
        let parts = |partitions: &[i32]| -> Vec<usize> {
            in_parts(partitions.to_vec(), |count| *count).iter().map(Vec::len).collect()
        };
        assert_eq!(parts(&[]), [0; 0]);
        assert_eq!(parts(&[1; 10_001]), [10_000, 1]);
        assert_eq!(parts(&[6000, 4000, 1, i32::MAX, -1, 10_000]), [2, 1, 1, 1, 1]);
    }

    #[test]
    fn chosen_replicas_count_until_their_command_is_applied() {
        let chosen = ChosenReplicas::default();
        let load = |leaders, replicas| BrokerLoad { leaders, replicas };
        let first = chosen.add([(NodeId(1), load(1, 2))].into());
        let second = chosen.add([(NodeId(1), load(0, 1)), (NodeId(2), load(1, 1))].into());
        assert_eq!([1, 2, 3].map(|node| chosen.load_of(NodeId(node))), [load(1, 3), load(1, 1), load(0, 0)]);
        drop(first);
        let third = chosen.add([(NodeId(3), load(1, 1))].into());
        drop(second);
        assert_eq!([1, 2, 3].map(|node| chosen.load_of(NodeId(node))), [load(0, 0), load(0, 0), load(1, 1)]);
        drop(third);
        assert_eq!(chosen.load_of(NodeId(3)), load(0, 0));
    }
}
