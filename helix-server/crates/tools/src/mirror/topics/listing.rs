//! The topics of a cluster with their ids and leaders, and which of them mirror which. Pure.

use std::collections::BTreeMap;

use helix_platform::config::HostPort;
use helix_platform::ids::ClusterId;
use helix_platform::ops::reports::losses::Extent;
use helix_platform::ops::reports::mirror_fields::{is_tagged, tag_value};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use uuid::Uuid;

use crate::client::topics::TopicPartition;

/// Kafka's brokers write it, but don't mark it as internal.
const TIERING_TOPIC: &str = "__remote_log_metadata";

pub(crate) struct Listing {
    pub(crate) cluster_id: String,
    pub(crate) has_mirrors: bool,
    pub(crate) nodes: BTreeMap<i32, HostPort>,
    pub(crate) topics: BTreeMap<String, Listed>,
    pub(crate) unselected: BTreeMap<String, Listed>,
}

pub(crate) struct Listed {
    pub(crate) id: Uuid,
    pub(crate) is_internal: bool,
    /// By the numbers of the partitions.
    pub(crate) leaders: Vec<Option<Leader>>,
    /// The least of its partitions: one that moves has more.
    pub(crate) replication_factor: i16,
    /// The value of `helix.mirror`.
    pub(crate) source: Option<String>,
    /// By the numbers of the partitions. Most have none.
    extents: BTreeMap<i32, Extent>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node: i32,
    pub(crate) epoch: i32,
}

impl Listed {
    fn of(topic: &MetadataResponseTopic) -> Option<(String, Self)> {
        let (name, mut leaders) = (topic.name.as_ref()?.to_string(), vec![None; topic.partitions.len()]);
        for partition in topic.partitions.iter().filter(|it| it.leader_id.0 >= 0) {
            let leader = Leader { node: partition.leader_id.0, epoch: partition.leader_epoch };
            *leaders.get_mut(partition.partition_index as usize)? = Some(leader);
        }
        let extents = topic
            .partitions
            .iter()
            .filter_map(|it| Some((it.partition_index, Extent::named_in(&it.unknown_tagged_fields)?)));
        let is_internal = topic.is_internal || name == TIERING_TOPIC;
        Some((
            name,
            Self {
                id: topic.topic_id,
                is_internal,
                leaders,
                replication_factor: topic
                    .partitions
                    .iter()
                    .map(|it| it.replica_nodes.len() as i16)
                    .min()
                    .unwrap_or(-1),
                source: tag_value(&topic.unknown_tagged_fields),
                extents: extents.collect_map(),
            },
        ))
    }

    pub(crate) fn mirrors(&self, cluster_id: &str) -> bool {
        self.source
            .as_ref()
            .and_then(|pin| pin.rsplit_once('/'))
            .is_some_and(|(cluster, _)| cluster == cluster_id)
    }

    pub(crate) fn extent(&self, index: i32) -> &Extent {
        const NONE: &Extent = &Extent { end: 0, losses: Vec::new() };
        self.extents.get(&index).unwrap_or(NONE)
    }

    pub(crate) fn partitions(&self, name: &str) -> impl Iterator<Item = TopicPartition> {
        (0..self.leaders.len() as i32).map(move |index| (name.to_owned(), index))
    }
}

impl Listing {
    pub(crate) fn of(response: &MetadataResponse) -> Self {
        let nodes = response
            .brokers
            .iter()
            .filter_map(|it| Some((it.node_id.0, HostPort::new(it.host.as_str(), it.port.try_into().ok()?))));
        Self {
            cluster_id: response.cluster_id.as_deref().unwrap_or_default().to_owned(),
            has_mirrors: is_tagged(&response.unknown_tagged_fields),
            nodes: nodes.collect_map(),
            topics: response.topics.iter().filter_map(Listed::of).collect_map(),
            unselected: BTreeMap::new(),
        }
    }

    /// Leaves out the topics that are not selected. Internal ones stay, and are never copied.
    pub(crate) fn only(mut self, selects: &dyn Fn(&str) -> bool) -> Self {
        for (name, topic) in std::mem::take(&mut self.topics) {
            if topic.is_internal || selects(&name) { &mut self.topics } else { &mut self.unselected }
                .insert(name, topic);
        }
        self
    }

    /// The topics of users, selected or not.
    pub(crate) fn all_topics(&self) -> impl Iterator<Item = (&String, &Listed)> {
        self.user_topics().chain(&self.unselected)
    }

    pub(crate) fn any_named(&self, name: &str) -> Option<&Listed> {
        self.topics.get(name).or_else(|| self.unselected.get(name))
    }

    pub(crate) fn user_topics(&self) -> impl Iterator<Item = (&String, &Listed)> {
        self.topics.iter().filter(|(_, topic)| !topic.is_internal)
    }

    pub(crate) fn leader(&self, (topic, index): &TopicPartition) -> Option<Leader> {
        self.topics
            .get(topic)?
            .leaders
            .get(*index as usize)?
            .filter(|leader| self.nodes.contains_key(&leader.node))
    }

    /// The value of `helix.mirror` for one of these topics. Kafka writes both ids in the same way.
    pub(crate) fn pin(&self, topic: &Listed) -> String {
        format!("{}/{}", self.cluster_id, ClusterId::from_bytes(topic.id.into_bytes()))
    }

    /// Whether a topic of Helix mirrors one that this cluster has, or had.
    pub(crate) fn feeds(&self, mirror: &Listed) -> bool {
        mirror.mirrors(&self.cluster_id)
    }

    /// The source of a mirror among these topics.
    pub(crate) fn original(&self, name: &str, mirror: &Listed) -> Result<&Listed, &'static str> {
        match self.any_named(name) {
            _ if !self.feeds(mirror) => Err("it mirrors another cluster: check --source"),
            Some(topic) if mirror.source == Some(self.pin(topic)) => Ok(topic),
            Some(_) => Err(
                "the source topic was deleted and created again: delete the mirror, or promote it with --force",
            ),
            None => Err(
                "the source doesn't show the topic to this login: if it was deleted, promote the mirror with --force",
            ),
        }
    }

    /// The mirrors whose source is among these topics, each after that source.
    pub(crate) fn pairs<'a>(
        &'a self,
        helix: &'a Self,
    ) -> impl Iterator<Item = (&'a String, &'a Listed, &'a Listed)> {
        helix
            .topics
            .iter()
            .filter_map(|(name, mirror)| Some((name, self.original(name, mirror).ok()?, mirror)))
    }
}
