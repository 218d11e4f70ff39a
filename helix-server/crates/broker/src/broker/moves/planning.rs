//! Gathers the facts for the balancer, and carries out its plans.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::ids::NodeId;
use helix_raft::GroupId;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::controller::moves::balance::{self, Balancer};
use helix_replication::controller::moves::room::{Allotment, Room};
use helix_replication::controller::moves::{Reason, Reassignment};
use tokio::time::Instant;
use tracing::info;
use uuid::Uuid;

use super::load::{Detail, allot};
use crate::broker::Broker;
use crate::broker::controller::SubmitError;

pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The input of a plan.
pub struct Facts {
    pub disks: Allotment,
    nodes: Vec<balance::Node>,
    pub partitions: Vec<balance::Partition>,
    /// The topic and number of each of them.
    names: Vec<(Uuid, u32)>,
    pub places: HashMap<GroupId, usize>,
}

impl Facts {
    pub fn responds(&self, node: NodeId) -> bool {
        self.disks.rooms.contains_key(&node)
    }

    /// It counts only while the partition has the target on which the plan rests.
    pub fn reassignment(&self, place: usize, replicas: Option<Vec<NodeId>>) -> Reassignment {
        let (topic_id, partition) = self.names[place];
        Reassignment {
            topic_id,
            partition,
            replicas,
            expected: Some(self.partitions[place].replicas.clone()),
        }
    }
}

impl Broker {
    /// The number of replicas that a partition with this many should have.
    pub fn wanted_replicas(&self, topic: &TopicImage, staying: usize) -> impl Fn(usize) -> usize + use<> {
        let least = self.internal_replicas(topic);
        move |replicas| least.map_or(replicas, |least| replicas.max(least).min(staying))
    }

    pub async fn facts(&self, image: &ClusterImage) -> Facts {
        let disks = allot(image, &self.loads(image, Detail::Sizes).await);
        let nodes = image.brokers().map(|broker| balance::Node {
            id: broker.node,
            rack: broker.rack.clone(),
            is_draining: image.is_draining(broker.node),
            // A cordoned node has room for the moves that are under way, but takes no others.
            room: disks
                .rooms
                .get(&broker.node)
                .map(|room| if image.is_cordoned(broker.node) { Room::flat(0) } else { *room }),
        });
        let (nodes, staying) = (nodes.collect(), image.staying_nodes().count());
        let running = image.staying_nodes().filter(|node| disks.rooms.contains_key(node)).count();
        let mut facts =
            Facts { disks, nodes, partitions: Vec::new(), names: Vec::new(), places: HashMap::new() };
        for (topic_number, topic) in image.topics().enumerate() {
            let wanted = self.wanted_replicas(topic, staying);
            let leader_racks = LeaderRacks::of(&topic.configs);
            for (number, partition) in (0..).zip(&topic.partitions) {
                let group = partition.group;
                facts.places.insert(group, facts.names.len());
                facts.names.push((topic.topic_id, number));
                facts.partitions.push(balance::Partition {
                    topic: topic_number,
                    replicas: partition.target_nodes(),
                    wanted: wanted(partition.replicas.len()),
                    regained: self.regained_factor(image, partition, running),
                    bytes: facts.disks.sizes.get(&group).copied().unwrap_or(0),
                    is_fixed: image.moves().of(group).is_some() || image.intents().by_hand.contains(&group),
                    is_healing: image.healed_of(partition).next().is_some(),
                    leader_racks: leader_racks.clone(),
                });
            }
        }
        facts
    }

    /// Runs the balancer, away from the threads that serve clients.
    pub async fn plan(
        &self,
        facts: &Arc<Facts>,
        how: impl FnOnce(Balancer<'_>) -> Vec<(usize, Vec<NodeId>)> + Send + 'static,
    ) -> Vec<Reassignment> {
        let facts = Arc::clone(facts);
        let planned = self.env().spawn_blocking(move || {
            let targets = how(Balancer::new(&facts.nodes, &facts.partitions)).into_iter();
            targets.map(|(place, nodes)| facts.reassignment(place, Some(nodes))).collect()
        });
        planned.await.unwrap_or_default()
    }

    /// Returns whether the plan has any move.
    pub async fn carry_out(&self, plan: Vec<Reassignment>, reason: Reason) -> Result<bool, SubmitError> {
        if plan.is_empty() {
            return Ok(false);
        }
        info!(partitions = plan.len(), ?reason, "moving partitions");
        let names: Vec<_> = plan.iter().map(|one| (one.topic_id, one.partition)).collect();
        let outcomes = self.reassign(reason, plan, Instant::now() + SUBMIT_TIMEOUT).await;
        self.parts.planned.lock().extend(names);
        outcomes.into_iter().collect::<Result<(), _>>().map(|()| true)
    }
}
