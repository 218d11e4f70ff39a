//! Lets a replica on this node continue a group that has lost its majority with replaced disks.
//! `controller/recovery/takeover_rules.rs` decides, and the metadata records the decision.

pub(crate) mod automatic;
pub(super) mod forced;
pub(super) mod history;
mod retention;

use std::collections::BTreeMap;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::SubmitError;
use helix_platform::ids::NodeId;
use helix_raft::{GroupId, ReplicaId, Takeover};
use helix_replication::controller::commands::BaseCommand;
use helix_replication::controller::image::{ClusterImage, ReplicaAssignment};
use helix_replication::controller::recovery::takeovers::ProposedTakeover;
use tokio::time::Instant;
use uuid::Uuid;

/// How long the metadata group may take to record takeovers.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// A draining node that restarts keeps its votes.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(10);
/// The most groups in one command or question.
const GROUPS_PER_MESSAGE: usize = 1000;

/// A partition with a replica on this node.
pub(crate) struct Hosted {
    /// The partition's topic and number.
    pub(super) name: String,
    pub(super) topic_id: Uuid,
    number: u32,
    /// The target replicas and those that the partition is leaving, except on dead nodes that are drained.
    pub(super) replicas: Vec<ReplicaAssignment>,
    target: Vec<ReplicaId>,
    /// A node that had the partition before any move, and is down. Its replica may be intact.
    pub(super) absent: Option<NodeId>,
    /// The number of its replicas before or after its move, whichever is lower.
    pub(super) least_replicas: usize,
}

impl Hosted {
    /// All partitions with a replica on this disk.
    pub(super) fn all(broker: &Broker, image: &ClusterImage, disk: ReplicaId) -> BTreeMap<GroupId, Self> {
        let (mut all, given_up) = (BTreeMap::new(), given_up(broker, image));
        for topic in broker.hosted().topics().filter_map(|it| image.topic(it.topic_id)) {
            let hosted = (0..).zip(&topic.partitions);
            for (number, partition) in
                hosted.filter(|(_, one)| image.holders(one).any(|it| it.replica == disk))
            {
                let settled =
                    image.moves().of(partition.group).map_or(&partition.replicas, |one| &one.before);
                let hosted = Self {
                    absent: settled
                        .iter()
                        .find(|it| !broker.liveness().is_alive(it.replica))
                        .map(|it| it.node),
                    name: format!("{}-{number}", topic.name),
                    topic_id: topic.topic_id,
                    number,
                    replicas: image.holders(partition).filter(|it| !given_up.contains(&it.replica)).collect(),
                    target: partition.target_replicas(),
                    least_replicas: image.expected_in_sync(partition),
                };
                all.insert(partition.group, hosted);
            }
        }
        all
    }

    pub(super) fn assigned(&self) -> Vec<ReplicaId> {
        self.replicas.iter().map(|place| place.replica).collect()
    }

    fn propose(
        &self,
        last: Option<helix_replication::controller::pairs::Vote>,
        takeover: Takeover,
    ) -> ProposedTakeover {
        let (topic_id, partition, previous) = (self.topic_id, self.number, last.map(|last| last.term));
        ProposedTakeover { topic_id, partition, assigned: self.target.clone(), previous, takeover }
    }
}

/// The disks that count as lost: an operator drains their nodes, and these have been down for a while.
pub(super) fn given_up(broker: &Broker, image: &ClusterImage) -> Vec<ReplicaId> {
    let draining = image.brokers().filter(|one| image.is_draining(one.node)).map(|one| one.replica);
    draining.filter(|disk| broker.liveness().is_gone_for(*disk, GIVEN_UP_AFTER)).collect()
}

/// Submits takeovers to the metadata group. The image then shows those that count.
async fn record(broker: &Broker, proposed: &[ProposedTakeover]) -> Result<(), SubmitError> {
    let commands = proposed.chunks(GROUPS_PER_MESSAGE).map(|part| BaseCommand::TakeOver(part.to_vec()));
    let commands: Vec<BaseCommand> = commands.collect();
    let outcomes = broker.controller().submit_all(commands, Instant::now() + RECORD_TIMEOUT).await;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
}
