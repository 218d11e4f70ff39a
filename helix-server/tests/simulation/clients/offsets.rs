//! Checks the responses to members of consumer groups: who owned which partition in which generation, and
//! which offsets are committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::ledger::{Ledger, Partition};
use super::member::GROUPS_TOPIC;
use crate::witness::Path;

/// `group.initial.rebalance.delay.ms`.
const FIRST_REBALANCE: Duration = Duration::from_millis(300);

/// The knowledge of all members of all groups.
pub(crate) struct Offsets {
    ledger: Arc<Ledger>,
    /// Partitions of the topic with the groups.
    topic_partitions: i32,
    groups: Mutex<BTreeMap<String, GroupHistory>>,
    steps: AtomicU64,
}

/// The knowledge of the members of one group.
#[derive(Default)]
struct GroupHistory {
    /// Owners by generation and partition, and from when on that generation may come again.
    owners: BTreeMap<(i32, i32), (BTreeSet<String>, Option<Instant>)>,
    /// The highest offset by partition that any member knows to be committed, from its own commit or from a
    /// response.
    committed: BTreeMap<i32, i64>,
    /// By partition, when members certainly had it: from the step that gave it to them, to the one in which
    /// they
    /// sent their last accepted commit.
    held: BTreeMap<i32, BTreeMap<u64, (u64, String)>>,
    /// The partitions with a commit since the faults have ended.
    served: BTreeSet<i32>,
}

impl GroupHistory {
    fn committed(&mut self, partition: i32, offset: i64) {
        let known = self.committed.entry(partition).or_insert(offset);
        *known = offset.max(*known);
    }
}

impl Offsets {
    pub(crate) fn new(ledger: Arc<Ledger>, topic_partitions: i32) -> Arc<Self> {
        Arc::new(Self { ledger, topic_partitions, groups: Mutex::default(), steps: AtomicU64::new(0) })
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Whether an unclean recovery may have taken data of any group.
    fn has_lost(&self) -> bool {
        let partition = |number| Partition { topic: GROUPS_TOPIC.to_owned(), number };
        (0..self.topic_partitions).any(|number| self.ledger.has_lost(&partition(number)))
    }

    /// A member was assigned these partitions.
    pub(crate) fn owns(&self, group: &str, generation: i32, partitions: &[i32], member: &str) {
        self.ledger.witness().reach(Path::Generation);
        let mut groups = self.groups.lock();
        let history = groups.entry(group.to_owned()).or_default();
        // As in Kafka, an empty group without offsets is deleted, and then begins at generation 1.
        let repeats_from =
            history.committed.values().all(|it| *it < 0).then(|| Instant::now() + FIRST_REBALANCE);
        history.owners.retain(|_, (_, from)| from.is_none_or(|from| Instant::now() < from));
        for partition in partitions {
            let (owners, _) =
                history.owners.entry((generation, *partition)).or_insert((BTreeSet::new(), repeats_from));
            owners.insert(member.to_owned());
            if owners.len() > 1 && !self.has_lost() {
                self.ledger.report_violation(format!(
                    "group {group}: partition {partition} is owned by {owners:?} in generation {generation}"
                ));
            }
        }
    }

    /// Orders what members do.
    pub(crate) fn step(&self) -> u64 {
        self.steps.fetch_add(1, Ordering::Relaxed)
    }

    /// A member has had a partition during these steps.
    pub(crate) fn held(&self, group: &str, partition: i32, (since, until): (u64, u64), member: &str) {
        let mut groups = self.groups.lock();
        let held = groups.entry(group.to_owned()).or_default().held.entry(partition).or_default();
        let other = held.range(..until).rfind(|(other_since, _)| **other_since != since);
        if let Some((_, (_, other))) =
            other.filter(|(_, (other_until, _))| *other_until > since && !self.has_lost())
        {
            self.ledger.report_violation(format!(
                "group {group}: {member} and {other} have partition {partition} at once"
            ));
        }
        held.insert(since, (until, member.to_owned()));
    }

    /// Notes partitions that have an owner after the faults, and returns how many have had one.
    pub(crate) fn served(&self, group: &str, partitions: impl IntoIterator<Item = i32>) -> usize {
        let mut groups = self.groups.lock();
        let served = &mut groups.entry(group.to_owned()).or_default().served;
        served.extend(partitions);
        served.len()
    }

    /// A commit was acknowledged.
    pub(crate) fn acknowledged(&self, group: &str, partition: i32, offset: i64) {
        self.ledger.witness().reach(Path::OffsetCommit);
        self.groups.lock().entry(group.to_owned()).or_default().committed(partition, offset);
    }

    /// The offsets that are known to be committed, by partition; -1 if there is none.
    pub(crate) fn all_committed(&self, group: &str, partitions: i32) -> Vec<i64> {
        let groups = self.groups.lock();
        let history = groups.get(group);
        let committed =
            |number| history.and_then(|history| history.committed.get(&number)).copied().unwrap_or(-1);
        (0..partitions).map(committed).collect()
    }

    /// The coordinator has returned the `committed` offsets; `before` was known when it was asked.
    pub(crate) fn seen(&self, group: &str, before: &[i64], committed: &[i64]) {
        let back = before.iter().zip(committed).any(|(before, committed)| committed < before);
        if back && !self.has_lost() {
            self.ledger.report_violation(format!(
                "group {group}: {before:?} was committed, but now the coordinator returns {committed:?}"
            ));
        }
        let mut groups = self.groups.lock();
        let history = groups.entry(group.to_owned()).or_default();
        for (partition, offset) in (0..).zip(committed) {
            history.committed(partition, *offset);
        }
    }
}
