//! Keeps the target of a group up to date with its members, their patterns and the cluster's topics. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::pattern::PatternError;
use helix_platform::config::group::GroupSettings;
use helix_platform::config::group::assignment::Assignor;
use helix_platform::long_work;
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use uuid::Uuid;

use super::assign::{self, Problem, Racks};
use super::call::{Cluster, ConsumerHeartbeat, Matched, Matching};
use super::member::{PARTITION_BYTES, Partitions, Pattern, Subscription};
use super::members::Members;
use super::records::Part;
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::groups::space::Space;
use crate::coordinator::machine::Now;

/// How long a new coordinator waits for the metadata that its predecessor had. After an unclean recovery it
/// may never come.
const METADATA_PATIENCE: Duration = Duration::from_secs(60);
/// What the assignors take for each pair of a subscription and a topic, and how many pairs need no room.
const PAIR_BYTES: usize = 32;
const FREE_PAIRS: usize = 500_000;
/// With many different subscriptions, a target can take seconds.
const MANY_MEMBERS: usize = 50;

impl Members {
    /// Metadata that is older than the target would take away partitions of new topics.
    fn is_behind(&self, metadata_index: u64, now: Now) -> bool {
        metadata_index < self.epochs.metadata_index
            && now.instant < self.freshness.loaded_at + METADATA_PATIENCE
    }

    /// The pattern of a member, if topics or rights may have changed since it was matched.
    pub(super) fn outdated_pattern(&self, request: &ConsumerHeartbeat) -> Option<&Pattern> {
        let pattern = self.all.get(request.member.as_str())?.subscription.pattern.as_ref();
        pattern.filter(|pattern| !self.patterns.is_current(pattern, &request.sight))
    }

    /// Asks for the topics of such a pattern.
    pub(super) fn refresh_pattern(
        &mut self,
        request: &ConsumerHeartbeat,
        cluster: &Cluster,
        now: Now,
    ) -> Option<Matching> {
        let pattern = self
            .outdated_pattern(request)
            .filter(|_| !self.is_behind(request.sight.metadata_index, now))?
            .clone();
        if self.patterns.renew(&pattern, &request.sight, &cluster.image) {
            return None;
        }
        let (expression, image) = (self.patterns.begin(&pattern)?, Arc::clone(&cluster.image));
        Some(Matching {
            group: request.group.clone(),
            earlier: self.patterns.earlier(&pattern, &request.sight),
            pattern,
            expression,
            sight: request.sight.clone(),
            image,
        })
    }

    /// Takes the answer, unless the pattern has gone meanwhile.
    pub(super) fn pattern_refreshed(&mut self, mut matched: Matched, space: &Space<'_>, now: Now) {
        if !self.patterns.can_store(&matched) {
            let (group, error) = (format!("{:.200}", space.group), GroupError::TooManyMatches);
            tracing::warn!(group, %error, "a pattern gains no topics");
            matched.topics = Err(PatternError::TooLarge);
        }
        let pattern = &matched.matching.pattern;
        if self.patterns.is_matching(pattern) {
            let growth = matched.bytes().saturating_sub(self.patterns.bytes_of(pattern));
            self.set_matches(matched, space.admit(growth, true).is_ok(), now);
        }
    }

    pub(super) fn set_matches(&mut self, matched: Matched, has_room: bool, now: Now) {
        if self.patterns.finish(matched, has_room) {
            self.changed.insert(Part::Matches);
            self.raise_epoch(now);
        }
    }

