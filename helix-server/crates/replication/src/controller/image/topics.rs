//! The topics of an image, in parts that consecutive images share.
//!
//! Every metadata change publishes a new image. If each copied all topics, or a node compared all topics with
//! its own, the cost of a change would grow with the number of topics. So copies share all unchanged parts,
//! and comparisons skip shared parts.

use std::collections::BTreeMap;
use std::iter::Sum;
use std::sync::Arc;

use helix_platform::ids::NodeId;
use serde::ser::{Serialize, SerializeMap, Serializer};
use uuid::Uuid;

use super::{MAX_TOPIC_NAME_BYTES, TopicImage};

/// Number of parts: one for each value of a byte.
const PARTS: usize = 256;

/// Number of replicas and preferred leaders on a broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerLoad {
    /// Partitions with the broker as preferred leader.
    pub leaders: usize,
    /// Partitions with a replica on the broker.
    pub replicas: usize,
}

impl BrokerLoad {
    /// Counts one more replica.
    pub(crate) fn add_replica(&mut self, is_preferred_leader: bool) {
        self.replicas += 1;
        self.leaders += usize::from(is_preferred_leader);
    }

    fn remove_replica(&mut self, is_preferred_leader: bool) {
        self.replicas -= 1;
        self.leaders -= usize::from(is_preferred_leader);
    }
}

impl Sum for BrokerLoad {
    fn sum<I: Iterator<Item = Self>>(loads: I) -> Self {
        let add = |sum: Self, one: Self| Self {
            leaders: sum.leaders + one.leaders,
            replicas: sum.replicas + one.replicas,
        };
        loads.fold(Self::default(), add)
    }
}

/// The list is shared too, because most changes of the metadata concern no topic.
type Parts<K, V> = Arc<Vec<Arc<BTreeMap<K, V>>>>;

fn part_mut<K: Clone, V: Clone>(parts: &mut Parts<K, V>, number: usize) -> &mut BTreeMap<K, V> {
    Arc::make_mut(&mut Arc::make_mut(parts)[number])
}

/// All topics, by id and by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Topics {
    /// By the first byte of the id, so that iteration is in the order of ids.
    by_id: Parts<Uuid, Arc<TopicImage>>,
    /// By a hash in which '.' equals '_', so that colliding names are in the same part.
    by_name: Parts<String, Uuid>,
    len: usize,
    loads: BTreeMap<NodeId, BrokerLoad>,
}

/// A topic that differs between two images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicChange {
    /// `None` if it did not exist.
    pub before: Option<Arc<TopicImage>>,
    /// `None` if it was deleted.
    pub now: Option<Arc<TopicImage>>,
}

impl Default for Topics {
    fn default() -> Self {
        Self {
            by_id: Arc::new(vec![Arc::default(); PARTS]),
            by_name: Arc::new(vec![Arc::default(); PARTS]),
            len: 0,
            loads: BTreeMap::new(),
        }
    }
}

impl Topics {
    /// Restores the topics of a checkpoint; `None` if two have the same name, or one is stored under another
    /// id.
    pub(super) fn from_stored(stored: BTreeMap<Uuid, Arc<TopicImage>>) -> Option<Self> {
        let mut topics = Self::default();
        for (id, topic) in stored {
            if id != topic.topic_id || topics.named(&topic.name).is_some() {
                return None;
            }
            topics.insert(topic);
        }
        Some(topics)
    }

