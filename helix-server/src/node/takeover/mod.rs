//! Lets a replica on this node continue a group that has lost its majority with replaced disks.
//! `controller/takeover_rules.rs` decides, and the metadata records the decision.

pub(super) mod automatic;
pub(super) mod forced;

use std::collections::BTreeMap;
use std::time::Duration;

use helix_raft::{GroupId, ReplicaId, Takeover};
use tokio::time::Instant;
use uuid::Uuid;

use crate::broker::Broker;
use crate::broker::controller::SubmitError;
use crate::controller::commands::MetadataCommand;
use crate::controller::image::{ClusterImage, ReplicaAssignment};
use crate::controller::takeovers::ProposedTakeover;

/// How long the metadata group may take to record takeovers.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// The most groups in one command or question.
const GROUPS_PER_MESSAGE: usize = 1000;

/// A partition with a replica on this node.
pub(super) struct Hosted {
    /// Its topic and number.
    pub(super) name: String,
    topic_id: Uuid,
    number: u32,
    pub(super) replicas: Vec<ReplicaAssignment>,
}

impl Hosted {
    /// All partitions with a replica on this disk.
    pub(super) fn all(image: &ClusterImage, disk: ReplicaId) -> BTreeMap<GroupId, Self> {
        let mut all = BTreeMap::new();
        for topic in image.topics() {
            for (number, partition) in (0..).zip(&topic.partitions).filter(|(_, one)| one.has_replica(disk)) {
                let (name, replicas) = (format!("{}-{number}", topic.name), partition.replicas.clone());
                all.insert(partition.group, Self { name, topic_id: topic.topic_id, number, replicas });
            }
        }
        all
    }

    pub(super) fn assigned(&self) -> Vec<ReplicaId> {
        self.replicas.iter().map(|place| place.replica).collect()
    }

    fn propose(&self, last: Option<Takeover>, takeover: Takeover) -> ProposedTakeover {
        let (topic_id, partition, previous) = (self.topic_id, self.number, last.map(|last| last.term));
        ProposedTakeover { topic_id, partition, assigned: self.assigned(), previous, takeover }
    }
}

/// Submits takeovers to the metadata group. The image then shows those that count.
async fn record(broker: &Broker, proposed: &[ProposedTakeover]) -> Result<(), SubmitError> {
    let commands = proposed.chunks(GROUPS_PER_MESSAGE).map(|part| MetadataCommand::TakeOver(part.to_vec()));
    let commands: Vec<MetadataCommand> = commands.collect();
    let outcomes = broker.controller().submit_all(commands, Instant::now() + RECORD_TIMEOUT).await;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
}
