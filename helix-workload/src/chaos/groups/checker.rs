//! Checks what coordinators return to the members and observers of groups. Pure, except for the times of
//! observations.
//!
//! Committed offsets must never decrease or disappear. This holds even though members change: a member
//! commits only offsets after those that were committed when it received the partition. The coordinator
//! refuses commits of the previous owner as soon as the next generation starts, and the members of that
//! generation fetch the offsets afterwards.
//!
//! There is one exception in librdkafka itself: when a coordinator moves, the library may retry an automatic
//! commit after a later one has succeeded (`retry.backoff.ms`), and reports them to its callbacks in that
//! order. The committed offset may then be as low as the retried one.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use serde::Serialize;

use super::delivered::Delivered;
use crate::groups::observer::GroupDescription;

/// The largest number of examples to keep.
const EXAMPLES: usize = 10;

/// Counts of everything, and examples of errors.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct GroupCounts {
    /// Offsets whose commit was acknowledged, by partition.
    pub commits: u64,
    /// Times that the offsets of a group were fetched.
    pub looks: u64,
    /// Times that a member received or lost an assignment.
    pub rebalances: u64,
    /// Assignments of our own members, whose generations are known.
    pub assignments: u64,
    /// Times that a stable group was described.
    pub described: u64,
    /// Times that a group changed to the consumer protocol, and kept a member.
    pub migrations_to_consumer: u64,
    /// The same for the classic protocol.
    pub migrations_to_classic: u64,
    /// Records delivered.
    pub delivered: u64,
    /// Those of them that had been delivered to the group before.
    pub repeated: u64,
    /// Automatic commits that librdkafka retried after later ones.
    pub overtaken: u64,
    /// Committed offsets that were lower than before.
    pub went_back: u64,
    /// Committed offsets that had disappeared.
    pub vanished: u64,
    /// Partitions that two members owned in one generation.
    pub owned_twice: u64,
    /// Members that ended with a fatal error of their library while faults were active.
    pub given_up: u64,
    /// Responses to members that Kafka would not send.
    pub refused: u64,
    /// Descriptions of the first few errors.
    pub examples: Vec<String>,
}

impl GroupCounts {
    /// A description of the errors; empty if there are none.
    pub fn violations(&self) -> Vec<String> {
        let counts = [
            (self.went_back, "committed offsets went back"),
            (self.vanished, "committed offsets disappeared"),
            (self.owned_twice, "partitions were owned twice in one generation"),
            (self.refused, "invalid responses to members"),
        ];
        let found: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        if found.is_empty() {
            return Vec::new();
        }
        vec![format!("consumer groups: {}:\n{}", found.join(", "), self.examples.join("\n"))]
    }
}

/// The known committed offsets by partition.
pub type CommittedOffsets = BTreeMap<i32, i64>;

/// A committed offset that was lower than one seen before.
#[derive(Debug)]
struct StepBack {
    partition: i32,
    to: i64,
    text: String,
}

#[derive(Debug, Default)]
struct Group {
    name: String,
    /// The highest offset known to be committed.
    committed: CommittedOffsets,
    /// By partition, the lowest offset that the library committed after a higher one.
    overtaken: CommittedOffsets,
    steps_back: Vec<StepBack>,
    /// The owner of each partition in each generation.
    owners: HashMap<(i32, i32), String>,
    delivered: BTreeMap<i32, Delivered>,
    /// The last description of the group, and when it was requested.
    described: Option<(Instant, GroupDescription)>,
}

/// The state of all groups, as seen by members and observers.
#[derive(Debug)]
pub struct GroupChecker {
    groups: Vec<Group>,
    partitions: i32,
    counts: GroupCounts,
}

impl GroupChecker {
    /// Starts without any knowledge.
    pub fn new(names: &[&str], partitions: i32) -> Self {
        let group = |name: &&str| Group { name: (*name).to_owned(), ..Group::default() };
        Self { groups: names.iter().map(group).collect(), partitions, counts: GroupCounts::default() }
    }