    /// All topics, sorted by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_id.iter().flat_map(|part| part.values())
    }

    /// The same in the parts that images share.
    pub(super) fn parts(&self) -> &[Arc<BTreeMap<Uuid, Arc<TopicImage>>>] {
        &self.by_id
    }

    pub(crate) fn get(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id[part_of_id(id)].get(&id)
    }

    pub(super) fn named(&self, name: &str) -> Option<&Arc<TopicImage>> {
        // Clients can send names of millions of bytes, each for many partitions.
        if name.len() > MAX_TOPIC_NAME_BYTES {
            return None;
        }
        self.get(*self.by_name[part_of_name(name)].get(name)?)
    }

    /// A topic with another name that differs only in '.' and '_'.
    pub(super) fn colliding(&self, name: &str) -> Option<&Arc<TopicImage>> {
        let part = &self.by_name[part_of_name(name)];
        let (_, id) = part.iter().find(|(other, _)| *other != name && collide(other, name))?;
        self.get(*id)
    }

    /// Number of replicas and preferred leaders on a broker.
    pub(super) fn load_of(&self, node: NodeId) -> BrokerLoad {
        self.loads.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn partition_count(&self) -> usize {
        self.loads.values().map(|load| load.leaders).sum()
    }

    /// Adds a topic, or replaces the one with the same id.
    pub(crate) fn insert(&mut self, topic: Arc<TopicImage>) {
        self.remove(topic.topic_id);
        for (node, is_first) in replicas(&topic) {
            self.loads.entry(node).or_default().add_replica(is_first);
        }
        self.len += 1;
        let names = part_mut(&mut self.by_name, part_of_name(&topic.name));
        names.insert(topic.name.clone(), topic.topic_id);
        part_mut(&mut self.by_id, part_of_id(topic.topic_id)).insert(topic.topic_id, topic);
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicImage>> {
        self.get(id)?;
        let topic = part_mut(&mut self.by_id, part_of_id(id)).remove(&id)?;
        part_mut(&mut self.by_name, part_of_name(&topic.name)).remove(&topic.name);
        self.len -= 1;
        for (node, is_first) in replicas(&topic) {
            self.loads.entry(node).or_default().remove_replica(is_first);
        }
        self.loads.retain(|_, load| load.replicas > 0);
        Some(topic)
    }

    /// The topics that differ from `before`. The cost depends on the number of changes, not on the number of
    /// topics.
    pub(super) fn changes_since(&self, before: &Self) -> Vec<TopicChange> {
        let parts = before.by_id.iter().zip(&*self.by_id).filter(|(before, now)| !Arc::ptr_eq(before, now));
        parts.flat_map(|(before, now)| changes_of_part(before, now)).collect()
    }
}

/// Walks both maps side by side, because a look-up of each topic would cost several times as much.
fn changes_of_part(
    before: &BTreeMap<Uuid, Arc<TopicImage>>,
    now: &BTreeMap<Uuid, Arc<TopicImage>>,
) -> Vec<TopicChange> {
    let gone = |(_, topic): (_, &Arc<TopicImage>)| TopicChange { before: Some(Arc::clone(topic)), now: None };
    let (mut earlier, mut deleted, mut changed) = (before.iter().peekable(), Vec::new(), Vec::new());
    for (id, topic) in now {
        deleted.extend(std::iter::from_fn(|| earlier.next_if(|(other, _)| *other < id)).map(gone));
        let before = earlier.next_if(|(other, _)| *other == id).map(|(_, before)| before);
        if !before.is_some_and(|before| Arc::ptr_eq(before, topic)) {
            changed.push(TopicChange { before: before.cloned(), now: Some(Arc::clone(topic)) });
        }
    }
    deleted.into_iter().chain(earlier.map(gone)).chain(changed).collect()
}

/// Serializes the topics as a map from ids to topics.
impl Serialize for Topics {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len))?;
        for topic in self.iter() {
            map.serialize_entry(&topic.topic_id, topic)?;
        }
        map.end()
    }
}

/// The node of each replica, and whether it is the preferred leader.
fn replicas(topic: &TopicImage) -> impl Iterator<Item = (NodeId, bool)> {
    let places = topic.partitions.iter().flat_map(|partition| partition.replicas.iter().enumerate());
    places.map(|(at, place)| (place.node, at == 0))
}

fn part_of_id(id: Uuid) -> usize {
    usize::from(id.as_bytes()[0])
}

/// Maps '.' to '_', which are the same in the names of Kafka's metrics.
fn plain(byte: u8) -> u8 {
    if byte == b'.' { b'_' } else { byte }
}

/// Whether two names differ only in '.' and '_'.
fn collide(a: &str, b: &str) -> bool {
    a.bytes().map(plain).eq(b.bytes().map(plain))
}