    /// The names of the topics that a member subscribes to.
    pub(super) fn topics_of<'a>(
        &'a self,
        subscription: &'a Subscription,
    ) -> impl Iterator<Item = &'a String> {
        let matched = subscription.pattern.as_ref().and_then(|pattern| self.patterns.matches.get(pattern));
        subscription.topics.iter().chain(matched.into_iter().flatten())
    }

    /// The assignor that most members name.
    pub(super) fn assignor(&self, settings: &GroupSettings) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for assignor in self.all.values().filter_map(|member| member.subscription.assignor) {
            *votes.entry(assignor).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map_or(settings.assignor, |(assignor, _)| assignor)
    }

    /// Computes a new target if one is needed, at most once in each interval.
    pub(super) fn refresh_target(&mut self, cluster: &Cluster, space: &Space<'_>, now: Now) {
        let has_changed = self.epochs.group != self.epochs.target;
        if (!has_changed && self.freshness.topics_index == Some(cluster.metadata_index))
            || now.instant < self.freshness.next_at
            || self.is_behind(cluster.metadata_index, now)
        {
            return;
        }
        self.freshness.next_at = now.instant + cluster.settings.assignment_interval;
        if space.admit(self.matched_pairs().saturating_sub(FREE_PAIRS) * PAIR_BYTES, true).is_err() {
            return self.drop_unused_patterns();
        }
        self.freshness.topics_index = Some(cluster.metadata_index);
        if self.all.len() < MANY_MEMBERS {
            self.compute_target(cluster, space, now);
        } else {
            long_work::run(|| self.compute_target(cluster, space, now));
        }
    }

    fn compute_target(&mut self, cluster: &Cluster, space: &Space<'_>, now: Now) {
        let has_changed = self.epochs.group != self.epochs.target;
        let (ids, mut problem) = self.problem(&cluster.image);
        self.fit(&ids, &mut problem, space);
        let topics_checksum = checksum(&ids, &problem);
        if !has_changed && topics_checksum == self.epochs.topics_checksum {
            return;
        }
        if !has_changed {
            self.raise_epoch(now);
        }
        self.drop_unused_patterns();
        let counts = problem.topics.iter().map(|topic| topic.partitions.len());
        self.targeted_topics = ids.iter().copied().zip(counts).filter(|(_, count)| *count > 0).collect_map();
        let targets = if self.are_sharing {
            let before =
                Vec::from_iter(self.in_order().into_iter().map(|id| &self.all[id].assignment.target));
            assign::simple::solve(&ids, &problem, &before)
        } else {
            self.targets_of(&ids, assign::solve(self.assignor(&cluster.settings), &problem))
        };
        self.targeted = targets.iter().map(Partitions::len).sum();
        self.set_targets(targets);
        let epochs = &mut self.epochs;
        (epochs.target, epochs.metadata_index, epochs.topics_checksum) =
            (epochs.group, cluster.metadata_index, topics_checksum);
        self.changed.insert(Part::Epochs);
    }

    /// The checksum of the topics, if the target gives each of their partitions to a subscriber, and has no
    /// others.
    pub(super) fn checksum_if_complete(&self, image: &ClusterImage) -> Option<u32> {
        let check = || {
            let (ids, problem) = self.problem(image);
            let units = || problem.topics.iter().flat_map(|topic| &topic.partitions);
            let targeted: usize = self.all.values().map(|member| member.assignment.target.len()).sum();
            let are_subscribed = self.all.values().all(|member| {
                let mut topics = member.assignment.target.iter().filter_map(|(id, _)| image.topic(*id));
                topics.all(|topic| member.subscription.topics.contains(&topic.name[..]))
            });
            let is_complete = units().count() == targeted && units().all(|unit| unit.owner.is_some());
            (are_subscribed && is_complete).then(|| checksum(&ids, &problem))
        };
        if self.all.len() < MANY_MEMBERS { check() } else { long_work::run(check) }
    }

    /// Leaves out new partitions until the group has room for them. The others are still assigned. Each
    /// committed offset stands for the room of one partition.
    fn fit(&mut self, ids: &[Uuid], problem: &mut Problem, space: &Space<'_>) {
        let copies = |topic: &assign::Topic| if self.are_sharing { topic.classes.len() } else { 1 };
        let partitions: usize =
            problem.topics.iter().map(|topic| topic.partitions.len() * copies(topic)).sum();
        let growth = partitions.saturating_sub(self.targeted.max(space.offsets)) * PARTITION_BYTES;
        self.freshness.lacks_room = space.admit(growth, true).is_err();
        if self.freshness.lacks_room {
            self.freshness.topics_index = None;
            for (id, topic) in ids.iter().zip(&mut problem.topics) {
                topic.partitions.truncate(self.targeted_topics.get(id).copied().unwrap_or(0));
                if self.are_sharing {
                    topic.classes = topic.classes.first().copied().into_iter().collect();
                }
            }
        }
    }

    /// The group holds the topics of a pattern once, but the assignors for each list of names beside it.
    fn matched_pairs(&self) -> usize {
        let subscriptions = self.all.values().map(|member| &member.subscription);
        // Equal lists are shared.
        let classes: BTreeSet<_> = subscriptions
            .filter_map(|it| Some((Arc::as_ptr(&it.topics), it.pattern.as_ref()?)))
            .collect_set();
        classes
            .into_iter()
            .filter_map(|(_, pattern)| self.patterns.matches.get(pattern))
            .map(BTreeSet::len)
            .sum()
    }

    /// The members in the assignors' order: a static member keeps its place when its id changes.
    fn in_order(&self) -> Vec<&str> {
        let mut order: Vec<_> =
            self.all.iter().map(|(id, it)| (it.subscription.instance.as_deref(), &**id)).collect();
        order.sort_unstable_by_key(|&(instance, id)| (instance.is_none(), instance, id));
        order.into_iter().map(|(_, id)| id).collect()
    }

    /// The input of the assignors, and the ids of its topics.
    fn problem(&self, image: &ClusterImage) -> (Vec<Uuid>, Problem) {
        let members: Vec<_> = self.in_order().into_iter().map(|id| &self.all[id]).collect();
        let racks: BTreeSet<&str> = members.iter().filter_map(|it| it.subscription.rack.as_deref()).collect();
        let racks: Vec<&str> = racks.into_iter().collect();
        let mut alike: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (number, member) in members.iter().enumerate() {
            alike
                .entry((&member.subscription.topics, &member.subscription.pattern))
                .or_default()
                .push(number);
        }
        let classes: Vec<Vec<usize>> = alike.into_values().collect();
        let mut topics: BTreeMap<Uuid, assign::Topic> = BTreeMap::new();
        for (class, numbers) in classes.iter().enumerate() {
            for topic in
                self.topics_of(&members[numbers[0]].subscription).filter_map(|name| image.topic_named(name))
            {
                topics
                    .entry(topic.topic_id)
                    .or_insert_with(|| describe(topic, image, &racks))
                    .classes
                    .insert(class);
            }
        }
        for (number, member) in members.iter().enumerate() {
            for (id, partition) in &member.assignment.target {
                if let Some(found) =
                    topics.get_mut(id).and_then(|topic| topic.partitions.get_mut(*partition as usize))
                {
                    found.owner = Some(number);
                }
            }
        }
        let member_racks = members.iter().map(|it| bit_of(it.subscription.rack.as_deref(), &racks)).collect();
        let (ids, topics) = topics.into_iter().unzip();
        (ids, Problem { member_racks, classes, topics })
    }

    /// `owners` has the number of a member for each partition of each topic.
    fn targets_of(&self, ids: &[Uuid], owners: Vec<Vec<usize>>) -> Vec<Partitions> {
        let mut targets = vec![Partitions::new(); self.all.len()];
        for (id, owners) in ids.iter().zip(owners) {
            for (partition, owner) in (0..).zip(owners) {
                targets[owner].insert((*id, partition));
            }
        }
        targets
    }

    fn set_targets(&mut self, targets: Vec<Partitions>) {
        let order: Vec<String> = self.in_order().into_iter().map(str::to_owned).collect();
        for (id, target) in order.into_iter().zip(targets) {
            if let Some(member) = self.all.get_mut(id.as_str()).filter(|it| it.assignment.target != target) {
                member.assignment.target = target;
                self.changed.insert(Part::Assignment(id));
            }
        }
    }
}

/// None for a rack without members, and for all but the first 64.
fn bit_of(rack: Option<&str>, racks: &[&str]) -> Racks {
    let place = rack.and_then(|rack| racks.binary_search(&rack).ok());
    place.and_then(|place| Racks::checked_shl(1, place as u32)).unwrap_or(0)
}

fn describe(topic: &TopicImage, image: &ClusterImage, racks: &[&str]) -> assign::Topic {
    let partitions = topic.partitions.iter().map(|partition| {
        let nodes = partition.replicas.iter().filter_map(|replica| image.broker(replica.node));
        let racks = nodes.fold(0, |bits, node| bits | bit_of(node.rack.as_deref(), racks));
        assign::Unit { racks, owner: None }
    });
    assign::Topic { classes: BTreeSet::new(), partitions: partitions.collect() }
}

fn checksum(ids: &[Uuid], problem: &Problem) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for (id, topic) in ids.iter().zip(&problem.topics) {
        hasher.update(id.as_bytes());
        topic.partitions.iter().for_each(|partition| hasher.update(&partition.racks.to_le_bytes()));
    }
    hasher.finalize()
}
