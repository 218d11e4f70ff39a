//! Chooses the replica that should lead a partition. Leader return, the cluster reconciler and ElectLeaders
//! share this choice, or they would undo each other's transfers.

use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::config::topic::tier::is_enabled;
use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::controller::image::{PartitionImage, ReplicaAssignment, TopicImage};

use crate::broker::Broker;

impl Broker {
    /// Whether the leaderships of a topic return by themselves. A topic that names racks asks for that.
    pub fn returns_leaders(&self, topic: &TopicImage) -> bool {
        self.config().auto_leader_rebalance_enable || !LeaderRacks::of(&topic.configs).is_empty()
    }

    /// The first healthy in-sync replica in the best of the topic's leader racks, or else the first replica.
    /// A follower is healthy if its node is no worse than `worst`.
    pub fn preferred_leader(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        worst: Fitness,
    ) -> Option<ReplicaAssignment> {
        let (racks, first) = (LeaderRacks::of(&topic.configs), partition.replicas.first().copied());
        if racks.is_empty() {
            return first;
        }
        let Some(known) = self.leaders().get(partition.group) else { return first };
        let is_healthy =
            |it: &&ReplicaAssignment| match self.health().replica_fitness(it.replica, partition.group) {
                // A node that has just recovered keeps its leaderships.
                fitness if known.leader == Some(it.replica) => fitness <= Fitness::Recovered,
                fitness => {
                    fitness <= worst
                        && known.in_sync.contains(&it.replica)
                        && self.is_alive(it.node)
                        && !self.lacks_store(it.replica, topic, partition.group)
                }
            };
        let (image, healthy) = (self.image(), partition.replicas.iter().filter(is_healthy));
        racks.best(healthy.map(|it| (*it, image.rack_of(it.node)))).or(first)
    }

    /// Whether a partition needs the object store, and that works for this node but not for the replica.
    pub fn lacks_store(&self, replica: ReplicaId, topic: &TopicImage, group: GroupId) -> bool {
        let has_segments = || self.partition(group).is_some_and(|it| it.segments().last().is_some());
        self.health().view().stores.is_worse(replica) && (is_enabled(&topic.configs) || has_segments())
    }
}
