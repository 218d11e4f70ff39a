//! A saved topic that a command has chosen, and how its mirror names it. Pure.

use uuid::Uuid;

use super::manifest::{Manifest, Topic};
use crate::config::topic::REGISTRY;
use crate::controller::internal_topics::SCHEMAS_TOPIC;
use crate::ops::losses::{CopiedGaps, gaps_before};

pub(crate) struct Choice {
    /// In the destination.
    pub(crate) name: String,
    pub(crate) topic: Topic,
    /// The value of `helix.mirror`. With it, an interrupted restore continues with the same round.
    pub(crate) pin: String,
    /// The same for the notes of the mirror, which stay after its promotion.
    pub(super) source_id: Uuid,
    /// The gaps of earlier losses among its records.
    pub(crate) gaps: CopiedGaps,
}

impl Choice {
    /// Whether Helix's registry has owned it, and will again.
    pub(crate) fn is_registry(&self) -> bool {
        self.name == SCHEMAS_TOPIC && self.topic.configs.contains_key(REGISTRY)
    }
}

impl Manifest {
    pub(crate) fn choose(&self, name: &str) -> Option<Choice> {
        let topic = self.topics.get(name)?.clone();
        Some(Choice {
            name: name.to_owned(),
            pin: format!("backup/{}/{}/{}", self.cluster_id, self.time_ms, topic.id),
            source_id: Uuid::from_u128(topic.id.as_u128() ^ self.time_ms as u128),
            gaps: self.saved_gaps(&topic),
            topic,
        })
    }

    fn saved_gaps(&self, topic: &Topic) -> CopiedGaps {
        let partitions = self.extents.get(&topic.id).into_iter().flatten().zip(&topic.chain.parts);
        let gaps = partitions.map(|(extent, part)| gaps_before(&extent.losses, part.end));
        (0..).zip(gaps).filter(|(_, gaps)| !gaps.is_empty()).collect()
    }

    /// The time of the round that a mirror is restored from, if that is of the same cluster.
    pub(crate) fn pinned_ms(&self, pin: &str) -> Option<i64> {
        pin.strip_prefix(&format!("backup/{}/", self.cluster_id))?.split_once('/')?.0.parse().ok()
    }
}
