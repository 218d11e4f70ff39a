//! What is stored of one member, and its steps towards its target. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::config::group::assignment::Assignor;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The most topics or partitions that one member may list. In memory each takes many times its bytes.
pub const MAX_LISTED: usize = 500_000;
/// What a partition takes in a target, an assignment, the set of held ones, and a record.
pub(super) const PARTITION_BYTES: usize = 160;

/// A topic's id and a number.
pub type Partition = (Uuid, i32);
pub type Partitions = BTreeSet<Partition>;

/// The numbers of these partitions by topic.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    partitions.into_iter().for_each(|(id, number)| topics.entry(*id).or_default().push(*number));
    topics
}

/// A regular expression. It matches only the topics that its user may see.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pattern {
    pub text: String,
    pub principal: String,
}

/// What a member of the classic protocol has sent in its JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Classic {
    pub(super) session_timeout_ms: i32,
    /// Name and metadata of each, the preferred one first.
    pub(super) protocols: Vec<(String, Vec<u8>)>,
}

/// Who a member is, and what it wants.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub(super) rebalance_timeout_ms: i32,
    pub topics: Arc<BTreeSet<String>>,
    pub pattern: Option<Pattern>,
    pub(super) assignor: Option<Assignor>,
    pub classic: Option<Classic>,
}

impl Subscription {
    /// The size of those parts that can be large.
    pub(super) fn len_bytes(&self) -> usize {
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols = protocols.map(|(name, metadata)| name.len() + metadata.len());
        let texts =
            [&self.client_id].into_iter().chain(&self.instance).chain(&self.rack).chain(&*self.topics);
        let texts = texts.chain(self.pattern.iter().map(|pattern| &pattern.text));
        texts.map(|text| text.len() + 1).chain(protocols).sum()
    }

    /// Whether the assignors see no difference.
    pub(super) fn wants_the_same(&self, other: &Self) -> bool {
        (&self.topics, &self.pattern, &self.rack, self.assignor)
            == (&other.topics, &other.pattern, &other.rack, other.assignor)
    }
}

/// What a member has, and what it is to have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub epoch: i32,
    /// The epoch that the member has until it learns of the current one.
    pub(super) previous_epoch: i32,
    /// Each with the epoch in which the member got it.
    pub(crate) assigned: BTreeMap<Partition, i32>,
    /// The member was told to give these up, and has not confirmed that.
    pub(super) revoking: BTreeMap<Partition, i32>,
    pub target: Partitions,
}

impl Assignment {
    /// The partitions that no other member may get.
    pub fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// The epoch since which the member holds a partition.
    pub(super) fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned.get(partition).or_else(|| self.revoking.get(partition)).copied()
    }

    /// A member reaches the target's epoch only when it has nothing outside its target.
    pub(super) fn is_reconciled(&self, target_epoch: i32) -> bool {
        self.epoch == target_epoch && self.revoking.is_empty() && self.assigned.len() == self.target.len()
    }

    /// Whether [`Self::step`] has something to tell the member.
    pub(super) fn can_step(&self, target_epoch: i32, held: &Partitions) -> bool {
        !self.is_reconciled(target_epoch)
            && (self.epoch != target_epoch || !self.revoking.is_empty() || !self.target.is_subset(held))
    }

    /// Goes as far towards the target as possible, and returns whether that has changed anything. `held` has
    /// the partitions of all members. `client_epoch` and `owned` are what the member has reported.
    pub(super) fn step(
        &mut self,
        target_epoch: i32,
        (client_epoch, owned): (i32, Option<&Partitions>),
        held: &mut Partitions,
    ) -> bool {
        if !self.can_step(target_epoch, held) || !self.release(owned, held) {
            return false;
        }
        let assigned = std::mem::take(&mut self.assigned).into_iter();
        (self.assigned, self.revoking) = assigned.partition(|(partition, _)| self.target.contains(partition));
        if !self.release(owned, held) {
            return true;
        }
        if self.epoch != target_epoch {
            (self.previous_epoch, self.epoch) = (client_epoch, target_epoch);
        }
        let free = self.target.iter().filter(|partition| held.insert(**partition));
        self.assigned.extend(free.map(|partition| (*partition, target_epoch)));
        true
    }

    /// Frees the partitions that the member has to give up, unless it may still have one of them.
    pub(super) fn release(&mut self, owned: Option<&Partitions>, held: &mut Partitions) -> bool {
        if self.revoking.keys().any(|partition| owned.is_none_or(|owned| owned.contains(partition))) {
            return false;
        }
        for partition in std::mem::take(&mut self.revoking).keys() {
            held.remove(partition);
        }
        true
    }
}