/// FNV-1a, folded to a byte.
fn part_of_name(name: &str) -> usize {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = name.bytes().map(plain).fold(0x811c_9dc5, step);
    (hash ^ (hash >> 8) ^ (hash >> 16) ^ (hash >> 24)) as usize % PARTS
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::{GroupId, ReplicaId};

    use super::*;
    use crate::controller::image::{PartitionImage, ReplicaAssignment};

    fn topic(number: u64, name: &str, nodes: &[i32]) -> Arc<TopicImage> {
        let place = |node: &i32| ReplicaAssignment { node: NodeId(*node), replica: ReplicaId(*node as u64) };
        let replicas = nodes.iter().map(place).collect();
        let partition = PartitionImage { group: GroupId(number), replicas, founders: Vec::new() };
        Arc::new(TopicImage {
            name: name.to_owned(),
            topic_id: Uuid::from_u64_pair(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number),
            partitions: vec![partition],
            configs: BTreeMap::new(),
        })
    }

    fn many(count: u64) -> Topics {
        let mut topics = Topics::default();
        (0..count).for_each(|number| topics.insert(topic(number, &format!("t{number}"), &[1, 2])));
        topics
    }

    #[test]
    fn a_change_copies_and_compares_only_its_own_part() {
        let before = many(10_000);
        let mut now = before.clone();
        now.insert(topic(10_000, "new", &[1]));
        let shared = |a: &Topics, b: &Topics| {
            let same = a.by_id.iter().zip(&*b.by_id).filter(|(a, b)| Arc::ptr_eq(a, b)).count();
            same + a.by_name.iter().zip(&*b.by_name).filter(|(a, b)| Arc::ptr_eq(a, b)).count()
        };
        assert_eq!(shared(&before, &now), 2 * PARTS - 2);
        let largest =
            now.by_id.iter().map(|part| part.len()).chain(now.by_name.iter().map(|part| part.len()));
        assert!(largest.max() < Some(100), "about 40 are expected in each part");
        let [change] = &now.changes_since(&before)[..] else { panic!("one topic is new") };
        assert_eq!((change.before.is_none(), &*change.now.as_ref().unwrap().name), (true, "new"));
    }

    #[test]
    fn changes_include_new_deleted_and_replaced_topics() {
        let before = many(100);
        let mut now = before.clone();
        let deleted = now.named("t5").unwrap().topic_id;
        now.remove(deleted);
        now.insert(topic(6, "t6", &[3]));
        now.insert(topic(700, "t700", &[3]));
        let named = |topic: &Option<Arc<TopicImage>>| topic.as_ref().map(|topic| topic.name.clone());
        let mut changes: Vec<_> = now
            .changes_since(&before)
            .iter()
            .map(|change| (named(&change.before), named(&change.now)))
            .collect();
        changes.sort();
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(changes, [(None, text("t700")), (text("t5"), None), (text("t6"), text("t6"))]);
        assert!(now.changes_since(&now.clone()).is_empty());
    }

    #[test]
    fn loads_follow_the_topics() {
        let mut topics = many(3);
        topics.insert(topic(1, "t1", &[2, 3]));
        let load = |leaders, replicas| BrokerLoad { leaders, replicas };
        assert_eq!([1, 2, 3].map(|node| topics.load_of(NodeId(node))), [load(2, 2), load(1, 3), load(0, 1)]);
        for id in topics.iter().map(|topic| topic.topic_id).collect::<Vec<_>>() {
            topics.remove(id);
        }
        assert_eq!(topics, Topics::default());
    }

    #[test]
    fn dots_and_underscores_collide() {
        let mut topics = many(1000);
        topics.insert(topic(5000, "a.b_c", &[1]));
        assert_eq!(topics.colliding("a_b.c").map(|topic| &*topic.name), Some("a.b_c"));
        assert!(topics.colliding("a.b_c").is_none(), "a topic does not collide with itself");
        assert!(topics.colliding("a-b_c").is_none() && topics.colliding("a.b_c.d").is_none());
    }

    #[test]
    fn topics_are_stored_as_a_map() {
        let topics = many(500);
        let map: BTreeMap<Uuid, Arc<TopicImage>> =
            topics.iter().map(|topic| (topic.topic_id, Arc::clone(topic))).collect();
        assert!(postcard::to_vec(&topics).unwrap() == postcard::to_vec(&map).unwrap());
        assert!(Topics::from_stored(map) == Some(topics));
    }
}