    /// The counts so far.
    ///
    /// Call this at the end of the run: librdkafka may report the retried commit that explains a lower offset
    /// only after the offset was seen.
    pub fn counts(&self) -> GroupCounts {
        let mut counts = self.counts.clone();
        for group in &self.groups {
            let own =
                |step: &&StepBack| group.overtaken.get(&step.partition).is_none_or(|low| step.to < *low);
            for step in group.steps_back.iter().filter(own) {
                counts.went_back += 1;
                if counts.examples.len() < EXAMPLES {
                    counts.examples.push(format!("group {}: {}", group.name, step.text));
                }
            }
        }
        counts
    }

    /// The offsets known to be committed now. Take them before asking the coordinator, and pass them to
    /// [`GroupChecker::offsets_fetched`].
    pub fn committed(&self, group: usize) -> CommittedOffsets {
        self.groups[group].committed.clone()
    }

    /// Records that a commit was acknowledged.
    pub fn acknowledged(&mut self, group: usize, partition: i32, offset: i64) {
        self.counts.commits += 1;
        let known = self.groups[group].committed.entry(partition).or_insert(offset);
        *known = (*known).max(offset);
    }

    /// The same for an automatic commit of librdkafka, which may complete after a later one.
    pub fn acknowledged_to_library(&mut self, group: usize, partition: i32, offset: i64) {
        let known = &mut self.groups[group];
        if known.committed.get(&partition).is_some_and(|known| *known > offset) {
            self.counts.overtaken += 1;
            let lowest = known.overtaken.entry(partition).or_insert(offset);
            *lowest = offset.min(*lowest);
            known.committed.insert(partition, offset);
        }
        self.acknowledged(group, partition, offset);
    }

    /// Checks offsets that `who` fetched from a coordinator. `before` are the offsets that were known before
    /// the request.
    pub fn offsets_fetched(
        &mut self,
        group: usize,
        who: &str,
        before: &CommittedOffsets,
        now: &CommittedOffsets,
    ) {
        self.counts.looks += 1;
        for (partition, known) in before {
            match now.get(partition) {
                Some(offset) if offset >= known => {}
                Some(offset) if *offset >= 0 => {
                    let text = format!("{who} sees {offset} for partition {partition} after {known}");
                    let step = StepBack { partition: *partition, to: *offset, text };
                    self.groups[group].steps_back.push(step);
                }
                _ => {
                    self.counts.vanished += 1;
                    self.example(
                        group,
                        &format!("{who} sees nothing for partition {partition} after {known}"),
                    );
                }
            }
        }
        for (partition, offset) in now.iter().filter(|(_, offset)| **offset >= 0) {
            let known = self.groups[group].committed.entry(*partition).or_insert(*offset);
            *known = (*known).max(*offset);
        }
    }

    /// Records that a member received or lost an assignment.
    pub fn rebalanced(&mut self) {
        self.counts.rebalances += 1;
    }

    /// Records the partitions that a member owns in a generation.
    pub fn owns(&mut self, group: usize, generation: i32, member: &str, partitions: &[i32]) {
        self.counts.assignments += 1;
        for partition in partitions {
            let owner = self.groups[group].owners.entry((generation, *partition));
            let owner = owner.or_insert_with(|| member.to_owned()).clone();
            if owner != member {
                self.counts.owned_twice += 1;
                self.example(
                    group,
                    &format!("{owner} and {member} own partition {partition} in generation {generation}"),
                );
            }
        }
    }

    /// Checks the description of a group that was requested at `requested_at`.
    pub(crate) fn described(&mut self, group: usize, requested_at: Instant, described: GroupDescription) {
        self.count_migration(group, &described);
        self.counts.described += u64::from(described.is_stable());
        // With the consumer protocol, members own partitions during a rebalance too.
        if described.is_stable() || described.has_consumer_protocol {
            let mut owners: BTreeMap<i32, &str> = BTreeMap::new();
            let mut twice = Vec::new();
            for (member, partitions) in &described.members {
                for partition in partitions {
                    if let Some(other) = owners.insert(*partition, member) {
                        twice.push(format!(
                            "{other} and {member} own partition {partition} in the state {}",
                            described.state
                        ));
                    }
                }
            }
            self.counts.owned_twice += twice.len() as u64;
            for text in twice {
                self.example(group, &text);
            }
        }
        self.groups[group].described = Some((requested_at, described));
    }

