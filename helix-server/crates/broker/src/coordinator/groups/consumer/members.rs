//! The members of one group, including changes that are not stored yet. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::group::GroupSettings;
use helix_platform::ordered::CollectOrdered;
use helix_raft::planted;
use helix_replication::partition::append::request::AppendError;
use tokio::time::Instant;
use uuid::Uuid;

use super::call::PAUSES;
use super::member::{Assignment, PARTITION_BYTES, Partitions, Pattern, Subscription};
use super::patterns::Patterns;
use super::records::{self, Epochs, Part, Stored};
use super::subscriptions::Subscriptions;
use crate::coordinator::groups::call::{GroupError, duration_of};
use crate::coordinator::groups::space::Space;
use crate::coordinator::machine::{LogRecord, Now};

/// The most bytes of subscriptions in one write. The rest of a batch is for assignments.
const MAX_SUBSCRIBED_BYTES: usize = 4 << 20;
/// The same for keys. Further members expire after a pause: a write that is too large would bring all back.
const MAX_KEY_BYTES: usize = 4 << 20;
const EXPIRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) subscription: Subscription,
    pub(super) assignment: Assignment,
    session_until: Instant,
    /// By then it must have given up its partitions or, in the classic protocol, sent its next request.
    pub(super) rebalance_until: Option<Instant>,
}

impl Member {
    fn deadline(&self) -> Instant {
        self.rebalance_until.map_or(self.session_until, |until| until.min(self.session_until))
    }

    fn session_timeout(&self, settings: &GroupSettings) -> Duration {
        let own = self.subscription.classic.as_ref();
        own.map_or(settings.session_timeout, |classic| duration_of(classic.session_timeout_ms))
    }
}

/// What the coordinator knows of the target's inputs. It ends with the coordinator.
#[derive(Debug)]
pub(super) struct Freshness {
    /// The next target is computed no earlier.
    pub(super) next_at: Instant,
    pub(super) loaded_at: Instant,
    /// The index of the metadata at which the topics were last compared.
    pub(super) topics_index: Option<u64>,
    /// The target lacks partitions for which the group has no room.
    pub(super) lacks_room: bool,
}

#[derive(Debug)]
pub(in super::super) struct Members {
    pub(super) epochs: Epochs,
    /// In a share group, a partition has several members, and none waits for another.
    pub(super) are_sharing: bool,
    pub(super) patterns: Patterns,
    subscriptions: Subscriptions,
    /// The number of partitions in the last target.
    pub(super) targeted: usize,
    /// The same for each topic.
    pub(super) targeted_topics: BTreeMap<Uuid, usize>,
    pub(super) freshness: Freshness,
    pub(super) all: BTreeMap<Arc<str>, Member>,
    /// Member ids by instance id.
    instances: BTreeMap<String, Arc<str>>,
    /// The partitions that members have, or are giving up.
    pub(super) held: Partitions,
    deadlines: BTreeSet<(Instant, Arc<str>)>,
    /// The number of members of the classic protocol.
    classic: usize,
    /// The member that leads if the group turns back in this epoch. A new coordinator rebalances instead.
    pub(super) next_leader: Option<(String, i32)>,
    /// What has changed since the last write began.
    pub(super) changed: BTreeSet<Part>,
    /// The size of the subscriptions among them.
    subscribed_bytes: usize,
    /// What the write in flight has.
    pub(super) writing: BTreeSet<Part>,
}

impl Members {
    pub(super) fn new(epochs: Epochs, now: Now) -> Self {
        Self {
            epochs,
            are_sharing: false,
            patterns: Patterns::default(),
            subscriptions: Subscriptions::default(),
            targeted: 0,
            targeted_topics: BTreeMap::new(),
            freshness: Freshness {
                next_at: now.instant,
                loaded_at: now.instant,
                topics_index: None,
                lacks_room: false,
            },
            all: BTreeMap::new(),
            instances: BTreeMap::new(),
            held: Partitions::new(),
            deadlines: BTreeSet::new(),
            classic: 0,
            next_leader: None,
            changed: BTreeSet::from([Part::Epochs]),
            subscribed_bytes: 0,
            writing: BTreeSet::new(),
        }
    }

    pub(in super::super) fn of_share_group(now: Now) -> Self {
        Self {
            are_sharing: true,
            changed: [Part::Epochs, Part::ShareGroup].into(),
            ..Self::new(Epochs { group: 1, target: 1, ..Epochs::default() }, now)
        }
    }

    /// Epochs and partitions stay, and all timeouts begin again. `None` for a group of the classic protocol.
    pub(in super::super) fn restore(stored: &Stored, settings: &GroupSettings, now: Now) -> Option<Self> {
        let mut members = Self::new(stored.get(&Part::Epochs)?, now);
        members.are_sharing = stored.is_share_group();
        members.patterns = Patterns::restore(stored.get(&Part::Matches).unwrap_or_default());
        for (id, subscription, assignment) in stored.members() {
            let is_revoking = !assignment.revoking.is_empty();
            members.targeted += assignment.target.len();
            for (topic, number) in &assignment.target {
                let count = members.targeted_topics.entry(*topic).or_default();
                *count = (*count).max(*number as usize + 1);
            }
            members.insert(&id, subscription, assignment, now);
            members.renew(&id, is_revoking, settings, now);
        }
        members.changed.clear();
        Some(members)
    }

