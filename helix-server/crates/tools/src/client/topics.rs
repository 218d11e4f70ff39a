//! Topics and their partitions, as of now.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use helix_platform::ordered::{CollectOrdered, OrderBy};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use super::cluster::Cluster;
use super::error::{ClientError, check};
use super::retry::Retry;

/// A partition: its topic, and its number.
pub(crate) type TopicPartition = (String, i32);

/// Partitions by the nodes that lead them.
pub(crate) type ByLeader = BTreeMap<i32, Vec<TopicPartition>>;

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) is_internal: bool,
    /// The partitions in ascending order.
    pub(crate) partitions: Vec<Partition>,
}

/// The replicas of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) index: i32,
    pub(crate) leader: Option<i32>,
    pub(crate) replicas: Vec<i32>,
    /// The replicas that are up, and have all acknowledged records.
    pub(crate) in_sync: Vec<i32>,
}

impl Topic {
    /// The partition with this number.
    pub(crate) fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?)
    }
}

impl Partition {
    /// Whether a replica lacks acknowledged records or is down, or none leads.
    pub(crate) fn is_under_replicated(&self) -> bool {
        self.leader.is_none() || self.in_sync.len() < self.replicas.len()
    }
}

impl From<&MetadataResponsePartition> for Partition {
    fn from(partition: &MetadataResponsePartition) -> Self {
        let ids = |nodes: &[kafka_protocol::messages::BrokerId]| nodes.iter().map(|node| node.0).collect();
        // Without a leader, nothing takes dead replicas out of the set.
        let mut in_sync = partition.isr_nodes.clone();
        let offline = partition.offline_replicas.iter().collect_set();
        in_sync.retain(|node| !offline.contains(node));
        Self {
            index: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|leader| *leader >= 0),
            replicas: ids(&partition.replica_nodes),
            in_sync: ids(&in_sync),
        }
    }
}

impl From<&MetadataResponseTopic> for Topic {
    fn from(topic: &MetadataResponseTopic) -> Self {
        let mut partitions: Vec<Partition> = topic.partitions.iter().map(Partition::from).collect();
        partitions.order_by_key(|partition| partition.index);
        let name = topic.name.as_ref().map_or("", |name| name.as_str()).to_owned();
        Self { name, is_internal: topic.is_internal, partitions }
    }
}

/// Names the first few partitions: `orders-0, orders-3 and 7 more`.
pub(crate) fn partition_list(mut partitions: Vec<(&str, i32)>) -> String {
    const MAX_NAMED: usize = 6;
    // The user's own topics come before internal ones.
    partitions.order_by_key(|(topic, index)| (topic.starts_with("__"), *topic, *index));
    let named: Vec<String> =
        partitions.iter().take(MAX_NAMED).map(|(topic, index)| format!("{topic}-{index}")).collect();
    match partitions.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Whether a partition exists. `topics` are in the order of their names.
pub(crate) fn exists(topics: &[Topic], (name, index): &TopicPartition) -> bool {
    topics
        .binary_search_by_key(&name, |topic| &topic.name)
        .is_ok_and(|at| topics[at].partition(*index).is_some())
}

/// The known name that a mistyped one most likely means.
pub(crate) fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let most_typos = (name.chars().count() / 4).clamp(1, 3);
    let distances = known.into_iter().map(|known| (strsim::osa_distance(name, known), known));
    distances.filter(|(distance, _)| *distance <= most_typos).min().map(|(_, known)| known)
}

/// The error for a name that does not exist.
pub(crate) fn unknown<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> ClientError {
    let hint = match nearest(name, known) {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("`helix-server {kind}s list` shows all"),
    };
    ClientError::Usage(format!("no {kind} `{name}`; {hint}"))
}

impl Cluster {
    /// All topics, in the order of their names.
    pub(crate) async fn all_topics(&mut self) -> Result<Vec<Topic>, ClientError> {
        let mut topics: Vec<Topic> = self.metadata(None).await?.topics.iter().map(Topic::from).collect();
        topics.order_by(|one, other| one.name.cmp(&other.name));
        Ok(topics)
    }