    fn count_migration(&mut self, group: usize, now: &GroupDescription) {
        let Some((_, before)) = &self.groups[group].described else { return };
        let has_stayed = |id: &String| before.members.iter().any(|(earlier, _)| earlier == id);
        if now.members.iter().any(|(id, _)| has_stayed(id)) {
            match (before.has_consumer_protocol, now.has_consumer_protocol) {
                (false, true) => self.counts.migrations_to_consumer += 1,
                (true, false) => self.counts.migrations_to_classic += 1,
                _ => {}
            }
        }
    }

    /// Records a response that Kafka would not send.
    pub fn refused(&mut self, group: usize, text: &str) {
        self.counts.refused += 1;
        self.example(group, text);
    }

    /// Records that a member ended with a fatal error while faults were active. This is possible in Kafka
    /// too: a delayed request of an earlier member with the same name may have replaced the member.
    pub fn given_up(&mut self) {
        self.counts.given_up += 1;
    }

    /// Records that a member received a record.
    pub fn delivered(&mut self, group: usize, partition: i32, offset: u64) {
        self.counts.delivered += 1;
        if !self.groups[group].delivered.entry(partition).or_default().add(offset) {
            self.counts.repeated += 1;
        }
    }

    /// The first offset below `end` that no member received.
    pub fn first_missing(&self, group: usize, partition: i32, end: u64) -> Option<u64> {
        match self.groups[group].delivered.get(&partition) {
            Some(delivered) => delivered.first_missing(end),
            None => Delivered::default().first_missing(end),
        }
    }

    /// Why the group is not stable with this many members that own all partitions, if so. Only a description
    /// requested after `since` counts.
    pub fn unstable(&self, group: usize, members: usize, since: Instant) -> Option<String> {
        let Some((_, described)) =
            self.groups[group].described.as_ref().filter(|(requested_at, _)| *requested_at > since)
        else {
            return Some("its coordinator has not responded".into());
        };
        let owned: usize = described.members.iter().map(|(_, partitions)| partitions.len()).sum();
        let is_whole = described.is_stable()
            && described.members.len() == members
            && i32::try_from(owned) == Ok(self.partitions);
        (!is_whole).then(|| {
            let (state, there) = (&described.state, described.members.len());
            format!("{state} with {there} of {members} members, which own {owned} partitions")
        })
    }