    pub(in super::super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Their memory.
    pub(in super::super) fn bytes(&self) -> usize {
        self.subscriptions.bytes + self.patterns.bytes + self.targeted.max(self.held.len()) * PARTITION_BYTES
    }

    pub(in super::super) fn has_pattern(&self, pattern: &Pattern) -> bool {
        self.patterns.matches.contains_key(pattern)
    }

    pub(super) fn drop_unused_patterns(&mut self) {
        let used = self.all.values().filter_map(|it| it.subscription.pattern.as_ref()).collect_set();
        self.changed.extend(self.patterns.keep(&used).then_some(Part::Matches));
    }

    pub(super) fn are_all_classic(&self) -> bool {
        self.classic == self.all.len()
    }

    pub(in super::super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(super) fn id_of_instance(&self, instance: Option<&str>) -> Option<&Arc<str>> {
        self.instances.get(instance?)
    }

    /// The member that has sent a request.
    pub(super) fn sender(&self, id: &str, instance: Option<&str>) -> Result<&Member, GroupError> {
        match (instance, self.id_of_instance(instance)) {
            (Some(_), None) => Err(GroupError::UnknownMemberId),
            (_, Some(known)) if **known != *id && !id.is_empty() => Err(GroupError::FencedInstanceId),
            _ => self.all.get(id).ok_or(GroupError::UnknownMemberId),
        }
    }

    /// Whether everything that a response tells this member is committed.
    pub(super) fn is_stored(&self, id: &str) -> bool {
        let parts = [Part::Subscription(id.to_owned()), Part::Assignment(id.to_owned())];
        !parts.iter().any(|part| self.changed.contains(part) || self.writing.contains(part))
    }

    pub(super) fn insert(
        &mut self,
        id: &str,
        mut subscription: Subscription,
        assignment: Assignment,
        now: Now,
    ) {
        self.subscriptions.add(id, &mut subscription);
        let id: Arc<str> = id.into();
        self.instances.extend(subscription.instance.clone().map(|instance| (instance, Arc::clone(&id))));
        self.held.extend(assignment.held().filter(|_| !self.are_sharing));
        self.classic += usize::from(subscription.classic.is_some());
        self.deadlines.insert((now.instant, Arc::clone(&id)));
        self.changed.extend([Part::Subscription(id.to_string()), Part::Assignment(id.to_string())]);
        self.all.insert(
            id,
            Member { subscription, assignment, session_until: now.instant, rebalance_until: None },
        );
    }

    fn take(&mut self, id: &str) -> Option<Member> {
        let (id, member) = self.all.remove_entry(id)?;
        self.subscriptions.remove(&id, &member.subscription);
        if let Some(instance) = &member.subscription.instance {
            self.instances.remove(instance);
        }
        for partition in member.assignment.held() {
            self.held.remove(partition);
        }
        self.classic -= usize::from(member.subscription.classic.is_some());
        self.changed.extend([Part::Subscription(id.to_string()), Part::Assignment(id.to_string())]);
        self.deadlines.remove(&(member.deadline(), id));
        Some(member)
    }

    /// Checks the room for [`Self::subscribe`], and for a new pattern of this size.
    pub(super) fn admit(
        &self,
        id: &str,
        subscription: &Subscription,
        pattern_bytes: usize,
        space: &Space<'_>,
    ) -> Result<(), GroupError> {
        let place = self.id_of_instance(subscription.instance.as_deref()).map_or(id, |known| known);
        let before = self.all.get(place).map(|member| (place, &member.subscription));
        let growth = self.subscriptions.growth(id, subscription, before) + pattern_bytes;
        space.admit_joining(growth, before.is_some())
    }

    /// Adds a member, or changes its subscription. With the instance id of another one, it takes that one's
    /// place and partitions.
    pub(super) fn subscribe(
        &mut self,
        id: &str,
        subscription: Subscription,
        now: Now,
    ) -> Result<(), GroupError> {
        if self.all.get(id).is_some_and(|member| member.subscription == subscription) {
            return Ok(());
        }
        self.reserve(subscription.len_bytes())?;
        let predecessor =
            self.id_of_instance(subscription.instance.as_deref()).filter(|known| ***known != *id);
        let before = match predecessor.cloned() {
            Some(predecessor) => {
                self.remove(id, now);
                self.take(&predecessor)
            }
            None => self.take(id),
        };
        if !before.as_ref().is_some_and(|before| before.subscription.wants_the_same(&subscription)) {
            self.raise_epoch(now);
        }
        self.insert(id, subscription, before.map(|before| before.assignment).unwrap_or_default(), now);
        Ok(())
    }

    /// A write that is too large would fail for all members in it.
    fn reserve(&mut self, bytes: usize) -> Result<(), GroupError> {
        if bytes > MAX_SUBSCRIBED_BYTES {
            return Err(GroupError::SubscriptionTooLarge);
        }
        if self.subscribed_bytes + bytes > MAX_SUBSCRIBED_BYTES {
            return Err(GroupError::NotStored(AppendError::Overloaded));
        }
        self.subscribed_bytes += bytes;
        Ok(())
    }

    pub(super) fn remove(&mut self, id: &str, now: Now) {
        if self.take(id).is_some() {
            self.raise_epoch(now);
        }
        if self.is_empty() {
            // No heartbeat will ask for the target that frees these.
            (self.targeted, self.targeted_topics) = Default::default();
            self.drop_unused_patterns();
        }
    }

    /// A static member has stopped. It keeps its place until its session expires.
    pub(super) fn pause(&mut self, id: &str) {
        if let Some(member) = self.all.get_mut(id) {
            member.assignment.release(Some(&Partitions::new()), &mut self.held);
            member.assignment.epoch = PAUSES;
            self.changed.insert(Part::Assignment(id.to_owned()));
        }
    }

    /// Removes the members whose time is over.
    pub(super) fn expire(&mut self, group: &str, now: Now) {
        let mut key_bytes: usize = self.changed.iter().map(|part| part.key_bytes(group)).sum();
        while let Some((_, id)) = self.deadlines.first().filter(|(at, _)| *at <= now.instant).cloned() {
            if key_bytes > MAX_KEY_BYTES {
                self.postpone_first(now.instant + EXPIRY_PAUSE);
                continue;
            }
            key_bytes += 2 * Part::Assignment(id.to_string()).key_bytes(group);
            let is_silent = self.all.get(&id).is_some_and(|member| member.session_until <= now.instant);
            let reason =
                if is_silent { "no heartbeat" } else { "it has not given up its partitions in time" };
            tracing::info!(group, member = &*id, reason, "removing a member of a group");
            self.remove(&id, now);
        }
    }

    fn postpone_first(&mut self, until: Instant) {
        let Some((_, id)) = self.deadlines.pop_first() else { return };
        let Some(member) = self.all.get_mut(&id) else { return };
        member.session_until = member.session_until.max(until);
        member.rebalance_until = member.rebalance_until.map(|at| at.max(until));
        self.deadlines.insert((member.deadline(), id));
    }

    pub(super) fn raise_epoch(&mut self, now: Now) {
        self.epochs.group = self.epochs.group.checked_add(1).unwrap_or(1);
        self.epochs.since_ms = now.unix_ms;
        self.changed.insert(Part::Epochs);
    }

    /// Moves a member towards its target, and returns whether that has changed anything.
    pub(super) fn step(&mut self, id: &str, reported: (i32, Option<&Partitions>)) -> bool {
        let Some(member) = self.all.get_mut(id) else { return false };
        let mut own = Partitions::new();
        let held = if self.are_sharing || (planted("two-writes-at-once") && !self.writing.is_empty()) {
            own.extend(member.assignment.held());
            &mut own
        } else {
            &mut self.held
        };
        let has_changed = member.assignment.step(self.epochs.target, reported, held);
        self.changed.extend(has_changed.then(|| Part::Assignment(id.to_owned())));
        has_changed
    }

    /// Restarts a member's session. Its rebalance timeout runs for as long as the group `waits` for it.
    pub(super) fn renew(&mut self, id: &str, waits: bool, settings: &GroupSettings, now: Now) {
        let (id, Some(member)): (Arc<str>, _) = (id.into(), self.all.get_mut(id)) else { return };
        self.deadlines.remove(&(member.deadline(), Arc::clone(&id)));
        let until = now.instant + duration_of(member.subscription.rebalance_timeout_ms);
        member.rebalance_until = waits.then(|| member.rebalance_until.unwrap_or(until));
        member.session_until = now.instant + member.session_timeout(settings);
        self.deadlines.insert((member.deadline(), id));
    }

    /// The records of all changes, for a write that begins now.
    pub(super) fn take_changes(&mut self, group: &str) -> Vec<LogRecord> {
        (self.writing, self.subscribed_bytes) = (std::mem::take(&mut self.changed), 0);
        let value = |part: &Part| match part {
            Part::ShareGroup => Some(records::encode(&())),
            Part::Epochs => Some(records::encode(&self.epochs)),
            Part::Matches => {
                (!self.patterns.matches.is_empty()).then(|| records::encode(&self.patterns.matches))
            }
            Part::Subscription(id) => self.all.get(id.as_str()).map(|it| records::encode(&it.subscription)),
            Part::Assignment(id) => self.all.get(id.as_str()).map(|it| records::encode(&it.assignment)),
        };
        self.writing.iter().map(|part| records::record(group, part, value(part))).collect()
    }
}