    /// These topics. It is an error if one does not exist.
    pub(crate) async fn topics(&mut self, names: &[String]) -> Result<Vec<Topic>, ClientError> {
        let response = self.metadata(Some(names)).await?;
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            if topic.error_code == ResponseError::UnknownTopicOrPartition.code() {
                let all = self.all_topics().await?;
                return Err(unknown("topic", name, all.iter().map(|topic| topic.name.as_str())));
            }
            // A new topic may not have all leaders yet; its partitions say which.
            if topic.error_code != ResponseError::LeaderNotAvailable.code() {
                check(&format!("topic {name}"), topic.error_code, None)?;
            }
        }
        Ok(response.topics.iter().map(Topic::from).collect())
    }

    /// These partitions of a topic, or all of them. It is an error if one does not exist.
    pub(crate) async fn partitions(
        &mut self,
        topic: &str,
        wanted: &[i32],
    ) -> Result<Vec<TopicPartition>, ClientError> {
        let topics = self.topics(&[topic.to_owned()]).await?;
        let existing = || topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.index);
        if let Some(missing) = wanted.iter().find(|wanted| existing().all(|index| index != **wanted)) {
            let count = existing().count();
            return Err(ClientError::Usage(format!(
                "topic {topic} has no partition {missing}; it has {count}, numbered from 0"
            )));
        }
        if existing().next().is_none() {
            return Err(ClientError::refused(topic, ResponseError::LeaderNotAvailable.code(), None));
        }
        let chosen = existing().filter(|index| wanted.is_empty() || wanted.contains(index));
        Ok(chosen.map(|index| (topic.to_owned(), index)).collect())
    }

    /// Groups partitions by the nodes that lead them. Waits while one has no leader.
    pub(crate) async fn leaders(&mut self, partitions: &[TopicPartition]) -> Result<ByLeader, ClientError> {
        let mut retry = Retry::new();
        loop {
            let (by_leader, without) = self.leaders_now(partitions).await?;
            if without.is_empty() {
                return Ok(by_leader);
            }
            if retry.is_over() {
                return Err(self.without_leader(&without).await);
            }
            retry.pause().await;
        }
    }

    /// The same without waiting, and the partitions without a leader.
    pub(super) async fn leaders_now(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<(ByLeader, Vec<TopicPartition>), ClientError> {
        let names: BTreeSet<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
        let topics = self.topics(&Vec::from_iter(names)).await?;
        let topics: HashMap<&String, &Topic> = topics.iter().map(|topic| (&topic.name, topic)).collect();
        let (mut by_leader, mut without) = (ByLeader::new(), Vec::new());
        for partition in partitions {
            match topics.get(&partition.0).and_then(|topic| topic.partition(partition.1)?.leader) {
                Some(node) => by_leader.entry(node).or_default().push(partition.clone()),
                None => without.push(partition.clone()),
            }
        }
        Ok((by_leader, without))
    }

    /// The error for partitions without a leader, with its likely cause.
    pub(super) async fn without_leader(&mut self, partitions: &[TopicPartition]) -> ClientError {
        let names =
            partition_list(partitions.iter().map(|(topic, index)| (topic.as_str(), *index)).collect());
        let verb = if partitions.len() == 1 { "has" } else { "have" };
        let cause =
            self.down_nodes().await.map_or("at the moment".to_owned(), |down| format!("while {down}"));
        ClientError::Unavailable(format!("{names} {verb} no leader {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_name_is_recognised() {
        let known = ["orders", "order-items", "payments"];
        assert_eq!(nearest("ordrs", known), Some("orders"));
        assert_eq!(nearest("paymetns", known), Some("payments"));
        assert_eq!(nearest("users", known), None);
        let error = unknown("topic", "ordrs", known).to_string();
        assert_eq!(error, "no topic `ordrs`; did you mean `orders`?");
        assert!(unknown("group", "x", known).to_string().contains("groups list"));
    }
}