    fn example(&mut self, group: usize, text: &str) {
        if self.counts.examples.len() < EXAMPLES {
            self.counts.examples.push(format!("group {}: {text}", self.groups[group].name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checker() -> GroupChecker {
        GroupChecker::new(&["a", "b"], 2)
    }

    fn offsets(offset: i64) -> CommittedOffsets {
        CommittedOffsets::from([(0, offset)])
    }

    #[test]
    fn increasing_offsets_are_correct_and_recorded() {
        let mut checker = checker();
        let before = checker.committed(0);
        checker.offsets_fetched(0, "x", &before, &offsets(5));
        checker.acknowledged(0, 0, 7);
        checker.acknowledged(0, 0, 6);
        let before = checker.committed(0);
        assert_eq!(before, offsets(7));
        checker.offsets_fetched(0, "x", &before, &offsets(7));
        assert!(checker.counts().violations().is_empty());
    }

    #[test]
    fn an_offset_that_decreases_or_disappears_is_found() {
        let mut checker = checker();
        checker.acknowledged(0, 0, 7);
        let before = checker.committed(0);
        checker.offsets_fetched(0, "x", &before, &offsets(6));
        checker.offsets_fetched(0, "x", &before, &offsets(-1));
        checker.offsets_fetched(0, "x", &before, &CommittedOffsets::new());
        let counts = checker.counts();
        assert_eq!((counts.went_back, counts.vanished), (1, 2));
        assert!(counts.violations()[0].contains("group a: x sees 6 for partition 0 after 7"));
    }

    #[test]
    fn a_retried_automatic_commit_explains_a_lower_offset() {
        let mut checker = checker();
        checker.acknowledged_to_library(0, 0, 7);
        let before = checker.committed(0);
        checker.offsets_fetched(0, "x", &before, &offsets(5));
        assert_eq!(checker.counts().went_back, 1, "the retried commit is not known yet");
        checker.acknowledged_to_library(0, 0, 5);
        assert_eq!((checker.counts().went_back, checker.counts().overtaken), (0, 1));
        assert_eq!(checker.committed(0), offsets(5));
        checker.offsets_fetched(0, "x", &before, &offsets(4));
        assert_eq!(checker.counts().went_back, 1, "lower than any commit");
    }

    #[test]
    fn a_response_may_lack_commits_acknowledged_after_the_request() {
        let mut checker = checker();
        checker.acknowledged(0, 0, 7);
        let before = checker.committed(0);
        checker.acknowledged(0, 0, 8);
        checker.offsets_fetched(0, "x", &before, &offsets(7));
        assert!(checker.counts().violations().is_empty());
        assert_eq!(checker.committed(0), offsets(8));
    }

    #[test]
    fn a_partition_has_one_owner_in_a_generation() {
        let mut checker = checker();
        checker.owns(0, 1, "m", &[0, 1]);
        checker.owns(0, 1, "m", &[0]);
        checker.owns(0, 2, "n", &[0]);
        checker.owns(1, 1, "n", &[0]);
        assert_eq!(checker.counts().owned_twice, 0);
        checker.owns(0, 2, "m", &[0, 1]);
        assert_eq!(checker.counts().owned_twice, 1);
    }

    fn described(state: &str, shares: &[&[i32]]) -> GroupDescription {
        let member = |(at, share): (usize, &&[i32])| (format!("m{at}"), share.to_vec());
        let members = shares.iter().enumerate().map(member).collect();
        GroupDescription { state: state.into(), has_consumer_protocol: false, members }
    }

    fn of_consumers(state: &str, shares: &[&[i32]]) -> GroupDescription {
        GroupDescription { has_consumer_protocol: true, ..described(state, shares) }
    }

    #[test]
    fn a_group_of_the_consumer_protocol_never_has_two_owners() {
        let mut checker = checker();
        checker.described(0, Instant::now(), of_consumers("Reconciling", &[&[0], &[0]]));
        assert_eq!(checker.counts().owned_twice, 1);
    }

    #[test]
    fn a_migration_counts_only_if_a_member_stays() {
        let mut checker = checker();
        let mut migrations_after = |description| {
            checker.described(0, Instant::now(), description);
            (checker.counts().migrations_to_consumer, checker.counts().migrations_to_classic)
        };
        assert_eq!(migrations_after(described("Empty", &[])), (0, 0));
        assert_eq!(migrations_after(of_consumers("Stable", &[&[0, 1]])), (0, 0));
        assert_eq!(migrations_after(described("Stable", &[&[0, 1]])), (0, 1));
        assert_eq!(migrations_after(of_consumers("Stable", &[&[0, 1]])), (1, 1));
    }

    #[test]
    fn a_stable_group_owns_every_partition_once() {
        let mut checker = checker();
        let since = Instant::now();
        let later = since + std::time::Duration::from_secs(1);
        assert!(checker.unstable(0, 2, since).is_some());
        checker.described(0, later, described("Stable", &[&[0], &[1]]));
        assert_eq!(checker.unstable(0, 2, since), None);
        assert!(checker.unstable(0, 3, since).is_some(), "one is missing");
        assert!(checker.unstable(0, 2, later).is_some(), "the description is too old");
        checker.described(0, later, described("PreparingRebalance", &[&[0], &[0]]));
        assert_eq!(checker.counts().owned_twice, 0, "no partition has an owner during a rebalance");
        checker.described(0, later, described("Stable", &[&[0], &[0]]));
        assert_eq!(checker.counts().owned_twice, 1);
    }

    #[test]
    fn a_record_that_no_member_received_is_missing() {
        let mut checker = checker();
        assert_eq!(checker.first_missing(0, 1, 1), Some(0));
        checker.delivered(0, 1, 0);
        checker.delivered(0, 1, 0);
        assert_eq!(checker.first_missing(0, 1, 1), None);
        assert_eq!(checker.first_missing(1, 1, 1), Some(0), "another group");
        assert_eq!((checker.counts().delivered, checker.counts().repeated), (2, 1));
    }
}
