//! The partitions that the metadata assigns to this node. Periodic work reads these and not the whole image,
//! so that its cost doesn't grow with the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use helix_raft::{GroupId, ReplicaId};
use parking_lot::Mutex;
use uuid::Uuid;

use super::{ClusterImage, PartitionImage, TopicImage};

/// A partition with its topic and its number.
pub type Named<'a> = (&'a Arc<TopicImage>, i32, &'a PartitionImage);

/// The partitions of one disk in one image, with those that are moving away.
#[derive(Clone, Default)]
pub struct HostedPartitions {
    pub image: Arc<ClusterImage>,
    numbers: BTreeMap<Uuid, Arc<[u32]>>,
    places: BTreeMap<GroupId, (Uuid, u32)>,
}

impl HostedPartitions {
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.numbers.keys().filter_map(|id| self.image.topic(*id))
    }

    /// `topic` must be of this image.
    pub fn of<'a>(&'a self, topic: &'a TopicImage) -> impl Iterator<Item = (i32, &'a PartitionImage)> {
        let numbers = self.numbers.get(&topic.topic_id).into_iter().flat_map(|it| it.iter());
        numbers.map(|number| (*number as i32, &topic.partitions[*number as usize]))
    }

    pub fn iter(&self) -> impl Iterator<Item = Named<'_>> {
        self.topics().flat_map(|topic| self.of(topic).map(move |(number, it)| (topic, number, it)))
    }

    pub fn groups_of(&self, is_wanted: fn(&TopicImage) -> bool) -> impl Iterator<Item = GroupId> {
        self.topics().filter(move |it| is_wanted(it)).flat_map(|it| self.of(it)).map(|(_, it)| it.group)
    }

    pub fn find(&self, group: GroupId) -> Option<Named<'_>> {
        let (id, number) = *self.places.get(&group)?;
        self.image.topic(id).map(|topic| (topic, number as i32, &topic.partitions[number as usize]))
    }

    pub fn is_mirror(&self, group: GroupId) -> bool {
        self.find(group).is_some_and(|(topic, ..)| topic.is_mirror())
    }

    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// Costs as much as has changed.
    fn follow(&mut self, image: &Arc<ClusterImage>, disk: ReplicaId) {
        let before = std::mem::replace(&mut self.image, Arc::clone(image));
        let mut changed = image.moves().topics_changed_since(before.moves());
        changed.extend(
            image
                .topics_changed_since(&before)
                .into_iter()
                .filter_map(|it| Some(it.now.or(it.before)?.topic_id)),
        );
        for topic in changed.iter().filter_map(|id| before.topic(*id)) {
            self.numbers.remove(&topic.topic_id);
            topic.partitions.iter().for_each(|it| _ = self.places.remove(&it.group));
        }
        for topic in changed.iter().filter_map(|id| image.topic(*id)) {
            let is_here = |(_, it): &(u32, &PartitionImage)| image.holders(it).any(|it| it.replica == disk);
            let here = Vec::from_iter((0..).zip(&topic.partitions).filter(is_here));
            self.places.extend(here.iter().map(|(number, it)| (it.group, (topic.topic_id, *number))));
            if !here.is_empty() {
                self.numbers.insert(topic.topic_id, here.iter().map(|(number, _)| *number).collect());
            }
        }
    }
}

/// Follows the image whenever it is asked.
pub struct HostedIndex {
    image: Arc<ArcSwap<ClusterImage>>,
    disk: ReplicaId,
    known: Mutex<Arc<HostedPartitions>>,
}

impl HostedIndex {
    pub fn new(image: &Arc<ArcSwap<ClusterImage>>, disk: ReplicaId) -> Arc<Self> {
        Arc::new(Self { image: Arc::clone(image), disk, known: Mutex::default() })
    }

    pub fn get(&self) -> Arc<HostedPartitions> {
        let (mut known, image) = (self.known.lock(), self.image.load_full());
        if !Arc::ptr_eq(&known.image, &image) {
            Arc::make_mut(&mut known).follow(&image, self.disk);
        }
        Arc::clone(&known)
    }
}
