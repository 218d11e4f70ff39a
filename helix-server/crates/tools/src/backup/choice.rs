//! A saved topic that a command has chosen, and how its mirror names it. Pure.

use helix_platform::config::topic::REGISTRY;
use helix_platform::ops::reports::losses::{Extent, Extents};
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use uuid::Uuid;

use super::chain::Part;
use super::manifest::{Manifest, Topic};

pub(crate) struct Choice {
    /// In the destination.
    pub(crate) name: String,
    pub(crate) topic: Topic,
    /// The value of `helix.mirror`. With it, an interrupted restore continues with the same round.
    pub(crate) pin: String,
    /// The same for the notes of the mirror, which stay after its promotion.
    pub(super) source_id: Uuid,
    /// In the backup.
    pub(crate) saved_name: String,
    /// For each partition, the highest offset that the backup knows of, and the gaps among its records.
    pub(crate) extents: Vec<Extent>,
}

impl Choice {
    /// Whether Helix's registry has owned it, and will again.
    pub(crate) fn is_registry(&self) -> bool {
        self.name == SCHEMAS_TOPIC && self.topic.configs.contains_key(REGISTRY)
    }

    /// Those that tell more than the records do.
    pub(super) fn telling_extents(&self) -> Extents {
        let all = (0..).zip(&self.extents).zip(&self.topic.chain.parts);
        let telling = all.filter(|((_, it), part)| it.end > part.end || !it.losses.is_empty());
        telling.map(|((number, it), _)| (number, it.clone())).collect()
    }
}

impl Manifest {
    pub(crate) fn choose(&self, name: &str) -> Option<Choice> {
        let topic = self.topics.get(name)?.clone();
        Some(Choice {
            name: name.to_owned(),
            pin: format!("backup/{}/{}/{}", self.cluster_id, self.time_ms, topic.id),
            source_id: Uuid::from_u128(topic.id.as_u128() ^ self.time_ms as u128),
            saved_name: name.to_owned(),
            extents: self.saved_extents(&topic),
            topic,
        })
    }

    /// A chain that a loss has cut off has records where the cluster has a gap.
    pub(crate) fn saved_extents(&self, topic: &Topic) -> Vec<Extent> {
        let extent = |(index, part): (usize, &Part)| {
            let known = self.extents.get(&topic.id).and_then(|all| all.get(index));
            let passed = known.into_iter().flat_map(|it| &it.losses).filter(|it| it.gap.end <= part.end);
            Extent { end: part.end, losses: passed.cloned().collect() }
        };
        topic.chain.parts.iter().enumerate().map(extent).collect()
    }

    /// The time of the round that a mirror is restored from, if that is of the same cluster.
    pub(crate) fn pinned_ms(&self, pin: &str) -> Option<i64> {
        pin.strip_prefix(&format!("backup/{}/", self.cluster_id))?.split_once('/')?.0.parse().ok()
    }
}
