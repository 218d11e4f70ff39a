//! The ids of the topics that this cluster has deleted, from level 22 on. Pure.
//!
//! A cluster that is restored from copied data directories gives group ids out again. So an unused group id
//! doesn't prove that the history in its folder of the object store was deleted. Only the topic's id does.

use std::collections::{BTreeSet, VecDeque};

use helix_raft::GroupId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// An id is needed only until the topic's objects are deleted.
const MAX_TOPICS: usize = 10_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopics {
    /// Oldest first, each with its highest group id.
    topics: VecDeque<(Uuid, GroupId)>,
    /// A topic with a lower group id may have been deleted before the list began, or have left it.
    first_listed_group: u64,
}

impl DeletedTopics {
    pub(crate) const fn beginning_at(next_group: u64) -> Self {
        Self { topics: VecDeque::new(), first_listed_group: next_group }
    }

    pub(super) fn add(&mut self, topic_id: Uuid, last_group: GroupId) {
        if self.topics.len() >= MAX_TOPICS
            && let Some((_, group)) = self.topics.pop_front()
        {
            self.first_listed_group = self.first_listed_group.max(group.0.saturating_add(1));
        }
        self.topics.push_back((topic_id, last_group));
    }

    pub(super) const fn covers(&self, group: GroupId) -> bool {
        group.0 >= self.first_listed_group
    }

    pub fn ids(&self) -> BTreeSet<Uuid> {
        self.topics.iter().map(|(topic_id, _)| *topic_id).collect()
    }
}

#[test]
fn the_list_covers_no_group_whose_topic_it_has_dropped() {
    let mut deleted = DeletedTopics::beginning_at(5);
    assert_eq!([4, 5].map(|group| deleted.covers(GroupId(group))), [false, true]);
    for number in 5..=5 + MAX_TOPICS as u64 {
        deleted.add(Uuid::from_u128(number.into()), GroupId(number));
    }
    assert_eq!([5, 6].map(|group| deleted.covers(GroupId(group))), [false, true]);
    assert_eq!([5, 6].map(|id| deleted.ids().contains(&Uuid::from_u128(id))), [false, true]);
}
